apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "muster.name" . }}
  labels: {{- include "muster.labels" . | nindent 4 }}
data:
  # Pods have their settings in an annotation. Those of release 0.4.0 read this copy during an upgrade, and each
  # upgrade reads strict_service_permissions from it.
  agent.json: {{ include "muster.config" . | quote }}
  # In the template of the pods, a new number would restart all servers.
  servers: {{ int .Values.server.replicas | quote }}

apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "muster.name" . }}
  labels: {{- include "muster.labels" . | nindent 4 }}
data:
  # Pods have their settings in an annotation. Each upgrade reads strict_service_permissions from this copy.
  agent.json: {{ include "muster.config" . | quote }}
  # In the template of the pods, a new number would restart all servers.
  servers: {{ int .Values.server.replicas | quote }}

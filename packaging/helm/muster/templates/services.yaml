{{- $labels := include "muster.labels" . | fromYaml }}
{{- $headless := .Values.headlessService | default dict }}
{{- $service := .Values.service | default dict }}
{{- $separateDns := $service.separateDns -}}
# Gives each server a DNS name. The names also exist before the servers are ready, because the
# servers must find each other first.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "muster.name" . }}-servers
  {{- include "muster.metadata" (dict "labels" $labels "moreLabels" $headless.labels "moreAnnotations" $headless.annotations) | nindent 2 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    {{- include "muster.selector" . | nindent 4 }}
    app.kubernetes.io/component: server
  ports:
    - {name: rpc, port: 8300, targetPort: rpc}
    - {name: gossip-tcp, port: 8301, targetPort: gossip-tcp}
    - {name: gossip, port: 8301, targetPort: gossip, protocol: UDP}
---
# The address for clients.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "muster.name" . }}
  {{- include "muster.metadata" (dict "labels" $labels "moreLabels" $service.labels "moreAnnotations" $service.annotations) | nindent 2 }}
spec:
  type: {{ $service.type | default "ClusterIP" }}
  {{- with $service.loadBalancerSourceRanges }}
  loadBalancerSourceRanges: {{ toJson . }}
  {{- end }}
  # A registration belongs to one agent, so its heartbeats and its deregistration must reach the same server.
  sessionAffinity: {{ $service.sessionAffinity | default "ClientIP" }}
  selector:
    {{- include "muster.selector" . | nindent 4 }}
    app.kubernetes.io/component: server
  ports:
    {{- if .Values.tls.enabled }}
    - {name: https, port: 8501, targetPort: https}
    {{- else }}
    - {name: http, port: 8500, targetPort: http}
    {{- end }}
    {{- if not $separateDns }}
    {{- include "muster.dnsServicePorts" . | nindent 4 }}
    {{- end }}
    {{- range $name, $port := include "muster.adapterPorts" . | fromJson }}
    - {name: {{ $name }}, port: {{ $port }}, targetPort: {{ $name }}}
    {{- end }}
{{- if $separateDns }}
---
# DNS for the pods. Some load balancers cannot have both TCP and UDP.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "muster.name" . }}-dns
  {{- include "muster.metadata" (dict "labels" $labels) | nindent 2 }}
spec:
  selector:
    {{- include "muster.selector" . | nindent 4 }}
    app.kubernetes.io/component: server
  ports:
    {{- include "muster.dnsServicePorts" . | nindent 4 }}
{{- end }}

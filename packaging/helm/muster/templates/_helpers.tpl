{{/* A value as text. Helm reads 20261226 as a floating-point number, and would print 2.0261226e+07. */}}
{{- define "muster.text" -}}
{{- if and (kindIs "float64" .) (eq (float64 .) (floor .)) }}{{ int64 . }}{{ else if not (kindIs "invalid" .) }}{{ . }}{{ end }}
{{- end }}

{{/* Name of all objects. The name of a service must begin with a letter, and cannot contain dots. */}}
{{- define "muster.name" -}}
{{- $name := .Release.Name | replace "." "-" }}
{{- if regexMatch "^[0-9]" $name }}{{ $name = printf "muster-%s" $name }}{{ end }}
{{- if not (contains "muster" $name) }}{{ $name = printf "%s-muster" $name }}{{ end }}
{{- $name | trunc 40 | trimSuffix "-" }}
{{- end }}

{{/* Labels that never change, to select pods. */}}
{{- define "muster.selector" -}}
app.kubernetes.io/name: muster
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{- define "muster.labels" -}}
{{ include "muster.selector" . }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
{{- end }}

{{- define "muster.image" -}}
{{ .Values.image.repository }}:{{ include "muster.text" .Values.image.tag | default .Chart.AppVersion }}
{{- end }}

{{/* Settings that servers and clients share. With HTTPS, plain HTTP works only inside the pod. */}}
{{- define "muster.config" -}}
{{- $name := include "muster.name" . }}
{{- /* This name has the addresses of all servers, so the settings do not depend on their number. */}}
{{- $servers := ternary (list (printf "%s-servers.%s.svc" $name .Release.Namespace)) (list) (gt (int .Values.server.replicas) 0) }}
{{- $config := dict "datacenter" (include "muster.text" .Values.datacenter) "data_dir" "/var/lib/muster" "retry_join" $servers }}
{{- $_ := set $config "retry_interval" "5s" }}
{{- /* Kubernetes replaces the files of a secret, such as a renewed certificate, while the pod runs. */}}
{{- $_ := set $config "auto_reload_config" true }}
{{- with include "muster.text" .Values.clusterLabel }}
{{- $_ := set $config "cluster_label" . }}
{{- end }}
{{- if and .Values.client.enabled .Values.client.dataHostPath }}
{{- $_ := set $config "leave_on_terminate" false }}
{{- end }}
{{- $_ := set $config "addresses" (dict "http" (ternary "127.0.0.1" "0.0.0.0" .Values.tls.enabled) "https" "0.0.0.0" "dns" "0.0.0.0") }}
{{- if .Values.tls.enabled }}
{{- $_ := set $config "ports" (dict "https" 8501) }}
{{- $files := dict "ca_file" "/etc/muster-tls/ca.crt" "cert_file" "/etc/muster-tls/tls.crt" "key_file" "/etc/muster-tls/tls.key" }}
{{- $rpc := dict "verify_incoming" true "verify_outgoing" true "verify_server_hostname" true }}
{{- $_ := set $config "tls" (dict "defaults" $files "internal_rpc" $rpc) }}
{{- end }}
{{- /* `helm upgrade --reuse-values` of an earlier release has no values for the UI and the adapters. */}}
{{- if (.Values.ui).enabled }}
{{- $_ := set $config "ui_config" (dict "enabled" true) }}
{{- end }}
{{- range $adapter, $port := .Values.adapters }}
{{- if $port }}
{{- $_ := set $config "ports" (set ($config.ports | default dict) $adapter (int $port)) }}
{{- $_ := set $config.addresses $adapter "0.0.0.0" }}
{{- if $.Values.tls.enabled }}{{ $_ := set $config $adapter (dict "tls" true) }}{{ end }}
{{- end }}
{{- end }}
{{- if .Values.acl.enabled }}
{{- $_ := set $config "acl" (dict "enabled" true "default_policy" .Values.acl.defaultPolicy) }}
{{- /* An upgrade keeps what the installation has, because the setting can refuse running programs. */}}
{{- $installed := lookup "v1" "ConfigMap" .Release.Namespace $name | dig "data" "agent.json" "{}" | fromJson }}
{{- $_ := set $config.acl "strict_service_permissions" (or .Release.IsInstall (dig "acl" "strict_service_permissions" false $installed)) }}
{{- end }}
{{- toJson (mergeOverwrite $config .Values.extraConfig) }}
{{- end }}

{{/* A map whose values Kubernetes accepts only as text, in JSON. The seconds of a toleration stay a number. */}}
{{- define "muster.textMap" -}}
{{- $map := dict }}
{{- range $key, $value := . }}
{{- $_ := set $map $key (ternary $value (include "muster.text" $value) (eq $key "tolerationSeconds")) }}
{{- end }}
{{- toJson $map }}
{{- end }}

{{- define "muster.textMaps" -}}
[{{ range $i, $map := . }}{{ if $i }}, {{ end }}{{ include "muster.textMap" $map }}{{ end }}]
{{- end }}

{{/* The chart's "labels" and "annotations" of an object, with the user's "moreLabels" and "moreAnnotations". The chart's win. */}}
{{- define "muster.metadata" -}}
labels: {{ merge (dict) .labels (include "muster.textMap" .moreLabels | fromJson) | toJson }}
{{- with merge (dict) (.annotations | default dict) (include "muster.textMap" .moreAnnotations | fromJson) }}
annotations: {{ toJson . }}
{{- end }}
{{- end }}

{{/* The ports of the adapters by their names, in JSON. */}}
{{- define "muster.adapterPorts" -}}
{{- $ports := dict }}
{{- range $adapter, $port := .Values.adapters }}
{{- if $port }}
{{- $_ := set $ports (replace "_" "-" $adapter) (int $port) }}
{{- if eq $adapter "nacos" }}{{ $_ := set $ports "nacos-grpc" (add (int $port) 1000) }}{{ end }}
{{- if eq $adapter "polaris" }}{{ $_ := set $ports "polaris-config" (add (int $port) 2) }}{{ end }}
{{- end }}
{{- end }}
{{- toJson $ports }}
{{- end }}

{{/* Ports of every agent. */}}
{{- define "muster.ports" -}}
{{- if .Values.tls.enabled }}
- {name: https, containerPort: 8501}
{{- else }}
- {name: http, containerPort: 8500}
{{- end }}
- {name: dns-tcp, containerPort: 8600}
- {name: dns, containerPort: 8600, protocol: UDP}
{{- range $name, $port := include "muster.adapterPorts" . | fromJson }}
- {name: {{ $name }}, containerPort: {{ $port }}}
{{- end }}
- {name: rpc, containerPort: 8300}
- {name: gossip-tcp, containerPort: 8301}
- {name: gossip, containerPort: 8301, protocol: UDP}
{{- end }}

{{/* Ports of a client agent, which its machine has too. */}}
{{- define "muster.hostPorts" -}}
{{- if .Values.tls.enabled }}
- {name: https, containerPort: 8501, hostPort: 8501}
{{- else }}
- {name: http, containerPort: 8500, hostPort: 8500}
{{- end }}
- {name: dns-tcp, containerPort: 8600, hostPort: 8600}
- {name: dns, containerPort: 8600, hostPort: 8600, protocol: UDP}
{{- range $name, $port := include "muster.adapterPorts" . | fromJson }}
- {name: {{ $name }}, containerPort: {{ $port }}, hostPort: {{ $port }}}
{{- end }}
{{- end }}

{{/*
Name of the container with these ports. Helm 3 and `kubectl apply` merge ports by their numbers alone. They mix up the
two protocols of one number if a list with more than 12 entries changes. Another name makes them replace the container.
*/}}
{{- define "muster.containerName" -}}
muster{{ if gt (len (regexFindAll "containerPort" . -1)) 12 }}-{{ sha256sum . | trunc 6 }}{{ end }}
{{- end }}

{{- define "muster.dnsServicePorts" -}}
- {name: dns-tcp, port: 53, targetPort: dns-tcp}
- {name: dns, port: 53, targetPort: dns, protocol: UDP}
{{- end }}

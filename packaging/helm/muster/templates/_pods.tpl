{{/*
The parts that pods have in common. `helm upgrade --reuse-values` of an earlier release lacks the newer values,
so each may be missing.
*/}}

{{/* A pod's labels and annotations. Takes "root", the "component" with its "values", and the chart's "annotations". */}}
{{- define "muster.podMetadata" -}}
{{- $labels := include "muster.labels" .root | fromYaml }}
{{- $_ := set $labels "app.kubernetes.io/component" .component }}
{{- $annotations := .annotations | default dict }}
{{- include "muster.metadata" (dict "labels" $labels "annotations" $annotations "moreLabels" .values.podLabels "moreAnnotations" .values.podAnnotations) }}
{{- end }}

{{/* Where and as whom a pod runs. Takes "root", the "component" with its "values", and a default "affinity". */}}
{{- define "muster.podSpec" -}}
# Kubernetes would set variables for each Service. With thousands, no program can start.
enableServiceLinks: false
securityContext: {{ include "muster.podSecurityContext" .root }}
{{- with .root.Values.imagePullSecrets }}
imagePullSecrets: {{ include "muster.textMaps" . }}
{{- end }}
{{- with .values.priorityClassName }}
priorityClassName: {{ include "muster.text" . | quote }}
{{- end }}
{{- with .values.nodeSelector }}
nodeSelector: {{ include "muster.textMap" . }}
{{- end }}
{{- with .values.tolerations }}
tolerations: {{ include "muster.textMaps" . }}
{{- end }}
{{- $affinity := .affinity | default dict }}
{{- range $kind, $rules := .values.affinity }}{{ $_ := set $affinity $kind $rules }}{{ end }}
{{- with $affinity }}
affinity: {{ toJson . }}
{{- end }}
{{- with .values.topologySpreadConstraints }}
topologySpreadConstraints:
  {{- range . }}
  {{- $constraint := include "muster.labelSelector" $ | fromYaml }}
  {{- range $key, $value := . }}{{ $_ := set $constraint $key $value }}{{ end }}
  - {{ toJson $constraint }}
  {{- end }}
{{- end }}
{{- end }}

{{/* Selects the pods of a component. Takes "root" and "component". */}}
{{- define "muster.labelSelector" -}}
labelSelector:
  matchLabels:
    {{- include "muster.selector" .root | nindent 4 }}
    app.kubernetes.io/component: {{ .component }}
{{- end }}

{{- define "muster.securityContext" -}}
{{- $default := dict "allowPrivilegeEscalation" false "readOnlyRootFilesystem" true "capabilities" (dict "drop" (list "ALL")) }}
{{- .Values.securityContext | default $default | toJson }}
{{- end }}

{{- define "muster.podSecurityContext" -}}
{{- $default := dict "runAsNonRoot" true "runAsUser" 10001 "runAsGroup" 10001 "fsGroup" 10001 }}
{{- $_ := set $default "fsGroupChangePolicy" "OnRootMismatch" }}
{{- $_ := set $default "seccompProfile" (dict "type" "RuntimeDefault") }}
{{- .Values.podSecurityContext | default $default | toJson }}
{{- end }}

{{/* Whether the agent responds, also without servers. Exit code 2 means that the token may not see any member. */}}
{{- define "muster.respondsProbe" -}}
exec:
  command: [sh, -c, "muster members >/dev/null || [ $? = 2 ]"]
periodSeconds: 10
timeoutSeconds: 5
failureThreshold: 6
{{- end }}

{{/* Directories with configuration, for both kinds of agents. */}}
{{- define "muster.configMounts" -}}
- {name: config, mountPath: /etc/muster.d, readOnly: true}
{{- if .Values.configSecretName }}
- {name: secret, mountPath: /etc/muster-secret, readOnly: true}
{{- end }}
{{- if .Values.tls.enabled }}
- {name: tls, mountPath: /etc/muster-tls, readOnly: true}
{{- end }}
{{- end }}

{{/* The volumes of these directories. Takes "root", the "component", and whether the secrets are "optional". */}}
{{- define "muster.configVolumes" -}}
{{- $values := .root.Values }}
{{- $optional := .optional | default false -}}
# Each pod has its own copy of the settings, so new ones reach one pod at a time.
- name: config
  downwardAPI:
    items:
      - {path: agent.json, fieldRef: {fieldPath: "metadata.annotations['muster/settings']"}}
{{- with $values.configSecretName }}
- name: secret
  secret: {secretName: {{ include "muster.text" . | quote }}, optional: {{ $optional }}}
{{- end }}
{{- if $values.tls.enabled }}
{{- $key := ternary "clientSecretName" "secretName" (eq .component "client") }}
{{- $name := required (printf "tls.%s is needed for tls.enabled" $key) (index $values.tls $key) }}
- name: tls
  secret: {secretName: {{ include "muster.text" $name | quote }}, optional: {{ $optional }}}
{{- end }}
{{- end }}

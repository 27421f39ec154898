{{- /* `helm upgrade --reuse-values` of an earlier release has no values for the sync. */}}
{{- $sync := .Values.sync | default dict }}
{{- if or $sync.import $sync.export }}
{{- $name := printf "%s-sync" (include "muster.name" .) }}
{{- $labels := include "muster.labels" . }}
{{- $subjects := list (dict "kind" "ServiceAccount" "name" $name "namespace" .Release.Namespace) | toJson }}

{{- $namespaces := list }}
{{- if $sync.import }}
{{- range $sync.namespaces }}{{ $namespaces = append $namespaces (include "muster.text" .) }}{{ end }}
{{- end }}
{{- $external := and $sync.import $sync.externalAddresses }}
{{- $everywhere := has "*" $namespaces }}

{{- /* The verbs for Services and EndpointSlices in each namespace that needs a role. */}}
{{- $read := list "list" "watch" }}
{{- $roles := dict }}
{{- if and $sync.import (not $everywhere) }}
{{- range $namespaces | default (list .Release.Namespace) }}
{{- $_ := set $roles . (dict "services" $read "slices" $read) }}
{{- end }}
{{- end }}
{{- if $sync.export }}
{{- $write := list "list" "watch" "create" "delete" }}
{{- $_ := set $roles .Release.Namespace (dict "services" $write "slices" (append $write "update")) }}
{{- end }}
{{- /* Releases of two namespaces can have the same name, and read the same third namespace. */}}
{{- $role := printf "%s:%s" .Release.Namespace $name -}}

apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ $name }}
  labels: {{- $labels | nindent 4 }}
{{- range $namespace, $verbs := $roles }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $role | quote }}
  namespace: {{ $namespace | quote }}
  labels: {{- $labels | nindent 4 }}
rules:
  - {apiGroups: [""], resources: [services], verbs: {{ toJson $verbs.services }}}
  - {apiGroups: [discovery.k8s.io], resources: [endpointslices], verbs: {{ toJson $verbs.slices }}}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $role | quote }}
  namespace: {{ $namespace | quote }}
  labels: {{- $labels | nindent 4 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $role | quote }}}
subjects: {{ $subjects }}
{{- end }}
{{- if or $everywhere $external }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ $role | quote }}
  labels: {{- $labels | nindent 4 }}
rules:
  {{- if $everywhere }}
  - {apiGroups: [""], resources: [services], verbs: [list, watch]}
  - {apiGroups: [discovery.k8s.io], resources: [endpointslices], verbs: [list, watch]}
  {{- end }}
  {{- if $external }}
  - {apiGroups: [""], resources: [nodes], verbs: [list, watch]}
  {{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: {{ $role | quote }}
  labels: {{- $labels | nindent 4 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: {{ $role | quote }}}
subjects: {{ $subjects }}
{{- end }}
{{- $ownTls := and .Values.tls.enabled (not $sync.httpAddr) }}
{{- $ca := $sync.caSecretName | default (ternary .Values.tls.secretName "" $ownTls) }}
{{- $servers := printf (ternary "https://%s.%s.svc:8501" "http://%s.%s.svc:8500" $ownTls) $name .Release.Namespace }}
{{- if $sync.httpAddr }}
{{- $_ := required "sync.name is needed for sync.httpAddr: each Kubernetes cluster needs its own" $sync.name }}
{{- else }}
---
# The status of the sync is a check at one agent, so each pod stays with its server.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  labels: {{- $labels | nindent 4 }}
  annotations: {consul.hashicorp.com/service-sync: "false"}
spec:
  sessionAffinity: ClientIP
  selector:
    {{- include "muster.selector" . | nindent 4 }}
    app.kubernetes.io/component: server
  ports:
    - {port: {{ ternary 8501 8500 $ownTls }}, targetPort: {{ ternary "https" "http" $ownTls }}}
{{- end }}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ $name }}
  labels: {{- $labels | nindent 4 }}
spec:
  replicas: {{ $sync.replicas }}
  selector:
    matchLabels:
      {{- include "muster.selector" . | nindent 6 }}
      app.kubernetes.io/component: sync
  template:
    metadata:
      {{- $pod := dict "root" . "component" "sync" "values" $sync }}
      {{- include "muster.podMetadata" $pod | nindent 6 }}
    spec:
      serviceAccountName: {{ $name }}
      {{- include "muster.podSpec" $pod | nindent 6 }}
      containers:
        - name: sync
          image: {{ include "muster.image" . | quote }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          args:
            - sync
            - services
            - {{ printf "-http-addr=%s" ($sync.httpAddr | default $servers) | quote }}
            {{- if $ca }}
            - -ca-file=/etc/muster-ca/ca.crt
            {{- end }}
            {{- if $ownTls }}
            - {{ printf "-tls-server-name=server.%s.consul" (include "muster.text" .Values.datacenter) | quote }}
            {{- end }}
            {{- if $sync.tokenSecretName }}
            - -token-file=/etc/muster-token/token
            {{- end }}
            # With a name, the sync removes its copies of what the values no longer select.
            - {{ printf "-name=%s" (include "muster.text" ($sync.name | default "kubernetes")) | quote }}
            {{- with $sync.tlsServerName }}
            - {{ printf "-tls-server-name=%s" (include "muster.text" .) | quote }}
            {{- end }}
            {{- range $sync.import }}
            - {{ printf "-import=%s" (include "muster.text" .) | quote }}
            {{- end }}
            {{- range $sync.export }}
            - {{ printf "-export=%s" (include "muster.text" .) | quote }}
            {{- end }}
            {{- range $namespaces }}
            - {{ printf "-kube-namespace=%s" . | quote }}
            {{- end }}
            {{- if $sync.mergeNamespaces }}
            - -kube-merge
            {{- end }}
            {{- if $external }}
            - -kube-external
            {{- end }}
            - "kubernetes://"
          securityContext: {{ include "muster.securityContext" . }}
          resources: {{- toYaml $sync.resources | nindent 12 }}
          {{- if or $ca $sync.tokenSecretName }}
          volumeMounts:
            {{- if $ca }}
            - {name: ca, mountPath: /etc/muster-ca, readOnly: true}
            {{- end }}
            {{- if $sync.tokenSecretName }}
            - {name: token, mountPath: /etc/muster-token, readOnly: true}
            {{- end }}
      volumes:
        {{- with $ca }}
        # The secret can also contain the key of the servers.
        - name: ca
          secret: {secretName: {{ include "muster.text" . | quote }}, items: [{key: ca.crt, path: ca.crt}]}
        {{- end }}
        {{- with $sync.tokenSecretName }}
        - name: token
          secret: {secretName: {{ include "muster.text" . | quote }}, items: [{key: token, path: token}]}
        {{- end }}
          {{- end }}
{{- end }}

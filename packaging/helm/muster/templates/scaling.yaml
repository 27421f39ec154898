{{- include "muster.refuseUnsafeRemoval" . }}
{{- if include "muster.serversLeave" . }}
{{- $name := include "muster.name" . }}
# A server that stops reads the number of servers, to learn whether it was removed.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ $name }}-server
  labels: {{- include "muster.labels" . | nindent 4 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $name }}-server
  labels: {{- include "muster.labels" . | nindent 4 }}
rules:
  - {apiGroups: [apps], resources: [statefulsets/scale], resourceNames: [{{ $name }}], verbs: [get]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $name }}-server
  labels: {{- include "muster.labels" . | nindent 4 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }}-server}
subjects:
  - {kind: ServiceAccount, name: {{ $name }}-server, namespace: {{ .Release.Namespace | quote }}}
{{- end }}

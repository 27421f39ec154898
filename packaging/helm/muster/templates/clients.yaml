{{- if .Values.client.enabled }}
{{- $pod := dict "root" . "component" "client" "values" .Values.client }}
{{- $_ := set $pod "annotations" (dict "muster/settings" (include "muster.config" .)) }}
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: {{ include "muster.name" . }}-client
  labels: {{- include "muster.labels" . | nindent 4 }}
spec:
  # An update goes on to the next machine only after the new agent has run for this time.
  minReadySeconds: 10
  selector:
    matchLabels:
      {{- include "muster.selector" . | nindent 6 }}
      app.kubernetes.io/component: client
  template:
    metadata:
      {{- include "muster.podMetadata" $pod | nindent 6 }}
    spec:
      automountServiceAccountToken: false
      {{- include "muster.podSpec" $pod | nindent 6 }}
      {{- if .Values.client.dataHostPath }}
      {{- $context := include "muster.podSecurityContext" . | fromJson }}
      {{- $user := required "client.dataHostPath needs podSecurityContext.runAsUser; set it, or set client.dataHostPath=\"\"" $context.runAsUser }}
      # Kubernetes creates the directory for root, and does not apply fsGroup to it.
      initContainers:
        - name: own-data
          image: {{ include "muster.image" . | quote }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          command: [install, -d, -o, {{ int $user | quote }}, -g, {{ int $context.runAsGroup | quote }}, -m, "700", /var/lib/muster]
          securityContext:
            runAsNonRoot: false
            runAsUser: 0
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL], add: [CHOWN, FOWNER, DAC_OVERRIDE]}
          resources: {{- toYaml .Values.client.resources | nindent 12 }}
          volumeMounts:
            - {name: data, mountPath: /var/lib/muster}
      {{- end }}
      containers:
        - name: {{ include "muster.containerName" (include "muster.hostPorts" .) }}
          image: {{ include "muster.image" . | quote }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          args:
            - agent
            - -node=$(NODE_NAME)
            - -bind=$(POD_IP)
            - -config-dir=/etc/muster.d
            {{- if .Values.configSecretName }}
            - -config-dir=/etc/muster-secret
            {{- end }}
          env:
            - name: POD_IP
              valueFrom: {fieldRef: {fieldPath: status.podIP}}
            - name: NODE_NAME
              valueFrom: {fieldRef: {fieldPath: spec.nodeName}}
          ports: {{- include "muster.hostPorts" . | nindent 12 }}
          securityContext: {{ include "muster.securityContext" . }}
          resources: {{- toYaml .Values.client.resources | nindent 12 }}
          livenessProbe: {{- include "muster.respondsProbe" . | nindent 12 }}
          # This must not depend on the servers: an update replaces all pods that are not ready at once.
          readinessProbe: {{- include "muster.respondsProbe" . | nindent 12 }}
          volumeMounts:
            - {name: data, mountPath: /var/lib/muster}
            {{- include "muster.configMounts" . | nindent 12 }}
      volumes:
        - name: data
          {{- if .Values.client.dataHostPath }}
          hostPath:
            path: {{ printf "%s/%s/%s" .Values.client.dataHostPath .Release.Namespace (include "muster.name" .) | quote }}
            type: DirectoryOrCreate
          {{- else }}
          emptyDir: {}
          {{- end }}
        {{- include "muster.configVolumes" $pod | nindent 8 }}
{{- end }}

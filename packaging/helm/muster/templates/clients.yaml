{{- if .Values.client.enabled }}
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: {{ include "muster.name" . }}-client
  labels: {{- include "muster.labels" . | nindent 4 }}
spec:
  selector:
    matchLabels:
      {{- include "muster.selector" . | nindent 6 }}
      app.kubernetes.io/component: client
  template:
    metadata:
      labels:
        {{- include "muster.labels" . | nindent 8 }}
        app.kubernetes.io/component: client
      annotations:
        muster/config: {{ include "muster.config" . | sha256sum }}
    spec:
      automountServiceAccountToken: false
      securityContext: {{- include "muster.podSecurityContext" . | nindent 8 }}
      {{- with .Values.imagePullSecrets }}
      imagePullSecrets: {{ include "muster.textMaps" . }}
      {{- end }}
      {{- with .Values.client.nodeSelector }}
      nodeSelector: {{ include "muster.textMap" . }}
      {{- end }}
      {{- with .Values.client.tolerations }}
      tolerations: {{ include "muster.textMaps" . }}
      {{- end }}
      {{- if .Values.client.dataHostPath }}
      # Kubernetes creates the directory for root, and does not apply fsGroup to it.
      initContainers:
        - name: own-data
          image: {{ include "muster.image" . | quote }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          command: [install, -d, -o, "10001", -g, "10001", -m, "700", /var/lib/muster]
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
        - name: muster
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
          ports:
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
          securityContext: {{- include "muster.securityContext" . | nindent 12 }}
          resources: {{- toYaml .Values.client.resources | nindent 12 }}
          livenessProbe: {{- include "muster.liveness" . | nindent 12 }}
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
        - name: config
          configMap: {name: {{ include "muster.name" . }}}
        {{- with .Values.configSecretName }}
        - name: secret
          secret: {secretName: {{ include "muster.text" . | quote }}}
        {{- end }}
        {{- if .Values.tls.enabled }}
        - name: tls
          secret: {secretName: {{ required "tls.clientSecretName is needed for tls.enabled with client.enabled" .Values.tls.clientSecretName | include "muster.text" | quote }}}
        {{- end }}
{{- end }}

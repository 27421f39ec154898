apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ include "muster.name" . }}
  labels: {{- include "muster.labels" . | nindent 4 }}
spec:
  serviceName: {{ include "muster.name" . }}-servers
  replicas: {{ .Values.server.replicas }}
  # Start all new servers at once, because they need each other to become ready. Updates still
  # replace one server at a time.
  podManagementPolicy: Parallel
  minReadySeconds: 10
  selector:
    matchLabels:
      {{- include "muster.selector" . | nindent 6 }}
      app.kubernetes.io/component: server
  template:
    metadata:
      labels:
        {{- include "muster.labels" . | nindent 8 }}
        app.kubernetes.io/component: server
      annotations:
        muster/config: {{ include "muster.config" . | sha256sum }}
    spec:
      automountServiceAccountToken: false
      terminationGracePeriodSeconds: 30
      securityContext: {{- include "muster.podSecurityContext" . | nindent 8 }}
      {{- with .Values.imagePullSecrets }}
      imagePullSecrets: {{ include "muster.textMaps" . }}
      {{- end }}
      {{- with .Values.server.nodeSelector }}
      nodeSelector: {{ include "muster.textMap" . }}
      {{- end }}
      {{- with .Values.server.tolerations }}
      tolerations: {{ include "muster.textMaps" . }}
      {{- end }}
      affinity:
        podAntiAffinity:
          {{- if eq .Values.server.antiAffinity "required" }}
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels:
                  {{- include "muster.selector" . | nindent 18 }}
                  app.kubernetes.io/component: server
          {{- else }}
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels:
                    {{- include "muster.selector" . | nindent 20 }}
                    app.kubernetes.io/component: server
          {{- end }}
      containers:
        - name: muster
          image: {{ include "muster.image" . | quote }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          args:
            - agent
            - -server
            - -bootstrap-expect={{ .Values.server.replicas }}
            - -node=$(POD_NAME)
            - -bind=$(POD_IP)
            - -config-dir=/etc/muster.d
            {{- if .Values.configSecretName }}
            - -config-dir=/etc/muster-secret
            {{- end }}
            {{- if .Values.server.masterKeySecretName }}
            - -hcl=appconfig { master_key_file = "/etc/muster-keys/master.keys" }
            {{- end }}
          env:
            - name: POD_IP
              valueFrom: {fieldRef: {fieldPath: status.podIP}}
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
          ports: {{- include "muster.ports" . | nindent 12 }}
          securityContext: {{- include "muster.securityContext" . | nindent 12 }}
          resources: {{- toYaml .Values.server.resources | nindent 12 }}
          livenessProbe: {{- include "muster.liveness" . | nindent 12 }}
          # This command succeeds once the server has caught up, even while there is no leader.
          readinessProbe:
            exec:
              command: [muster, catalog, services, -stale]
            periodSeconds: 5
            timeoutSeconds: 5
          volumeMounts:
            - {name: data, mountPath: /var/lib/muster}
            {{- include "muster.configMounts" . | nindent 12 }}
            {{- if .Values.server.masterKeySecretName }}
            - {name: master-key, mountPath: /etc/muster-keys, readOnly: true}
            {{- end }}
      volumes:
        {{- with .Values.server.masterKeySecretName }}
        # The mode is 0440: a server refuses a file that others than its own group can read.
        - name: master-key
          secret: {secretName: {{ include "muster.text" . | quote }}, defaultMode: 288}
        {{- end }}
        - name: config
          configMap: {name: {{ include "muster.name" . }}}
        {{- with .Values.configSecretName }}
        - name: secret
          secret: {secretName: {{ include "muster.text" . | quote }}}
        {{- end }}
        {{- if .Values.tls.enabled }}
        - name: tls
          secret: {secretName: {{ required "tls.secretName is needed for tls.enabled" .Values.tls.secretName | include "muster.text" | quote }}}
        {{- end }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.server.storage.className }}
        storageClassName: {{ include "muster.text" . | quote }}
        {{- end }}
        resources:
          requests:
            storage: {{ include "muster.text" .Values.server.storage.size | quote }}
---
# Kubernetes stops only one server at a time for the maintenance of machines.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "muster.name" . }}
  labels: {{- include "muster.labels" . | nindent 4 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      {{- include "muster.selector" . | nindent 6 }}
      app.kubernetes.io/component: server

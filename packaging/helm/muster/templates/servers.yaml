{{- $pod := dict "root" . "component" "server" "values" .Values.server }}
{{- $_ := set $pod "annotations" (dict "muster/settings" (include "muster.config" .)) }}
{{- $sameMachine := set (include "muster.labelSelector" $pod | fromYaml) "topologyKey" "kubernetes.io/hostname" }}
{{- $apart := dict "preferredDuringSchedulingIgnoredDuringExecution" (list (dict "weight" 100 "podAffinityTerm" $sameMachine)) }}
{{- if eq .Values.server.antiAffinity "required" }}
{{- $apart = dict "requiredDuringSchedulingIgnoredDuringExecution" (list $sameMachine) }}
{{- end }}
{{- $_ := set $pod "affinity" (dict "podAntiAffinity" $apart) -}}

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
      {{- include "muster.podMetadata" $pod | nindent 6 }}
    spec:
      {{- if include "muster.serversLeave" . }}
      serviceAccountName: {{ include "muster.name" . }}-server
      automountServiceAccountToken: true
      {{- else }}
      automountServiceAccountToken: false
      {{- end }}
      # A removed server waits for up to 90 s until it is its turn to leave.
      terminationGracePeriodSeconds: 120
      {{- include "muster.podSpec" $pod | nindent 6 }}
      containers:
        - name: {{ include "muster.containerName" (include "muster.ports" .) }}
          image: {{ include "muster.image" . | quote }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          args:
            - agent
            - -server
            - -bootstrap-expect=$(SERVERS)
            - -hcl=skip_leave_on_interrupt = false
            - -node=$(POD_NAME)
            - -bind=$(POD_IP)
            - -config-dir=/etc/muster.d
            {{- if .Values.configSecretName }}
            - -config-dir=/etc/muster-secret
            {{- end }}
            {{- if .Values.server.configSecretName }}
            - -config-dir=/etc/muster-server-secret
            {{- end }}
            {{- if eq ((.Values.service).type | default "ClusterIP") "ClusterIP" }}
            # Only the cluster reaches these ports, and its pods may have public addresses. With ACLs that deny,
            # a new cluster still needs a gossip key or certificates.
            - -trusted-networks=0.0.0.0/0,::/0
            {{- end }}
            {{- if .Values.server.masterKeySecretName }}
            - -hcl=appconfig { master_key_file = "/etc/muster-keys/master.keys" }
            {{- end }}
          env:
            - name: POD_IP
              valueFrom: {fieldRef: {fieldPath: status.podIP}}
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: SERVERS
              valueFrom: {configMapKeyRef: {name: {{ include "muster.name" . }}, key: servers}}
          {{- if include "muster.serversLeave" . }}
          lifecycle:
            preStop:
              exec:
                command:
                  - bash
                  - -c
                  - |
                    {{- include "muster.beforeStop" . | nindent 20 }}
          {{- end }}
          ports: {{- include "muster.ports" . | nindent 12 }}
          securityContext: {{ include "muster.securityContext" . }}
          resources: {{- toYaml .Values.server.resources | nindent 12 }}
          livenessProbe: {{- include "muster.respondsProbe" . | nindent 12 }}
          # This command succeeds once the server has caught up, even while there is no leader.
          readinessProbe:
            exec:
              command: [muster, catalog, services, -stale]
            periodSeconds: 5
            timeoutSeconds: 5
          volumeMounts:
            - {name: data, mountPath: /var/lib/muster}
            {{- include "muster.configMounts" . | nindent 12 }}
            {{- if .Values.server.configSecretName }}
            - {name: server-secret, mountPath: /etc/muster-server-secret, readOnly: true}
            {{- end }}
            {{- if .Values.server.masterKeySecretName }}
            - {name: master-key, mountPath: /etc/muster-keys, readOnly: true}
            {{- end }}
      volumes:
        {{- with .Values.server.configSecretName }}
        - name: server-secret
          secret: {secretName: {{ include "muster.text" . | quote }}}
        {{- end }}
        {{- with .Values.server.masterKeySecretName }}
        # The mode is 0440: a server refuses a file that others than its own group can read.
        - name: master-key
          secret: {secretName: {{ include "muster.text" . | quote }}, defaultMode: 288}
        {{- end }}
        {{- include "muster.configVolumes" $pod | nindent 8 }}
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

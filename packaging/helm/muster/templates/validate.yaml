{{- if .Values.server.replicas }}
# Checks the new settings before an upgrade changes anything. Kubernetes gives them to every pod that it creates
# afterwards, also to one that was only evicted. So a mistake could stop more than the first pod of the update.
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ include "muster.name" . }}-validate
  labels: {{- include "muster.labels" . | nindent 4 }}
  annotations:
    helm.sh/hook: pre-upgrade
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    helm.sh/hook-output-log-policy: hook-failed
spec:
  backoffLimit: 0
  # A pod that cannot start, as with a wrong image, would block Argo CD for ever. Helm gives up after 300 s.
  activeDeadlineSeconds: 240
  ttlSecondsAfterFinished: 3600
  template:
    metadata:
      {{- /* The proxy of a service mesh would keep the job from ending. */}}
      {{- $labels := merge (dict "sidecar.istio.io/inject" "false") (.Values.server.podLabels | default dict) }}
      {{- $settings := set (include "muster.config" . | fromJson) "server" true | toJson }}
      {{- $annotations := dict "muster/settings" $settings "linkerd.io/inject" "disabled" }}
      {{- include "muster.podMetadata" (dict "root" . "component" "validate" "values" (dict "podLabels" $labels) "annotations" $annotations) | nindent 6 }}
    spec:
      restartPolicy: Never
      automountServiceAccountToken: false
      {{- $values := pick .Values.server "nodeSelector" "tolerations" "priorityClassName" }}
      {{- /* Rules about other pods could leave the job no machine next to the servers. */}}
      {{- $_ := set $values "affinity" (pick (.Values.server.affinity | default dict) "nodeAffinity") }}
      {{- include "muster.podSpec" (dict "root" . "component" "validate" "values" $values) | nindent 6 }}
      containers:
        - name: validate
          image: {{ include "muster.image" . | quote }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          args:
            - sh
            - -c
            - |
              # A secret may come with this upgrade, as from a parent chart or from Argo CD.
              for folder in /etc/muster-secret /etc/muster-tls; do
                [ ! -d $folder ] || [ -n "`ls $folder`" ] || { echo "not checked: $folder is still empty"; exit; }
              done
              exec muster validate /etc/muster.d {{ if .Values.configSecretName }}/etc/muster-secret{{ end }}
          securityContext: {{ include "muster.securityContext" . }}
          resources: {{- toYaml .Values.client.resources | nindent 12 }}
          volumeMounts:
            - {name: data, mountPath: /var/lib/muster}
            {{- include "muster.configMounts" . | nindent 12 }}
      volumes:
        - {name: data, emptyDir: {}}
        {{- include "muster.configVolumes" (dict "root" . "component" "server" "optional" true) | nindent 8 }}
{{- end }}

{{/* Not empty if removed servers leave the cluster. `--reuse-values` of an earlier release lacks the value. */}}
{{- define "muster.serversLeave" -}}
{{- if and .Values.server.replicas (dig "leaveWhenRemoved" true .Values.server) }}true{{ end }}
{{- end }}

{{/*
The script that runs before a server stops. Kubernetes stops all removed servers at once, and a stopped server
remains a voter. So each waits for those with higher numbers, and then leaves. A server that only restarts waits
too, and remains a member. So do all servers if the number becomes 0, or if Kubernetes does not answer.
*/}}
{{- define "muster.beforeStop" -}}
account=/var/run/secrets/kubernetes.io/serviceaccount
url=https://kubernetes.default.svc/apis/apps/v1/namespaces/{{ .Release.Namespace }}/statefulsets/{{ include "muster.name" . }}/scale
own=${POD_NAME##*-} wanted=0 existing=0

read_numbers() {
  scale=$(curl --silent --fail --max-time 5 --noproxy '*' --cacert $account/ca.crt \
    --header "Authorization: Bearer $(<$account/token)" "$url?pretty=false") || return
  [[ $scale =~ \"spec\":\{\"replicas\":([0-9]+) ]] && wanted=${BASH_REMATCH[1]} || wanted=0
  [[ $scale =~ \"status\":\{\"replicas\":([0-9]+) ]] && existing=${BASH_REMATCH[1]}
}

read_numbers || read_numbers
while ((wanted > 0 && existing > wanted && existing > own + 1 && SECONDS < 90)); do
  sleep 1
  read_numbers
done

# The Service needs a moment to stop sending new connections to this pod.
sleep 3
if ((wanted > 0 && own >= wanted)); then
  # SIGINT makes the agent leave and exit. Kubernetes would interrupt that with SIGTERM if this script ended.
  kill -INT 1
  sleep infinity
fi
{{- end }}

{{/* Refuses to remove a running server that would remain a voter. Only a command that can ask the cluster does so. */}}
{{- define "muster.refuseUnsafeRemoval" -}}
{{- $name := include "muster.name" . }}
{{- $wanted := int .Values.server.replicas }}
{{- $installed := lookup "apps/v1" "StatefulSet" .Release.Namespace $name | dig "spec" "replicas" 0 | int }}
{{- range $number := untilStep $wanted (ternary $installed 0 (gt $wanted 0)) 1 }}
{{- $pod := lookup "v1" "Pod" $.Release.Namespace (printf "%s-%d" $name $number) }}
{{- if eq (dig "status" "phase" "" $pod) "Running" }}
{{- if not (and (first $pod.spec.containers).lifecycle (include "muster.serversLeave" $)) }}
{{- $steps := printf "First upgrade with --set server.replicas=%d,server.leaveWhenRemoved=true --wait, and then with --set server.replicas=%d" $installed $wanted }}
{{- fail (printf "%s would stop without leaving the cluster, which can cost the quorum. %s" $pod.metadata.name $steps) }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}

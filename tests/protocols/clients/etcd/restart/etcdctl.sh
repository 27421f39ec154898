# shellcheck shell=bash
# An application with etcdctl, whose commands renew a lease and resume a watch by themselves.
set -euo pipefail
export ETCDCTL_ENDPOINTS=$AGENT:2379 ETCDCTL_DIAL_TIMEOUT=60s ETCDCTL_COMMAND_TIMEOUT=60s
read -r _ lease _ < <(etcdctl lease grant 30)
etcdctl put --lease="$lease" "applications/$NAME" ""
etcdctl lease keep-alive "$lease" >/dev/null &
revision=$(etcdctl get round --write-out=fields | sed --quiet 's/^"Revision" : //p')
echo "key $(etcdctl get round --print-value-only)"
etcdctl watch --rev=$((revision + 1)) round | sed --unbuffered --quiet 's/^[0-9]/key &/p'

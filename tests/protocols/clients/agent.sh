# shellcheck shell=bash
# Starts an agent for the script that includes this file. If that script fails, prints the agent's log.

# start_agent ARGUMENT…: starts `muster agent -dev` on 127.0.0.1, and waits until it accepts all
# commands. With ACLs, set CONSUL_HTTP_TOKEN first. Sets agent_pid.
start_agent() {
    "$MUSTER_BINARY" agent -dev "$@" >>"$CLIENTS_WORK/agent.log" 2>&1 &
    agent_pid=$!
    trap '[ $? = 0 ] || tail -n 40 "$CLIENTS_WORK/agent.log"' EXIT
    # Deleting a file needs the newest state version.
    until curl --silent --fail --output /dev/null --header "X-Consul-Token: ${CONSUL_HTTP_TOKEN:-}" \
        --request DELETE http://127.0.0.1:8500/v1/appconfig/file/none/none; do
        kill -0 "$agent_pid" || return
        sleep 0.05
    done
}

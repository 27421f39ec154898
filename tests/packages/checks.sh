# shellcheck shell=bash
#
# Functions for the scripts that test the .deb on a throwaway machine.

passed=0

pass() {
    passed=$((passed + 1))
    echo "ok: $1"
}
fail() {
    echo "FAILED: $1" >&2
    systemctl status --no-pager --lines=0 muster >&2 || true
    tail -n 20 /run/muster.log >&2 || true
    exit 1
}
# Repeats a command for up to 60 s until it succeeds.
wait_for() {
    local what=$1
    shift
    for _ in $(seq 600); do
        "$@" >/dev/null 2>&1 && pass "$what" && return
        sleep 0.1
    done
    fail "$what: $*"
}
has() { "${@:2}" | grep --quiet --fixed-strings -- "$1"; }
install_package() { dpkg --install "$1" >/run/dpkg.log 2>&1 </dev/null || { cat /run/dpkg.log >&2 && fail "dpkg --install $1"; }; }
pid() { systemctl show --property MainPID --value "${1:-muster}"; }

# Log to a file, because there is no journal here.
install -Dm644 /dev/stdin /etc/systemd/system/muster.service.d/log.conf <<'UNIT'
[Service]
StandardOutput=append:/run/muster.log
StandardError=append:/run/muster.log
UNIT

# Starts PROGRAM as the only server of a cluster, outside of the package, at 127.0.0.2.
start_server() {
    systemd-run --quiet --collect --unit=server --property=Type=notify --property=KillSignal=SIGINT "$1" agent -server \
        -bootstrap -node=server -bind=127.0.0.2 -client=127.0.0.2 -data-dir=/var/lib/server "${@:2}"
}

# Makes the packaged agent a client of that server. Its service `web` has a check that is nearly always running.
configure_client() {
    cat >/etc/muster.d/muster.hcl <<'HCL'
node_name                  = "client"
data_dir                   = "/var/lib/muster/cluster"
bind_addr                  = "127.0.0.1"
retry_join                 = ["127.0.0.2"]
retry_interval             = "1s"
leave_on_terminate         = false
skip_leave_on_interrupt    = true
enable_local_script_checks = true
service {
  name = "web"
  port = 8080
  check { args = ["sleep", "1.25"], interval = "50ms" }
}
HCL
}
is_found() { has ' 8080 ' dig +short +time=5 @127.0.0.2 -p 8600 web.service.consul SRV; }

# Looks `web` up at the server all the time, until end_calls. That fails if a lookup has.
begin_calls() {
    rm -f /run/calls /run/end-calls
    while [ ! -e /run/end-calls ]; do
        if is_found; then echo found; else echo missing; fi >>/run/calls
        sleep 0.05
    done &
    caller=$!
}
end_calls() {
    touch /run/end-calls
    wait "$caller"
    ! grep --quiet missing /run/calls || fail "$1: $(grep --count missing /run/calls) lookups have failed"
    pass "$1 ($(wc --lines </run/calls) lookups)"
}

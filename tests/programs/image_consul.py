"""Uses the image that image.py has built in the place of Consul's."""

import json
import shlex
import subprocess
from pathlib import Path

from podman import HOME, LIMITS, PODMAN, SOCKET, IsolatedPodman
from support import PATIENCE, Machine, Program, eventually

EXAMPLE = Path("docs/examples/compose.yaml").resolve()
NODES = ["client", "server1", "server2", "server3"]
SERVER = "agent -server -bootstrap-expect=1 -ui"
# Compose passes no limits, and Podman's own can be higher than this machine allows.
DEFAULTS = '[containers]\nlog_driver = "k8s-file"\ndefault_ulimits = ["nofile=1024:1024", "nproc=1024:1024"]\n'


class ConsulScenarios(IsolatedPodman):
    def __init__(self, machine: Machine) -> None:
        super().__init__(machine)
        self.machine = machine

    def use_no_outer_dns(self) -> None:
        """Podman would ask this machine's DNS server for the names of containers that do not run yet."""
        self.shell("echo nameserver 127.0.0.1 >resolv.conf; mount --bind resolv.conf /etc/resolv.conf")

    def shell(self, line: str) -> str:
        return self.run("sh", "-ec", f"cd {HOME}; {line}")

    def container(self, options: str, command: str, code: int = 0) -> str:
        """Runs a container, expects this exit code of Podman, and returns both outputs."""
        words = shlex.split(f"run --rm --log-driver=k8s-file {LIMITS} {options} localhost/muster {command}")
        done = subprocess.run(
            [*self.enter, *PODMAN, *words], env=self.environment, capture_output=True, text=True, timeout=PATIENCE
        )
        assert done.returncode == code, done
        return done.stdout + done.stderr

    def compose(self, words: str) -> str:
        flags = [f"--host={SOCKET}", f"--file={EXAMPLE}", "-p", "example"]
        return self.run("docker-compose", *flags, *words.split())

    def expect_cluster(self) -> None:
        def has_three_voters() -> bool:
            peers = json.loads(self.shell("curl -fsS 127.0.0.1:8500/v1/operator/autopilot/health"))["Servers"]
            return sorted(peer["Name"] for peer in peers if peer["Voter"] and peer["Healthy"]) == NODES[1:]

        eventually("the client agent reaches three healthy servers", has_three_voters)
        for node in NODES:
            eventually(node, lambda node=node: self.podman(f"healthcheck run example_{node}_1") == "")

    def test_compose_example_forms_a_cluster_that_outlasts_its_containers(self) -> None:
        defaults = self.machine.folder / "containers.conf"
        defaults.write_text(DEFAULTS)
        service = [*self.enter, *PODMAN, "system", "service", "--time=0", SOCKET]
        Program(self.machine, "podman", service, self.environment | {"CONTAINERS_CONF": str(defaults)})
        eventually("Podman answers", lambda: self.compose("ps"))

        self.container("-v muster-key:/consul/config", "keygen -out=/consul/config/gossip.key")
        self.compose("up -d")
        self.expect_cluster()
        eventually("a write", lambda: self.podman("exec example_client_1 consul kv put colour blue"))
        assert "<title>" in self.podman("exec example_client_1 wget -qO- http://127.0.0.1:8500/ui/")
        ask = "dig +short @127.0.0.1 -p 8600 consul.service.consul"
        eventually("DNS has the servers", lambda: len(self.shell(ask).split()) == len(NODES[1:]))

        self.compose("down")
        self.compose("up -d")
        self.expect_cluster()
        eventually("the data", lambda: self.podman("exec example_client_1 consul kv get colour") == "blue\n")
        self.compose("down --timeout=0")

    def test_variable_turns_on_access_control_however_the_agent_is_started(self) -> None:
        variable = """-e 'CONSUL_LOCAL_CONFIG={"acl": {"enabled": true, "default_policy": "deny"}}'"""
        write = "exec guarded curl -s -X PUT http://127.0.0.1:8500/v1/kv/a"
        for command in ("agent -dev", "consul agent -dev", "sh -c 'consul agent -dev'"):
            self.container(f"-d --name=guarded --user=consul {variable}", command)
            eventually(command, lambda: "Permission denied" in self.podman(write))
            assert self.podman("exec guarded ls -A /consul/data") == ""
            self.podman("rm --force --time=0 guarded")

    def test_container_without_a_command_can_be_joined_only_with_a_bind_interface(self) -> None:
        self.container("-d --name=alone", "")
        eventually("it binds to loopback", lambda: " 127.0.0.1:8301 " in self.podman("exec alone consul members"))

        self.container("-d --name=open -e CONSUL_BIND_INTERFACE=eth0", "")
        address = self.podman("inspect --format={{.NetworkSettings.IPAddress}} open").strip()
        self.container("-d --name=joining", f"agent -node=joining -retry-join={address}")
        eventually("an agent joins", lambda: "joining" in self.podman("exec open consul members -status=alive"))
        assert "<title>" in self.podman(f"exec joining wget -qO- http://{address}:8500/ui/")
        self.podman("rm --force --time=0 alone open joining")

    def test_commands_of_muster_win_over_programs_of_the_same_name(self) -> None:
        assert "muster sync" in self.container("", "sync -help")
        assert "unknown command" in self.container("", "bogus", code=127)

    def test_settings_that_cannot_be_read_stop_the_start(self) -> None:
        self.shell("mkdir -m 700 private")
        assert "cannot list /consul/config" in self.container(f"-v {HOME}/private:/consul/config", SERVER, code=1)
        assert "failed to parse CONSUL_LOCAL_CONFIG" in self.container("-e CONSUL_LOCAL_CONFIG={", SERVER, code=1)

    def test_folders_of_the_host_work_after_the_advised_command(self) -> None:
        self.shell("""umask 022; mkdir data config; echo 'node_name = "mounted"' >config/a.hcl""")
        volumes = f"-v {HOME}/data:/consul/data -v {HOME}/config:/consul/config:ro"
        assert "chown -R 10001:10001 /consul/data" in self.container(volumes, SERVER, code=1)

        self.shell("chown -R 10001:10001 data")
        self.container(f"-d --name=mounted --hostname=own -e CONSUL_CLIENT_INTERFACE=eth0 {volumes}", SERVER)
        eventually("the node", lambda: "mounted" in self.podman("exec mounted consul members -http-addr=own:8500"))
        assert "node-id" in self.shell("ls data")
        self.podman("rm --force --time=0 mounted")

    def test_data_of_consul_is_refused_and_left_untouched(self) -> None:
        self.shell("umask 022; mkdir -p old/raft; echo bolt >old/raft/raft.db; chown -R 100:1000 old")
        before = self.shell("ls -lRn --full-time old")
        assert "holds the data of a Consul agent" in self.container(f"-v {HOME}/old:/consul/data", SERVER, code=1)
        assert self.shell("ls -lRn --full-time old") == before

"""A cluster from the files of `muster init`, so with access control, TLS and encrypted gossip."""

import json
import os
import re
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from support import NETWORK, PATIENCE, Machine, Program, call, eventually

MUSTER = os.environ["MUSTER_BINARY"]


class InitCluster:
    """Three servers by default, and the client agents that scenarios add."""

    def __init__(
        self, machine: Machine, server_settings: str = "", *options: str, network: str = NETWORK, servers: int = 3
    ) -> None:
        self.machine, self.folder = machine, machine.folder / "muster-cluster"
        self.network = network
        self.environment = {"PATH": os.environ["PATH"], "MUSTER_BINARY": MUSTER}
        ips = [f"{network}.{number}" for number in range(1, servers + 1)]
        self.muster("init", *options, *ips)
        self.management = (self.folder / "admin/management.token").read_text().strip()
        self.authority = self.folder / "admin/consul-agent-ca.pem"
        self.servers = [InitAgent(self, f"server-{n}", f"server-{n}", ip, server_settings) for n, ip in enumerate(ips, 1)]
        self.clients: list[InitAgent] = []
        self.muster("init", "-finish")
        self.environment["MUSTER_HTTP_ADDR"] = f"https://{ips[0]}:8501"
        self.environment["MUSTER_CACERT"] = str(self.authority)
        self.environment["MUSTER_HTTP_TOKEN"] = self.management
        self.wait_for_voters()

    def add_client(self, name: str, settings: str) -> "InitAgent":
        agent = InitAgent(self, name, "clients", f"{self.network}.{11 + len(self.clients)}", settings)
        self.clients.append(agent)
        agent.wait()
        return agent

    def run(self, *command: str | Path, stdin: str = "") -> str:
        """Runs a command as the administrator, and returns its output."""
        done = subprocess.run(
            command, cwd=self.machine.folder, env=self.environment, input=stdin, capture_output=True, text=True
        )
        assert done.returncode == 0, f"{command}: {done.stderr}"
        return done.stdout

    def muster(self, *arguments: str, stdin: str = "") -> str:
        return self.run(MUSTER, *arguments, stdin=stdin)

    def create_token(self, policy: str, rules: str) -> dict[str, Any]:
        """Creates a policy, and returns a new token that has it."""
        self.muster("acl", "policy", "create", f"-name={policy}", f"-rules={rules}")
        return json.loads(self.muster("acl", "token", "create", f"-policy-name={policy}", "-format=json"))

    def leader(self) -> "InitAgent":
        address = eventually("a leader", lambda: (self.clients or self.servers)[0].get("/v1/status/leader"))
        return next(server for server in self.servers if address.startswith(f"{server.ip}:"))

    def wait_for_voters(self) -> None:
        for server in self.servers:
            server.wait()
        health = "/v1/operator/autopilot/health"
        tolerance = (len(self.servers) - 1) // 2
        eventually("all servers are healthy voters", lambda: self.servers[0].get(health)["FailureTolerance"] == tolerance)

    def kill(self, *agents: "InitAgent") -> None:
        for agent in agents:
            agent.kill()

    def start(self, *agents: "InitAgent") -> None:
        """Starts killed agents, and waits until the whole cluster works."""
        for agent in agents:
            agent.start()
        self.wait_for_voters()
        for agent in self.clients:
            agent.wait()

    @contextmanager
    def without(self, *agents: "InitAgent") -> Iterator[None]:
        """Kills agents, and starts them again at the end of the `with` block."""
        self.kill(*agents)
        try:
            yield
        finally:
            self.start(*agents)


class InitAgent(Program):
    """An agent with the settings in a folder from `muster init`. Only their paths and addresses are replaced."""

    def __init__(self, cluster: InitCluster, name: str, folder: str, ip: str, settings: str = "") -> None:
        self.cluster, self.name, self.ip = cluster, name, ip
        self.files = cluster.folder / folder
        config = self.install()
        flags = [f"-node={name}", f"-bind={ip}", f"-client={ip}", f"-data-dir={cluster.machine.folder / name}"]
        flags += [f"-hcl={settings}"] if settings else []
        super().__init__(cluster.machine, name, [MUSTER, "agent", f"-config-file={config}", *flags])

    def install(self) -> Path:
        """Takes over the present settings of its folder for the next start, and returns their file."""
        data = self.cluster.machine.folder / self.name
        config = data.with_suffix(".hcl")
        text = (self.files / "muster.hcl").read_text().replace("/etc/muster.d", str(self.files))
        config.write_text(re.sub("/var/lib/muster(/cluster)?", str(data), text))
        return config

    def get(self, path: str) -> Any:
        return call(f"{self.ip}:8500", "GET", path, headers={"X-Consul-Token": self.cluster.management})

    def compressed_lists(self) -> int:
        lines = self.get("/v1/agent/metrics?format=prometheus").splitlines()
        return sum(int(line.split()[1]) for line in lines if line.startswith("muster_grpc_compressed "))

    def wait(self) -> None:
        eventually(f"{self.name} is healthy", self.is_healthy)

    def is_healthy(self) -> bool:
        checks = self.get(f"/v1/health/node/{self.name}?consistent")
        return any(check["CheckID"] == "serfHealth" and check["Status"] == "passing" for check in checks)

    def restart(self) -> None:
        """Stops the agent with SIGTERM, and starts it again."""
        self.process.terminate()
        self.process.wait(PATIENCE)
        self.start()
        eventually(f"{self.name} answers", lambda: self.get("/v1/status/leader") is not None)

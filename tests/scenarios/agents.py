"""Starts the agents of a scenario with its settings, and creates its tokens and its namespace."""

import base64
import json
import os
import signal
import subprocess
from contextlib import ExitStack
from pathlib import Path
from typing import Any
from uuid import uuid4

from support import PATIENCE, Machine, Program, eventually

from drawing import MOVING, PROVIDERS, Scenario
from history import Fault
from network import Host
from recording import Recorder
from wire import EUREKA, NACOS, POLARIS, XDS, Client

DISK_RESERVE = 24 << 20
# Seconds for which agents use the permissions of a token without asking again.
TOKEN_TTL = 3
READ = 'service_prefix "" { policy = "read" }\nnode_prefix "" { policy = "read" }\n'
RULES = {
    "agent": 'service_prefix "" { policy = "read" }\nnode_prefix "" { policy = "write" }\n',
    **{f"provider-{name}": f'service "{name}" {{ policy = "write" }}\n' for name in PROVIDERS},
    "caller": READ + 'appconfig_prefix "" { policy = "read" }\nservice "sidecar" { policy = "write" }\n',
    "dns": READ,
    "revoked": READ,
}


class Agent(Program):
    """An agent that records in the history when it is down."""

    def __init__(self, machine: Machine, host: Host, config: dict[str, Any], recorder: Recorder) -> None:
        self.name, self.host, self.data = config["node_name"], host, Path(config["data_dir"])
        self.recorder, self.leaves = recorder, config["leave_on_terminate"]
        self.outage: Fault | None = None
        self.is_lost, self.unplugged = False, ExitStack()
        file = machine.folder / f"{self.name}.json"
        file.write_text(json.dumps(config, indent=2))
        super().__init__(
            machine, self.name, [*host.enter, os.environ["MUSTER_BINARY"], "agent", f"-config-file={file}"]
        )

    def take_down(self, kind: str) -> None:
        """Makes the agent `stopped`, `killed`, `frozen` or `off`, or records that it has `exited`."""
        earlier, self.outage = (
            self.outage,
            self.recorder.begin("left" if kind == "stopped" and self.leaves else kind, self.name),
        )
        if earlier:
            earlier.end = self.outage.start
        match kind:
            case "stopped":
                self.process.terminate()
                self.process.send_signal(signal.SIGCONT)
                self.process.wait(PATIENCE)
            case "frozen":
                self.process.send_signal(signal.SIGSTOP)
            case "off":
                self.unplugged.enter_context(self.host.dropping("iif eth0", leaving="oif eth0"))
                self.kill()
            case "killed":
                self.kill()

    def bring_back(self) -> None:
        if not self.outage or self.is_lost:
            return
        if self.outage.kind == "frozen":
            self.process.send_signal(signal.SIGCONT)
        else:
            self.unplugged.close()
            self.start()
            client = Client(self.host.ip, "")
            eventually(
                f"{self.name} responds",
                lambda: self.process.poll() is not None or client.send("GET", "/v1/unknown", accept=404),
            )
        self.outage.end, self.outage = self.recorder.now(), None

    def restart(self) -> None:
        self.take_down("stopped")
        self.bring_back()

    def note_exit(self) -> None:
        if not self.outage and self.process.poll() is not None:
            self.take_down("exited")


class Cluster:
    """Three servers. Callers and providers each have a client agent, or else use the first and the second server."""

    def __init__(self, machine: Machine, scenario: Scenario, recorder: Recorder) -> None:
        self.machine, self.scenario, self.recorder = machine, scenario, recorder
        self.tokens = {role: str(uuid4()) if scenario.has("acl") else "" for role in ("root", *RULES)}
        self.namespace = "dev" if scenario.has("namespace") else "default"
        self.gossip_key = base64.b64encode(os.urandom(32)).decode()
        self.agents: list[Agent] = []
        if scenario.has("tls"):
            for words in ("ca create", "cert create -server", "cert create -client", "cert create -server -dc=dc2"):
                command = [os.environ["MUSTER_BINARY"], "tls", *words.split()]
                subprocess.run(command, cwd=machine.folder, check=True, capture_output=True)
        self.servers = [self.start(f"s{number}", "server") for number in (1, 2, 3)]
        self.admin = self.client(self.servers[0], "root")
        eventually("a leader", lambda: self.admin.send("PUT", "/v1/kv/ready"))
        if scenario.has("namespace"):
            eventually("the namespace", lambda: self.admin.send("PUT", "/v1/namespace", {"Name": self.namespace}))
        self.accessors = {role: self.create_token(role) for role in RULES if scenario.has("acl")}
        # The spare agent has the instances that remain when the providers' machine is lost.
        self.caller, self.provider, self.spare = self.servers
        if scenario.has("clients"):
            self.caller, self.provider = self.start("caller", "client"), self.start("provider", "client")
            self.spare = self.start("spare", "client") if scenario.has("provider-lost") else self.provider
        self.local = list(self.agents)
        self.remote = [self.start("remote", "server", "dc2")] if scenario.has("dc2") else []
        for remote in self.remote:
            eventually("a leader in dc2", lambda: self.client(remote, "root").send("PUT", "/v1/kv/ready"))
        eventually("three voters", lambda: len(self.admin.send("GET", "/v1/status/peers").json()) == 3)

    def client(self, agent: Agent, role: str, timeout: float = 10, source: str = "") -> Client:
        return Client(agent.host.ip, self.tokens[role], timeout, source)

    def leader(self) -> Agent | None:
        address = self.admin.send("GET", "/v1/status/leader").json().partition(":")[0]
        return next((server for server in self.servers if server.host.ip == address), None)

    def namespace_of(self, service: str) -> str:
        return self.namespace if service in (*MOVING, "external", "persistent") else "default"

    def rendered_file(self, service: str) -> Path:
        return Path(self.machine.folder, f"{service}.rendered")

    def create(self, method: str, path: str, listing: str, body: dict[str, Any], key: str = "Name") -> Any:
        """Creates an object once, and returns it. A write that failed in an election may have been applied."""

        def attempt() -> Any:
            found = [row for row in self.admin.send("GET", listing).json() if row[key] == body[key]]
            return found[0] if found else self.admin.send(method, path, body).json()

        return eventually(f"{path} has {body[key]}", attempt)

    def create_token(self, role: str) -> str:
        rules = f'{RULES[role]}query_prefix "" {{ policy = "read" }}\nnamespace "dev" {{\n{RULES[role]}}}'
        self.create("PUT", "/v1/acl/policy", "/v1/acl/policies", {"Name": role, "Rules": rules})
        token = {"Description": role, "SecretID": self.tokens[role], "Policies": [{"Name": role}]}
        return str(self.create("PUT", "/v1/acl/token", "/v1/acl/tokens", token, "Description")["AccessorID"])

    def start(self, name: str, role: str, datacenter: str = "dc1", settings: dict[str, Any] | None = None) -> Agent:
        host, servers = Host(name, len(self.agents) + 1), [f"10.99.0.{number}" for number in (1, 2, 3)]
        config: dict[str, Any] = {
            "node_name": name,
            "datacenter": datacenter,
            "primary_datacenter": "dc1",
            "bind_addr": host.ip,
            "client_addr": host.ip,
            "data_dir": str(host.disk / "data"),
            "retry_join" if datacenter == "dc1" else "retry_join_wan": servers,
            "retry_interval": "1s",
            "leave_on_terminate": role == "client" and self.scenario.has("leaving"),
            "connect": {"enabled": True},
            "dns_config": {"udp_answer_limit": 8},
            "ports": {"nacos": NACOS, "eureka": EUREKA, "polaris": POLARIS, "xds": XDS},
            "nacos": {"namespace": self.namespace},
            "eureka": {"namespace": self.namespace},
            "polaris": {"namespace": self.namespace},
            "xds": {"namespace": self.namespace},
        }
        if role == "server":
            config |= {"server": True, "bootstrap_expect": 3 if datacenter == "dc1" else 1}
            # With a reserve, the leader would refuse writes before any server finds its disk full.
            config["limits"] = {"disk_reserve": 0 if self.scenario.has("disks-full") else DISK_RESERVE}
            # On a busy machine, unplanned elections make agents ask their peers, which hides faults.
            config["performance"] = {"raft_multiplier": 3}
        if self.scenario.has("acl"):
            config["acl"] = self.acl_settings(role, datacenter)
            config["encrypt"] = self.gossip_key
        if self.scenario.has("tls"):
            config |= self.tls_settings(role, datacenter)
        if "template" in self.scenario.callers and name == ("caller" if self.scenario.has("clients") else "s1"):
            services = [service for service in self.scenario.providers if self.namespace_of(service) == "default"]
            config["template"] = [self.template(service) for service in services]
        self.agents.append(Agent(self.machine, host, config | (settings or {}), self.recorder))
        self.recorder.history.agents[name] = role if datacenter == "dc1" else "remote"
        return self.agents[-1]

    def acl_settings(self, role: str, datacenter: str) -> dict[str, object]:
        tokens = {"agent": self.tokens["agent"], "dns": self.tokens["dns"]}
        if role == "server":
            tokens["agent"] = tokens["initial_management" if datacenter == "dc1" else "replication"] = self.tokens[
                "root"
            ]
        return {
            "enabled": True,
            "default_policy": "deny",
            "token_ttl": f"{TOKEN_TTL}s",
            "enable_token_replication": datacenter != "dc1",
            "tokens": tokens,
        }

    def tls_settings(self, role: str, datacenter: str) -> dict[str, object]:
        prefix = self.machine.folder / f"{datacenter}-{role}-consul-0"
        return {
            "encrypt": self.gossip_key,
            "ca_file": str(self.machine.folder / "consul-agent-ca.pem"),
            "cert_file": f"{prefix}.pem",
            "key_file": f"{prefix}-key.pem",
            "verify_incoming_rpc": True,
            "verify_outgoing": True,
            "verify_server_hostname": True,
        }

    def template(self, service: str) -> dict[str, str]:
        contents = '{{ range service "' + service + '" }}{{ .Address }} {{ end }}\n'
        return {"contents": contents, "destination": str(self.rendered_file(service)), "token": self.tokens["caller"]}

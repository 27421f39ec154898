"""Machines that move from Consul to Muster with ACLs and TLS, and run the commands of the manual."""

import json
import os
import re
import shlex
import shutil
import signal
import ssl
import subprocess
from http.client import HTTPSConnection
from pathlib import Path
from typing import Any

from support import NETWORK, PATIENCE, Machine, Program, eventually

MUSTER, CONSUL = os.environ["MUSTER_BINARY"], os.environ["MUSTER_TEST_CONSUL"]
MANUAL = Path(__file__).parents[2] / "docs/migrating-from-consul.md"
GOSSIP_KEY = "bWlncmF0aW9uLXN1aXRlLWdvc3NpcC1rZXktMzItYi4="
# Consul's programs ask for new releases unless this is set.
NO_UPDATE_CHECK = {"CHECKPOINT_DISABLE": "1"}


def manual(heading: str) -> list[list[str]]:
    """Returns the blocks of commands in the section whose heading begins with this text."""
    section = MANUAL.read_text().split(f"# {heading}")[1].split("\n#")[0]
    return [[line.strip() for line in block.splitlines()] for block in re.findall(r"(?m)(?:^    \S.*\n)+", section)]


class Site:
    """What all machines share: certificates, the management token, and whether the service mesh is on."""

    def __init__(self, programs: Machine, has_mesh: bool) -> None:
        self.programs, self.folder, self.has_mesh = programs, programs.folder, has_mesh
        self.token = ""
        kinds = [f"cert create -{kind} -dc={dc}" for kind in ("server", "client", "cli") for dc in ("dc1", "dc2")]
        for words in ("ca create", *kinds):
            command = [CONSUL, "tls", *words.split()]
            subprocess.run(command, cwd=self.folder, env=NO_UPDATE_CHECK, check=True, capture_output=True)

        self.authority = str(self.folder / "consul-agent-ca.pem")
        self.certificate = str(self.folder / "dc1-cli-consul-0.pem")
        self.key = str(self.folder / "dc1-cli-consul-0-key.pem")
        self.tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        self.tls.check_hostname = False
        self.tls.load_verify_locations(self.authority)
        self.tls.load_cert_chain(self.certificate, self.key)


class Api:
    """The HTTPS port of one agent, which requires a certificate from its clients."""

    def __init__(self, site: Site, ip: str, port: int) -> None:
        self.site, self.ip, self.port = site, ip, port

    def request(self, method: str, path: str, body: Any = None, token: str | None = None) -> tuple[int, Any, int]:
        """Returns the status, the body and the index of the response."""
        connection = HTTPSConnection(self.ip, self.port, timeout=PATIENCE, context=self.site.tls)
        try:
            body = body if body is None or isinstance(body, bytes) else json.dumps(body)
            connection.request(method, f"/v1/{path}", body, {"X-Consul-Token": token or self.site.token})
            response = connection.getresponse()
            text = response.read().decode()
            answer = json.loads(text) if text and response.status == 200 else text
            return response.status, answer, int(response.getheader("X-Consul-Index") or 0)
        finally:
            connection.close()

    def call(self, method: str, path: str, body: Any = None, token: str | None = None) -> Any:
        status, answer, _ = self.request(method, path, body, token)
        assert status == 200, f"{method} {self.ip}:{self.port}/v1/{path}: {status} {answer}"
        return answer


class Host:
    """A machine with a Consul agent. A folder stands for its file system. Without `server`, it is one."""

    def __init__(self, site: Site, node: str, number: int, datacenter: str, server: Host | None = None) -> None:
        self.site, self.node, self.datacenter = site, node, datacenter
        self.ip = f"{NETWORK}.{number}"
        self.server = server or self
        self.root = site.folder / node
        # The usual port, and that of Muster's agent while both run.
        self.usual, self.next = Api(site, self.ip, 8500), Api(site, self.ip, 9500)
        self.environment = {
            **NO_UPDATE_CHECK,
            "CONSUL_HTTP_ADDR": f"https://{self.ip}:8500",
            "CONSUL_CACERT": site.authority,
            "CONSUL_CLIENT_CERT": site.certificate,
            "CONSUL_CLIENT_KEY": site.key,
            "CONSUL_TLS_SERVER_NAME": "localhost",
        }

        for folder in ("etc/consul.d", "etc/muster.d", "var/lib/muster"):
            (self.root / folder).mkdir(parents=True)
        (self.root / "etc/consul.d/consul.json").write_text(json.dumps(self.settings()))
        command = [CONSUL, "agent", f"-config-dir={self.root}/etc/consul.d"]
        self.consul = Program(site.programs, f"{node}-consul", command, NO_UPDATE_CHECK)
        self.muster: Program | None = None

    def settings(self) -> dict[str, Any]:
        is_server = self.server is self
        certificate = self.site.folder / f"{self.datacenter}-{'server' if is_server else 'client'}-consul-0"
        acl = {"enabled": True, "default_policy": "deny", "enable_token_persistence": True}
        return {
            "node_name": self.node,
            "datacenter": self.datacenter,
            "primary_datacenter": "dc1",
            "data_dir": str(self.root / "opt/consul"),
            "bind_addr": self.ip,
            "client_addr": self.ip,
            "server": is_server,
            "bootstrap": is_server,
            "retry_join": [] if is_server else [self.server.ip],
            "retry_join_wan": [f"{NETWORK}.1"] if is_server and self.datacenter != "dc1" else [],
            "retry_interval": "1s",
            "retry_interval_wan": "1s",
            "encrypt": GOSSIP_KEY,
            "ports": {"http": -1, "https": 8500},
            "acl": {**acl, "enable_token_replication": True},
            "connect": {"enabled": self.site.has_mesh},
            "ca_file": self.site.authority,
            "cert_file": f"{certificate}.pem",
            "key_file": f"{certificate}-key.pem",
            "verify_incoming": True,
            "verify_outgoing": True,
            "verify_server_hostname": True,
            "disable_update_check": True,
        }

    def words(self, line: str) -> list[str]:
        """Returns a line of the manual with this machine's paths and addresses, and with the flags for TLS."""
        line = line.replace("10.0.0.1", f"https://{self.server.ip}").replace("/etc/", f"{self.root}/etc/")
        places = f"-to-config-dir={self.root}/etc/muster.d -to-data-dir={self.root}/var/lib/muster/cluster"
        program, *words = shlex.split(line.replace("migrate prepare", f"migrate prepare {places}"))
        if "-from=https:" in line:
            words += [f"-from-ca-file={self.site.authority}", "-from-tls-server-name=localhost"]
            words += [f"-from-client-cert={self.site.certificate}", f"-from-client-key={self.site.key}"]
        return [{"muster": MUSTER, "consul": CONSUL}.get(program, program), *words]

    def run(self, *lines: str, code: int = 0) -> str:
        """Runs lines of the manual, checks their exit code, and returns all that they have printed."""
        said = ""
        for line in lines:
            match self.words(line):
                case ["export", *variables]:
                    self.environment.update(variable.split("=", 1) for variable in variables)
                case ["systemctl", "restart", "muster"]:
                    self.restart_muster()
                case ["systemctl", "disable", "--now", "consul"]:
                    self.consul.process.terminate()
                    self.consul.process.wait(PATIENCE)
                case ["install", "-o", "muster", "-m", "600", "-t", folder, file]:
                    shutil.copy(self.root / file, folder)
                case command:
                    said += self.execute(command, code)
        return said

    def execute(self, command: list[str], code: int) -> str:
        done = subprocess.run(
            command, cwd=self.root, env=self.environment, capture_output=True, text=True, timeout=PATIENCE
        )
        said = done.stdout + done.stderr
        assert done.returncode == code, f"{shlex.join(command)}: exit code {done.returncode}:\n{said}"
        return said

    def start(self, name: str, line: str) -> Program:
        """Starts a line of the manual that keeps running."""
        command = ["env", f"--chdir={self.root}", *self.words(line)]
        return Program(self.site.programs, f"{self.node}-{name}", command, self.environment)

    def restart_muster(self) -> None:
        """Does what the packages' unit does, and returns once the agent responds."""
        if self.muster is None:
            command = [MUSTER, "agent", f"-config-dir={self.root}/etc/muster.d"]
            self.muster = Program(self.site.programs, f"{self.node}-muster", command)
        else:
            self.muster.process.send_signal(signal.SIGINT)
            self.muster.process.wait(PATIENCE)
            self.muster.start()

        api = self.next if self.consul.process.poll() is None else self.usual
        eventually(f"Muster's agent on {self.node}", lambda: api.call("GET", "status/leader"), pause=0.05)

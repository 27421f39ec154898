"""Machines as network namespaces, and the switches between them."""

import json
import os
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from support import Machine, Program, call, eventually

OWN_NAMESPACE = "/proc/thread-self/ns/net"
# Agents admit members at public addresses only with a key.
GOSSIP_KEY = "dGhlIGtleSBvZiB0aGUgdGVzdCBmb3IgYWRkcmVzcyE="


class Host:
    """A network namespace, which lasts until its group of scenarios ends."""

    def __init__(self, machine: Machine, name: str) -> None:
        self.machine = machine
        self.name = name

        with self.returning():
            os.unshare(os.CLONE_NEWNET)
            self.namespace = os.open(OWN_NAMESPACE, os.O_RDONLY)
            # New IPv6 addresses can then be used at once.
            Path("/proc/sys/net/ipv6/conf/default/accept_dad").write_text("0")
        machine.programs.append(self)
        self.ip("link set lo up")

    @contextmanager
    def returning(self) -> Iterator[None]:
        before = os.open(OWN_NAMESPACE, os.O_RDONLY)
        try:
            yield
        finally:
            os.setns(before, os.CLONE_NEWNET)
            os.close(before)

    @contextmanager
    def inside(self) -> Iterator[None]:
        """Moves the calling thread to this host. The programs that it starts stay there."""
        with self.returning():
            os.setns(self.namespace, os.CLONE_NEWNET)
            yield

    def execute(self, *command: str, script: str = "") -> str:
        with self.inside():
            return subprocess.run(command, input=script, stdout=subprocess.PIPE, text=True, check=True).stdout

    def ip(self, *commands: str) -> None:
        self.execute("ip", "-batch", "-", script="\n".join(commands) + "\n")

    def start(self, name: str, command: list[str], **variables: str) -> Program:
        with self.inside():
            return Program(self.machine, f"{self.name}-{name}", command, variables)

    def start_script(self, script: str, *arguments: str, **variables: str) -> Program:
        return self.start(script, [sys.executable, "-B", str(Path(__file__).with_name(script)), *arguments], **variables)

    def kill(self) -> None:
        os.close(self.namespace)


class Switch(Host):
    def __init__(self, machine: Machine, name: str) -> None:
        super().__init__(machine, name)
        self.hosts: list[Host] = []
        self.ip("link add name switch up type bridge")

    def connect(self, host: Host, *addresses: str, interface: str = "eth0") -> Host:
        """Gives a host an interface with these addresses, which have their prefix lengths."""
        host.ip(
            f"link add name {interface} up type veth peer name to-{host.name} netns /proc/{os.getpid()}/fd/{self.namespace}",
            *(f"address add {address} dev {interface}" for address in addresses),
        )
        self.ip(f"link set to-{host.name} master switch up")
        self.hosts.append(host)
        return host

    def add(self, name: str, *addresses: str) -> Host:
        return self.connect(Host(self.machine, name), *addresses)


class HostAgent:
    """The agent of a host. Its HTTP API is reached on the host's loopback address."""

    def __init__(self, host: Host, **settings: Any) -> None:
        self.host = host
        folder = host.machine.folder
        common = {"node_name": host.name, "data_dir": str(folder / host.name), "encrypt": GOSSIP_KEY}
        file = folder / f"{host.name}.json"
        file.write_text(json.dumps(common | {"retry_interval": "1s"} | settings))
        self.program = host.start("agent", [os.environ["MUSTER_BINARY"], "agent", f"-config-file={file}"])

    def get(self, path: str) -> Any:
        with self.host.inside():
            return call("127.0.0.1:8500", "GET", path)

    def put(self, path: str, body: Any = None) -> Any:
        with self.host.inside():
            return call("127.0.0.1:8500", "PUT", path, body)

    def muster(self, *arguments: str, script: str = "") -> str:
        """Runs a command, and returns its output in one line, whatever its exit code is."""
        with self.host.inside():
            command = [os.environ["MUSTER_BINARY"], *arguments]
            done = subprocess.run(command, input=script, capture_output=True, text=True, env={}, check=False)
        return " ".join((done.stdout + done.stderr).split())

    def wait_until_registered(self) -> None:
        eventually(f"{self.host.name} is in the catalog", lambda: self.get(f"/v1/catalog/node/{self.host.name}"))

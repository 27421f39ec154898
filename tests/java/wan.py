"""Network namespaces for regions, and a router between them that counts and drops packets."""

import json
import os
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from support import Machine

OWN_NAMESPACE = "/proc/thread-self/ns/net"
# Only packets between regions pass the hook `forward`. So the test's own requests are neither counted nor dropped.
FIREWALL = """
table ip wan {
    counter rpc {}
    counter gossip {}
    counter other {}
    set cut { type ifname; }
    chain forward {
        type filter hook forward priority 0;
        iifname @cut drop
        oifname @cut drop
        th dport 8300 counter name rpc accept
        th sport 8300 counter name rpc accept
        th dport 8302 counter name gossip accept
        th sport 8302 counter name gossip accept
        counter name other
    }
}
"""


def execute(*command: str, script: str = "") -> str:
    return subprocess.run(command, input=script, stdout=subprocess.PIPE, text=True, check=True).stdout


class Wan:
    """Moves the calling thread into the router's namespace, until the group of scenarios ends."""

    def __init__(self, machine: Machine) -> None:
        self.outside = os.open(OWN_NAMESPACE, os.O_RDONLY)
        os.unshare(os.CLONE_NEWNET)
        self.router = os.open(OWN_NAMESPACE, os.O_RDONLY)
        self.regions: dict[str, int] = {}
        machine.programs.append(self)

        Path("/proc/sys/net/ipv4/ip_forward").write_text("1")
        execute("nft", "--file", "-", script=FIREWALL)

    def add(self, name: str, network: str) -> None:
        """Adds a region, in which the addresses `network`.1 to .253 are local."""
        os.unshare(os.CLONE_NEWNET)
        self.regions[name] = os.open(OWN_NAMESPACE, os.O_RDONLY)
        script = f"link add name eth0 up type veth peer name {name} netns /proc/{os.getpid()}/fd/{self.router}\n"
        script += "link set lo up\n"
        script += "".join(f"address add {network}.{host}/24 dev eth0\n" for host in range(1, 254))
        execute("ip", "-batch", "-", script=f"{script}route add default via {network}.254\n")

        os.setns(self.router, os.CLONE_NEWNET)
        execute("ip", "-batch", "-", script=f"address add {network}.254/24 dev {name}\nlink set {name} up\n")

    @contextmanager
    def inside(self, name: str) -> Iterator[None]:
        """Moves the calling thread into a region. The programs that it starts stay there."""
        os.setns(self.regions[name], os.CLONE_NEWNET)
        try:
            yield
        finally:
            os.setns(self.router, os.CLONE_NEWNET)

    @contextmanager
    def without(self, name: str) -> Iterator[None]:
        """Drops all packets between a region and the others. Their senders get no error."""
        execute("nft", f'add element ip wan cut {{ "{name}" }}')
        try:
            yield
        finally:
            execute("nft", "flush set ip wan cut")

    def counted_bytes(self) -> dict[str, int]:
        """Returns the sizes of all IP packets so far, in both directions, for `rpc`, `gossip` and `other`."""
        entries = json.loads(execute("nft", "--json", "list", "counters"))["nftables"]
        return {entry["counter"]["name"]: entry["counter"]["bytes"] for entry in entries if "counter" in entry}

    def kill(self) -> None:
        os.setns(self.outside, os.CLONE_NEWNET)
        for namespace in (self.outside, self.router, *self.regions.values()):
            os.close(namespace)

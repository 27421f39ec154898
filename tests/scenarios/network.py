"""Hosts on a private bridge, with firewalls and small disks. Needs the namespaces that main.py creates."""

import errno
import os
import shutil
import subprocess
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from itertools import count
from pathlib import Path
from threading import Event

AGENT_IPS = "10.99.0.1-10.99.0.99"
# The networks of instances and of callers. Each has an address of its own, and is never cut off from a running agent.
INSTANCES, CALLERS = "10.99.1", "10.99.2"
SERVER_PORT = 8300


def execute(*command: str, script: str = "") -> None:
    subprocess.run(command, input=script, text=True, check=True)


def create_bridge() -> None:
    # `ip netns` keeps its names in /run, which scenarios must not share.
    execute("mount", "-t", "tmpfs", "run", "/run")
    script = "link set lo up\nlink add name lan up type bridge\naddress add 10.99.0.254/24 dev lan\n"
    # On the loopback device, this makes all addresses of the network local.
    script += "".join(f"address add {network}.254/24 dev lo\n" for network in (INSTANCES, CALLERS))
    execute("ip", "-batch", "-", script=script)


class Host:
    """The network namespace and the disk of one agent."""

    def __init__(self, name: str, number: int) -> None:
        self.ip, self.disk = f"10.99.0.{number}", Path("/run/disks") / name
        self.enter = ["nsenter", f"--net=/run/netns/{name}"]
        self.tables = count()
        script = f"netns add {name}\nlink add name {name} up master lan type veth peer name eth0 netns {name}\n"
        execute("ip", "-batch", "-", script=script)
        script = f"link set lo up\nlink set eth0 up\naddress add {self.ip}/16 dev eth0\n"
        execute(*self.enter, "ip", "-batch", "-", script=script)
        self.disk.mkdir(parents=True)
        execute("mount", "-t", "tmpfs", "-o", "size=64m", name, str(self.disk))

    @contextmanager
    def dropping(self, *arriving: str, leaving: str = "") -> Iterator[None]:
        """Drops the packets that match any of these expressions. A packet dropped on arrival gives its sender no error."""
        table, chains = f"table ip faults{next(self.tables)}", ""
        for hook, matches in (("input", arriving), ("output", [leaving] if leaving else [])):
            rules = "".join(f"{match} drop; " for match in matches)
            chains += f"chain {hook} {{ type filter hook {hook} priority 0; {rules}}}; "
        execute(*self.enter, "nft", f"{table} {{ {chains}}}")
        yield
        execute(*self.enter, "nft", f"delete {table}")

    @contextmanager
    def disk_filled(self, leave: int) -> Iterator[None]:
        """Takes all but `leave` bytes of the free space. With 0, also takes all space that the agent gives back."""
        path, done = self.disk / "ballast", Event()

        def write_until_full() -> None:
            try:
                while True:
                    ballast.write(bytes(1 << 16))
            except OSError as error:
                if error.errno != errno.ENOSPC:
                    raise

        def keep_full() -> None:
            while not leave and not done.wait(0.02):
                write_until_full()

        with path.open("wb", buffering=0) as ballast, ThreadPoolExecutor(1) as pool:
            if leave:
                os.posix_fallocate(ballast.fileno(), 0, shutil.disk_usage(self.disk).free - leave)
            else:
                write_until_full()
            filling = pool.submit(keep_full)
            try:
                yield
            finally:
                done.set()
            filling.result()
        path.unlink()

"""Measures what undo and the gossip key cost: the processor time of three servers for a write and a read.

The clusters run side by side and take turns. Requests go to a follower, so that each passes through RPC. With
the path of another release, that is measured too. At last, client agents join new clusters with and without the key,
which shows the memory for a connection.
"""

import http.client
import json
import re
import sys
import tempfile
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path
from statistics import median
from time import sleep

from support import NETWORK, AgentProgram, Machine, call, eventually, processor_seconds

AGENTS = 40
CLIENTS = 16
REQUESTS = 100
ROUNDS = 7
# Time in which the buffers of a start or a join are freed.
SETTLE_SECONDS = 10
KEY = "AAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8="


class Cluster:
    """Three servers, with the processor time for one request of each round, by its method."""

    def __init__(self, machine: Machine, number: int, flags: list[str], program: str) -> None:
        ips = [f"{NETWORK}.{10 * number + n}" for n in (1, 2, 3)]
        self.flags = [f"-retry-join={ips[0]}", *flags]
        flags = ["-server", "-bootstrap-expect=3", *self.flags]
        self.servers = [AgentProgram(machine, f"s{ip.rpartition('.')[2]}", ip, flags, program) for ip in ips]
        eventually("a write", lambda: call(f"{ips[0]}:8500", "PUT", "/v1/kv/ready", 1))
        self.costs: dict[str, list[float]] = {"PUT": [], "GET": []}

    def follower(self) -> str:
        leader = json.dumps(call(f"{self.servers[0].ip}:8500", "GET", "/v1/status/leader"))
        return next(server.ip for server in self.servers if f"{server.ip}:" not in leader)

    def used_seconds(self) -> float:
        return sum(processor_seconds(server) for server in self.servers)

    def heap_bytes(self) -> float:
        pages = (call(f"{it.ip}:8500", "GET", "/v1/agent/metrics?format=prometheus") for it in self.servers)
        return sum(float(re.findall(r"^muster_heap_bytes (.+)", page, re.MULTILINE)[0]) for page in pages)

    def bytes_for_agent(self, machine: Machine, first: int) -> float:
        """Returns by how much the heaps of all servers grow for each client agent."""
        sleep(SETTLE_SECONDS)
        before = self.heap_bytes()
        ips = [f"{NETWORK}.{first + number}" for number in range(AGENTS)]
        for ip in ips:
            AgentProgram(machine, f"c{ip.rpartition('.')[2]}", ip, self.flags)
        for ip in ips:
            eventually("a read", partial(call, f"{ip}:8500", "GET", "/v1/kv/ready"))

        sleep(SETTLE_SECONDS)
        return (self.heap_bytes() - before) / AGENTS

    def measure(self, method: str) -> None:
        ip = self.follower()
        before = self.used_seconds()
        with ThreadPoolExecutor(CLIENTS) as pool:
            list(pool.map(lambda client: send(ip, method, client), range(CLIENTS)))
        self.costs[method].append((self.used_seconds() - before) / (CLIENTS * REQUESTS))


def send(ip: str, method: str, client: int) -> None:
    connection = http.client.HTTPConnection(ip, 8500)
    for number in range(REQUESTS):
        body = f"{number:256}" if method == "PUT" else None
        connection.request(method, f"/v1/kv/costs/{client}/{number % 7}", body)
        response = connection.getresponse()
        assert response.status == 200, response.read()
        response.read()


if __name__ == "__main__":
    settings = [("default", [], ""), ("undo off", ["-hcl=undo { enabled = false }"], "")]
    settings += [("gossip key", [f"-encrypt={KEY}"], "")] + [("other release", [], path) for path in sys.argv[1:]]

    with tempfile.TemporaryDirectory() as home, Machine(Path(home) / "run") as machine:
        clusters = {name: Cluster(machine, n, flags, program) for n, (name, flags, program) in enumerate(settings)}
        for method in ["PUT", "GET"] * ROUNDS:
            for cluster in clusters.values():
                cluster.measure(method)

        for name, cluster in clusters.items():
            for method, costs in cluster.costs.items():
                ratios = [own / usual for own, usual in zip(costs, clusters["default"].costs[method], strict=True)]
                spread = f"{min(ratios):.2f} to {max(ratios):.2f}"
                print(f"{name}, {method}: {median(costs) * 1e6:.0f} µs, {median(ratios):.2f} of default ({spread})")

        # The heaps of the other clusters still shrink after their load.
        for number, (name, flags) in enumerate([("default", []), ("gossip key", [f"-encrypt={KEY}"])]):
            cluster = Cluster(machine, len(settings) + number, flags, "")
            growth = cluster.bytes_for_agent(machine, 100 + AGENTS * number)
            print(f"{name}: {growth / 1024:.0f} KiB for a client agent")

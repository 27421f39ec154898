"""Counts the bytes between two datacenters, with one client agent and with fifty."""

import socket
import time
from typing import NamedTuple

from region import Region
from support import Machine, ask_dns, eventually
from wan import Wan

REMOTE_INSTANCES = 20
# Length of a measurement. In each second, one remote instance changes.
SECONDS = 30
# Seconds between two DNS queries to each agent.
QUERY_INTERVAL = 5
# With these, 56 agents fit on two cores. They change nothing between the datacenters.
CLIENT_SETTINGS = 'gossip_lan { probe_interval = "10s", probe_timeout = "5s", gossip_interval = "1s" }'
SERVER_SETTINGS = f"performance {{ raft_multiplier = 5 }}\n{CLIENT_SETTINGS}"
METRIC = "muster_failover_received_bytes"


class ByteRates(NamedTuple):
    """Bytes per second: of the IP packets in both directions, and of the answers that the metric counts."""

    rpc: float
    gossip: float
    other: float
    metric: float


class RegionByteScenarios:
    def __init__(self, machine: Machine) -> None:
        self.wan = Wan(machine)
        self.home, self.target = (Region(machine, self.wan, number, 3, SERVER_SETTINGS) for number in (1, 2))

    def register(self, region: Region, service: str, number: int, status: str = "passing") -> None:
        name = f"{service}-{number}"
        instance = {"ID": name, "Service": service, "Port": 9000, "Meta": {"version": "1.0"}}
        check = {"CheckID": name, "Name": "alive", "ServiceID": name, "Status": status}
        node = {"Node": f"host-{number}", "Address": f"{region.network}.{100 + number}"}
        region.put("/v1/catalog/register", node | {"Service": instance, "Check": check})

    def answering_networks(self, service: str) -> set[str]:
        """Asks each client agent, and returns the networks of the addresses in the answers."""
        networks = set()
        for agent in self.home.clients:
            status, records = ask_dns(agent.ip, f"{service}.service.shop.ns.consul", 1)
            assert records, f"{agent.name} has no address, and the status {status}"
            networks |= {socket.inet_ntoa(address).rpartition(".")[0] for _, address in records}
        return networks

    def totals(self) -> dict[str, float]:
        texts = (server.get("/v1/agent/metrics?format=prometheus") for server in self.home.servers)
        received = sum(float(line.split()[1]) for text in texts for line in text.splitlines() if line.startswith(METRIC))
        return {**self.wan.counted_bytes(), "metric": received}

    def measure(self, service: str, serving: Region) -> ByteRates:
        eventually(f"{serving.name} serves all agents", lambda: self.answering_networks(service) == {serving.network})

        before, start = self.totals(), time.monotonic()
        for second in range(SECONDS):
            self.register(self.target, service, 1, "passing" if second % 2 else "critical")
            if second % QUERY_INTERVAL == 0:
                assert self.answering_networks(service) == {serving.network}
            time.sleep(max(0, start + second + 1 - time.monotonic()))
        self.register(self.target, service, 1)

        rates = ByteRates(**{name: (total - before[name]) / SECONDS for name, total in self.totals().items()})
        figures = ", ".join(f"{name} {rate:.0f}" for name, rate in rates._asdict().items())
        print(f"        {len(self.home.clients)} agents, served by {serving.name}, bytes per second: {figures}", flush=True)
        return rates

    def measure_with(self, agents: int) -> tuple[ByteRates, ByteRates]:
        """Measures at home and in a failover. It takes a new service, because reads go on for a while after their use."""
        with self.home.inside():
            while len(self.home.clients) < agents:
                self.home.add_client(f"app-{len(self.home.clients) + 1}", CLIENT_SETTINGS)

        service = f"stock{agents}"
        for number in range(1, REMOTE_INSTANCES + 1):
            self.register(self.target, service, number)
        self.register(self.home, service, 1)
        self.home.write_rules(service, {"Failover": {"Datacenters": [self.target.name]}})

        at_home = self.measure(service, self.home)
        self.register(self.home, service, 1, "critical")
        return at_home, self.measure(service, self.target)

    def test_the_servers_share_their_reads_among_all_agents(self) -> None:
        (one_at_home, one), (fifty_at_home, fifty) = self.measure_with(1), self.measure_with(50)

        assert one_at_home.metric == 0 and one.metric > 0
        for at_home in (one_at_home, fifty_at_home):
            assert at_home.rpc < one.rpc / 2, "instances cross the WAN while the service stays at home"
        # Each server reads for the agents that it serves.
        assert fifty.rpc < 1.25 * len(self.home.servers) * one.rpc

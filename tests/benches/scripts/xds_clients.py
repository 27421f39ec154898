"""Measures what clients of xDS cost their agent, and how fast a change reaches them.

5,000 clients follow 20 of 100 services each, so each service has 1,000 clients. Each client has one connection, asks
for listeners, routes, clusters and endpoints as gRPC does, and accepts each response. A service has ten instances.
MUSTER_BINARY names the program.
"""

import resource
import selectors
import sys
import tempfile
import time
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[2] / "scenarios"))

import xds
from grpc_wire import data
from support import NETWORK, AgentProgram, Machine, call, eventually, processor_seconds
from wire import XDS, Client

CLIENTS, SERVICES, FOLLOWED, INSTANCES = 5000, 100, 20, 10
CHANGES = 50
# Twice the time after which an agent pings a silent client.
IDLE_SECONDS = 40
CORES_MAX, P99_SECONDS_MAX = 0.05, 0.1
TYPES = [
    b"type.googleapis.com/envoy.config.listener.v3.Listener",
    b"type.googleapis.com/envoy.config.route.v3.RouteConfiguration",
    b"type.googleapis.com/envoy.config.cluster.v3.Cluster",
    xds.ENDPOINTS,
]


class FollowingClient:
    def __init__(self, agent: Client, number: int) -> None:
        self.names = [f"s{(number + step) % SERVICES}" for step in range(FOLLOWED)]
        self.connection, self.stream = xds.connect(agent)
        self.connection.socket.sendall(b"".join(data(self.stream, xds.request(it, self.names)) for it in TYPES))

    def receive(self) -> list[bytes]:
        responses = [message for _, message in self.connection.receive()]
        assert None not in responses, "the agent has ended a stream"
        return [response for response in responses if response]

    def accept(self, response: bytes) -> None:
        type_url = next(it for it in TYPES if it in response)
        self.connection.socket.sendall(data(self.stream, xds.request(type_url, self.names, response)))


def receive(selector: selectors.BaseSelector, count: int, seconds: float) -> list[float]:
    """Returns the times at which responses have arrived, once there are `count` or the time is over. They are
    accepted only then, so that this program delays them as little as possible."""
    end, times, received = time.monotonic() + seconds, [], []
    while len(times) < count and (left := end - time.monotonic()) > 0:
        for key, _ in selector.select(left):
            for response in key.data.receive():
                times.append(time.monotonic())
                received.append((key.data, response))
    for client, response in received:
        client.accept(response)
    return times


def resident_mib(agent: AgentProgram) -> int:
    return int(Path(f"/proc/{agent.process.pid}/statm").read_text().split()[1]) * resource.getpagesize() >> 20


def measure(machine: Machine) -> bool:
    """Prints the figures, and returns whether they meet the goals."""
    server = AgentProgram(machine, "server", f"{NETWORK}.1", ["-server", "-bootstrap"])
    flags = [f"-retry-join={server.ip}", f"-xds-port={XDS}", "-hcl=limits { http_max_conns_per_client = 10000 }"]
    agent = AgentProgram(machine, "client", f"{NETWORK}.2", flags)

    def register(service: int, instance: int, port: int) -> object:
        node = {"Node": f"n{instance}", "Address": f"10.0.0.{instance}"}
        body = node | {"Service": {"Service": f"s{service}", "Port": port}}
        return call(f"{agent.ip}:8500", "PUT", "/v1/catalog/register", body)

    eventually("the agent accepts instances", lambda: register(0, 0, 80))
    for number in range(SERVICES * INSTANCES):
        register(*divmod(number, INSTANCES), 80)
    empty_mib = resident_mib(agent)
    with selectors.DefaultSelector() as selector:
        for number in range(CLIENTS):
            client = FollowingClient(Client(agent.ip, ""), number)
            selector.register(client.connection.socket, selectors.EVENT_READ, client)
            if number % 100 == 0:
                receive(selector, sys.maxsize, 0.1)
        while receive(selector, sys.maxsize, 2):
            pass

        before = processor_seconds(agent)
        assert not receive(selector, 1, IDLE_SECONDS), "a response without a change"
        cores = (processor_seconds(agent) - before) / IDLE_SECONDS
        print(f"{CLIENTS} idle clients: {cores:.3f} cores; {resident_mib(agent)} MiB, and {empty_mib} MiB without them")

        delays, reached = [], CLIENTS * FOLLOWED // SERVICES
        for change in range(CHANGES):
            start = time.monotonic()
            register(change, 0, 81)
            times = receive(selector, reached, 30)
            assert len(times) == reached, f"a change has reached {len(times)} of {reached} clients"
            delays += [arrival - start for arrival in times]
            receive(selector, 1, 0.3)
    delays.sort()
    median, p99 = delays[len(delays) // 2], delays[len(delays) * 99 // 100]
    print(f"from a write to its {reached} clients: median {median * 1000:.0f} ms, p99 {p99 * 1000:.0f} ms")
    return cores <= CORES_MAX and p99 <= P99_SECONDS_MAX


if __name__ == "__main__":
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    with tempfile.TemporaryDirectory() as home, Machine(Path(home, "agents")) as machine:
        sys.exit(not measure(machine))

"""Measures the processor time of agents whose 2,000 clients of Polaris follow 20 services each.

Like polaris-go, each client has one connection, and asks for the instances and the routes of each service every 2 s.
It also sends a heartbeat every 5 s. One instance registers again with another weight each second.
MUSTER_BINARY names the program. The arguments set another number of clients, and of requests in one write to the socket.
The default for that is 1, which costs the agent most.
"""

import resource
import selectors
import sys
import tempfile
import time
from collections import Counter, deque
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[2] / "scenarios"))

import grpc_wire
import polaris
from support import NETWORK, AgentProgram, Machine, call, eventually, processor_seconds
from wire import POLARIS, Client

CLIENTS = int(sys.argv[1]) if sys.argv[1:] else 2000
PER_WRITE = int(sys.argv[2]) if sys.argv[2:] else 1
SERVICES, FOLLOWED = 200, 20
POLL_SECONDS, HEARTBEAT_SECONDS, WARM_UP_SECONDS, MEASURED_SECONDS = 2, 5, 10, 20
CORES_MAX = 0.5
UNCHANGED, SUCCEEDED = (polaris.wrapped(1, code) for code in (polaris.NO_CHANGE, polaris.SUCCESS))


class PollingClient:
    def __init__(self, agent: Client, number: int) -> None:
        self.instance = polaris.instance(f"s{number % SERVICES}", f"10.0.{number // 250}.{number % 250}", HEARTBEAT_SECONDS)
        self.connection = polaris.Connection(agent)
        self.stream = self.connection.open("Discover")
        services = (f"s{(number + 7 * step) % SERVICES}" for step in range(FOLLOWED))
        kinds = (polaris.INSTANCES, polaris.ROUTES)
        self.questions = {(kind, name): polaris.question(kind, name) for name in services for kind in kinds}
        self.call("RegisterInstance")

    def call(self, method: str, more_fields: bytes = b"") -> None:
        self.connection.begin_call(method, self.instance + more_fields)

    def poll(self) -> None:
        frames = [grpc_wire.data(self.stream, question) for question in self.questions.values()]
        for first in range(0, len(frames), PER_WRITE):
            self.connection.socket.sendall(b"".join(frames[first : first + PER_WRITE]))

    def receive(self, counts: Counter[str]) -> None:
        for stream, message in self.connection.receive():
            if message is None:
                assert stream != self.stream, "the agent has ended a stream"
            elif message.startswith(UNCHANGED):
                counts["unchanged"] += 1
            elif not message.startswith(SUCCEEDED):
                counts["errors"] += 1
            else:
                counts["changed" if stream == self.stream else "calls"] += 1
                if stream == self.stream:
                    self.note_revision(grpc_wire.decode(message))

    def note_revision(self, response: dict[int, list]) -> None:
        kind, service = response[3][0], grpc_wire.decode(response[4][0])
        name, revision = (polaris.unwrapped(service, number).decode() for number in (1, 15))
        self.questions[kind, name] = polaris.question(kind, name, revision)


def run(clients: list[PollingClient], seconds: int) -> Counter[str]:
    """Spreads the requests of all clients evenly over the time, and counts the responses."""
    counts, start = Counter[str](), time.monotonic()
    periodic = ((PollingClient.poll, POLL_SECONDS), (lambda client: client.call("Heartbeat"), HEARTBEAT_SECONDS))
    plan = [
        (turn * period / len(clients), action, clients[turn % len(clients)])
        for action, period in periodic
        for turn in range(len(clients) * seconds // period)
    ]
    for second in range(seconds):
        weight = polaris.wrapped(9, 101 + seconds)
        plan.append((second, lambda client: client.call("RegisterInstance", weight), clients[second % len(clients)]))
    due = deque(sorted(plan, key=lambda step: step[0]))
    with selectors.DefaultSelector() as selector:
        for client in clients:
            selector.register(client.connection.socket, selectors.EVENT_READ, client)
        while (ready := selector.select(start + due[0][0] - time.monotonic() if due else 0.5)) or due:
            for key, _ in ready:
                key.data.receive(counts)
            if due and start + due[0][0] <= time.monotonic():
                _, action, client = due.popleft()
                action(client)
    return counts


def measure(machine: Machine) -> float:
    """Prints the figures, and returns the cores that both agents need together."""
    server = AgentProgram(machine, "server", f"{NETWORK}.1", ["-server", "-bootstrap"])
    flags = [f"-retry-join={server.ip}", f"-polaris-port={POLARIS}", "-hcl=limits { http_max_conns_per_client = 10000 }"]
    agents = [server, AgentProgram(machine, "client", f"{NETWORK}.2", flags)]
    agent = Client(agents[1].ip, "")
    eventually("the agent accepts instances", lambda: polaris.send_instance(agent, "RegisterInstance", "10.1.0.1"))
    routes = {"Routes": [{"Name": "all", "To": [{}]}]}
    for number in range(0, SERVICES, 10):
        eventually("rules are stored", lambda: call(f"{agent.ip}:8500", "PUT", f"/v1/traffic/rules/s{number}", routes))
    clients = [PollingClient(agent, number) for number in range(CLIENTS)]
    run(clients, WARM_UP_SECONDS)

    def log_index() -> int:
        return int(call(f"{server.ip}:8500", "GET", "/v1/agent/self")["Stats"]["raft"]["last_log_index"])

    before, index, start = list(map(processor_seconds, agents)), log_index(), time.monotonic()
    counts = run(clients, MEASURED_SECONDS)
    # A slow machine takes longer for the same requests, which must not make them look cheaper.
    cores = [(processor_seconds(it) - old) / MEASURED_SECONDS for it, old in zip(agents, before)]
    print(f"{CLIENTS} clients, requests of {MEASURED_SECONDS} s in {time.monotonic() - start:.1f} s: {dict(counts)}")
    print(f"cores: server {cores[0]:.3f}, client agent {cores[1]:.3f}; log entries: {log_index() - index}")
    polls = CLIENTS * len(clients[0].questions) * MEASURED_SECONDS // POLL_SECONDS
    assert counts["unchanged"] + counts["changed"] >= 0.99 * polls, f"{polls} polls were sent"
    assert not counts["errors"], "some requests have failed"
    return sum(cores)


if __name__ == "__main__":
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    with tempfile.TemporaryDirectory() as home, Machine(Path(home, "agents")) as machine:
        sys.exit(measure(machine) > CORES_MAX)

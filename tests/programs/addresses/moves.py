"""A client agent and the leader get new addresses under calls, and strangers get their old ones."""

import socket
import threading
import time
from typing import NamedTuple

from calls import call_line
from hosts import Host, HostAgent, Switch
from support import Machine, ask_dns, eventually

NETWORK = "10.7.0"
PORT = 7000
# Seconds after which a lost address gets no more calls, if its agent can announce the loss.
STRANGER_MAX = 8
# The same if it cannot. The stranger's closed gossip port then looks like a restart, for which the leader waits 10 s.
UNANNOUNCED_MAX = 25
# Seconds after which an agent moves.
MOVE_AFTER = 30


class Call(NamedTuple):
    start: float
    # The name of the host that has answered; empty if the call has failed.
    host: str


class Caller:
    """Looks up `web` at the agent of its host, and calls the first address, twenty times a second."""

    def __init__(self, host: Host) -> None:
        self.host = host
        self.calls: list[Call] = []
        self.stopped = threading.Event()
        self.thread = threading.Thread(target=self.run)
        self.thread.start()
        host.machine.programs.append(self)

    def run(self) -> None:
        with self.host.inside():
            while not self.stopped.wait(0.05):
                start = time.monotonic()
                try:
                    _, records = ask_dns("127.0.0.1", "web.service.consul", 1)
                    answer = call_line(socket.inet_ntoa(records[0][1]), PORT)
                except (OSError, IndexError):
                    answer = ""
                self.calls.append(Call(start, answer.partition(" ")[0]))

    def since(self, start: float) -> list[Call]:
        return [one for one in list(self.calls) if one.start >= start]

    def kill(self) -> None:
        self.stopped.set()
        self.thread.join()


class Moves:
    def __init__(self, machine: Machine) -> None:
        self.switch = Switch(machine, "lan")
        self.numbers = {"s1": 1, "s2": 2, "s3": 3, "app": 11, "fixed": 12, "caller": 20}
        self.agents = {name: self.start(name) for name in self.numbers}
        for agent in self.agents.values():
            agent.wait_until_registered()

        providers = set(self.agents) - {"caller"}
        for name in providers:
            self.agents[name].host.start_script("instance.py", name, str(PORT), "7001")
            check = {"TCP": f"127.0.0.1:{PORT}", "Interval": "1s"}
            self.agents[name].put("/v1/agent/service/register", {"Name": "web", "Port": PORT, "Check": check})

        self.observer = self.agents["caller"]
        self.caller = Caller(self.observer.host)
        eventually("all instances get calls", lambda: providers <= {one.host for one in self.caller.since(0)})
        eventually("three voters", lambda: len(self.observer.get("/v1/status/peers")) == 3)

    def start(self, name: str) -> HostAgent:
        ip = f"{NETWORK}.{self.numbers[name]}"
        settings = {"retry_join": [f"{NETWORK}.{number}" for number in (1, 2, 3)]}
        if name.startswith("s"):
            settings |= {"server": True, "bootstrap_expect": 3}
        if name == "fixed":
            settings |= {"bind_addr": ip}
        return HostAgent(self.switch.add(name, f"{ip}/24"), **settings)

    def readdress(self, name: str) -> tuple[float, str]:
        """Gives a host another address, and its old one to a stranger. Returns the time and the new address."""
        old = f"{NETWORK}.{self.numbers[name]}"
        self.numbers[name] += 100
        new = f"{NETWORK}.{self.numbers[name]}"

        stranger = self.switch.add(f"x-{name}")
        stranger.start_script("instance.py", "stranger", str(PORT), "7001")
        with stranger.inside():
            eventually("the stranger answers", lambda: call_line("127.0.0.1", PORT))

        since = time.monotonic()
        self.agents[name].host.ip(f"address del {old}/24 dev eth0", f"address add {new}/24 dev eth0")
        stranger.ip(f"address add {old}/24 dev eth0")
        for host in self.switch.hosts:
            host.ip("neighbour flush all")
        return since, new

    def check_calls(self, since: float, limit: float) -> None:
        calls = self.caller.since(since)
        wrong = [one.start - since for one in calls if one.host in ("", "stranger")]
        print(f"        {len(wrong)} of {len(calls)} calls went wrong, the last after {max(wrong, default=0):.1f} s")
        assert max(wrong, default=0) <= limit

    def move(self, name: str) -> str:
        """Checks that an agent follows its host to another address, and returns that."""
        agent = self.agents[name]
        before = self.observer.get(f"/v1/catalog/node/{name}")
        since, new = self.readdress(name)
        eventually("the doctor names the loss", lambda: "no longer has" in agent.muster("doctor"))

        def first_call() -> float | None:
            return next((one.start for one in self.caller.since(since + 1) if one.host == name), None)

        returned = eventually(f"{name} gets calls again", first_call) - since
        print(f"        {name} got calls again after {returned:.1f} s")
        assert MOVE_AFTER <= returned <= 2 * MOVE_AFTER
        self.check_calls(since, STRANGER_MAX)

        after = self.observer.get(f"/v1/catalog/node/{name}")
        assert (after["Node"]["ID"], after["Node"]["Address"]) == (before["Node"]["ID"], new), after
        assert set(after["Node"]["TaggedAddresses"].values()) == {new}, after
        assert after["Services"].keys() == before["Services"].keys(), after
        assert agent.program.process.poll() is None
        assert "no longer has" not in agent.muster("doctor")
        assert "Configuration reload triggered" in agent.muster("reload")
        return new

    def test_client_agent_moves(self) -> None:
        agent = self.agents["app"]
        old = f"{NETWORK}.{self.numbers['app']}"
        agent.put("/v1/agent/service/register", {"Name": "pinned", "Address": old, "Port": PORT})
        # Without the rule of the same interface, a second private address would leave the agent no choice.
        agent.host.ip("link add name docker0 up type bridge", "address add 172.17.0.1/16 dev docker0")

        self.move("app")

        eventually("the doctor names the service", lambda: f"pinned is registered at {old}" in agent.muster("doctor"))
        assert self.observer.get("/v1/health/service/pinned?passing") == []
        agent.put("/v1/agent/service/register", {"Name": "pinned", "Port": PORT})
        eventually("the service is in use again", lambda: self.observer.get("/v1/health/service/pinned?passing"))
        eventually("the problem has ended", lambda: "former address" not in agent.muster("doctor"))

    def test_leader_moves(self) -> None:
        def servers() -> list[dict]:
            return self.observer.get("/v1/operator/raft/configuration")["Servers"]

        name = next(server["Node"] for server in servers() if server["Leader"])
        self.observer.put("/v1/kv/written", "before")

        new = self.move(name)

        wanted = (name, f"{new}:8300", True)
        eventually("it votes", lambda: wanted in [(it["Node"], it["Address"], it["Voter"]) for it in servers()])
        assert len(servers()) == 3
        assert self.agents[name].get("/v1/kv/written?stale&raw") == '"before"'
        assert self.agents[name].put("/v1/kv/written", "after")

    def test_agent_with_a_fixed_address_waits(self) -> None:
        agent = self.agents["fixed"]
        since, _ = self.readdress("fixed")

        reason = f"cannot move: its settings name {NETWORK}.12"
        eventually("the doctor says why", lambda: reason in agent.muster("doctor"))
        self.check_calls(since, UNANNOUNCED_MAX)
        assert agent.program.process.poll() is None

        self.switch.hosts[-1].ip("address flush dev eth0")
        agent.host.ip(f"address add {NETWORK}.12/24 dev eth0")
        for host in self.switch.hosts:
            host.ip("neighbour flush all")
        back = time.monotonic()
        eventually("it gets calls again", lambda: "fixed" in {one.host for one in self.caller.since(back)})

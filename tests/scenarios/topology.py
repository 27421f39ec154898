"""Derives from the faults of a history which agents could talk to each other at which time."""

from bisect import bisect_left
from collections import defaultdict
from collections.abc import Callable, Hashable
from math import inf

from history import DOWN, REFUSING, WAYLESS, Fault, History
from spans import Spans

# Stands for the part of the network that can elect a leader, wherever an agent's name is expected.
MAJORITY = "(majority)"


class Network:
    """The agents and their links while a fixed set of faults lasts."""

    def __init__(self, roles: dict[str, str], faults: list[Fault]) -> None:
        self.roles, self.faults = roles, faults
        self.running = set(roles) - self.having(*DOWN)
        self.servers = {agent for agent, role in roles.items() if role == "server"}
        # A connection needs packets in both directions.
        self.cuts = {frozenset((fault.agent, fault.peer)) for fault in faults if fault.kind in ("cut", "lossy")}
        # An agent that accepts no connections is no way to the servers for another one.
        local = (one for one in roles if roles[one] != "remote")
        stranded = [one for one in local if not self.neighbors(one) & self.servers - {one}]
        self.cuts |= {frozenset((one, other)) for one in stranded for other in self.having("gossip-blocked") - {one}}
        voters = self.servers & self.running - self.having("disk-full", "emptied")
        leaders = [one for one in sorted(voters) if 2 * len(self.neighbors(one) & voters) > len(self.servers)]
        # Without a way to a leader, agents find each other by gossip alone.
        self.hidden = set[str]()
        self.hidden = self.having("gossip-blocked") - (self.reachable_from(leaders[0]) if leaders else set())
        self.parts = {agent: self.reachable_from(agent) for agent in self.running}
        self.majority = self.parts[MAJORITY] = self.parts[leaders[0]] if leaders else set()

    def having(self, *kinds: str) -> set[str]:
        return {fault.agent for fault in self.faults if fault.kind in kinds}

    def part(self, agent: str) -> set[str]:
        """Returns the agents of this datacenter that an agent reaches, also through others. Empty if it is down."""
        return self.parts.get(agent, set())

    def connects(self, one: str, other: str) -> bool:
        return bool(self.part(one) & self.part(other))

    def neighbors(self, agent: str) -> set[str]:
        candidates = self.running & self.servers if self.roles[agent] == "remote" else self.running
        return {other for other in candidates if self.roles[other] != "remote" and {agent, other} not in self.cuts}

    def reachable_from(self, agent: str) -> set[str]:
        if agent in self.hidden:
            return {agent}
        found, queue = set[str](), [agent]
        while queue:
            new = self.neighbors(queue.pop()) - found - self.hidden
            found |= new
            queue += new
        return found


class Topology:
    def __init__(self, history: History) -> None:
        starting = defaultdict(list)
        for fault in history.faults:
            starting[fault.start].append(fault)
        times = sorted({-inf, inf, *starting, *(fault.end for fault in history.faults)})
        self.networks, active = [], list[Fault]()
        for start, end in zip(times, times[1:]):
            active = [fault for fault in (*active, *starting[start]) if fault.end > start]
            self.networks.append((start, end, Network(history.agents, active)))
        self.changes = times[1:-1]
        self.cache: dict[Hashable, Spans] = {}

    def when(self, key: Hashable, holds: Callable[[Network], object]) -> Spans:
        """Returns the times at which a condition holds. `key` identifies the condition."""
        if key not in self.cache:
            self.cache[key] = Spans((start, end) for start, end, network in self.networks if holds(network))
        return self.cache[key]

    def is_steady(self, start: float, end: float) -> bool:
        """Returns true if no fault begins or ends between these times."""
        return bisect_left(self.changes, start) == bisect_left(self.changes, end)

    def having(self, agent: str, *kinds: str) -> Spans:
        return self.when(("having", agent, kinds), lambda network: agent in network.having(*kinds))

    def down(self, agent: str) -> Spans:
        return self.having(agent, *DOWN)

    def running(self, agent: str) -> Spans:
        return self.when(("running", agent), lambda network: network.part(agent))

    def restarts(self, agent: str) -> Spans:
        return self.having(agent, *REFUSING, "off")

    def connected(self, one: str, other: str) -> Spans:
        return self.when(("connected", one, other), lambda network: network.connects(one, other))

    def connected_with_server(self, one: str, other: str) -> Spans:
        return self.when(
            ("connected with server", one, other),
            lambda network: network.part(one) & network.part(other) & network.servers,
        )

    def faultless(self) -> Spans:
        return self.when("faultless", lambda network: not network.faults)

    def with_all_agents(self) -> Spans:
        """Returns the times at which only clients have faults."""
        return self.when("with all agents", lambda network: all(fault.kind in WAYLESS for fault in network.faults))

    def repaired_for(self, length: float) -> Spans:
        """Returns the times at which the last repair is this long ago. A minority may have been lost for good."""
        return Spans(
            (start + length, end)
            for start, end, network in self.networks[1:]
            if network.majority and all(fault.kind in DOWN and fault.end == inf for fault in network.faults)
        )

    def cut_off(self, server: str) -> Spans:
        """Returns the times at which a server is outside the majority, or lacks its link to another one."""

        def holds(network: Network) -> bool:
            return server not in network.majority or any({server, other} in network.cuts for other in network.servers)

        return self.when(("cut off", server), holds)

    def has_better(self, agents: list[str], agent: str) -> Spans:
        """Returns the times at which `agent` is outside the majority, and one of `agents` inside."""
        return self.when(
            ("has better", agent, *agents),
            lambda network: agent not in network.majority and network.majority.intersection(agents),
        )

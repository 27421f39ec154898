"""Decides when the contract demands that an agent knows of a change, of a running program, or of a crash."""

from math import inf

from brake import Brake
from contract import NEWS_TIME, RECOVERY_TIME, RESTART_TIME
from counting import several_faults
from history import WRITES, Change, History
from programs import Program, collect
from spans import Spans
from topology import MAJORITY, Network, Topology


class Knowledge:
    def __init__(self, history: History, topology: Topology) -> None:
        self.history, self.topology = history, topology
        self.several_faults = several_faults(history)
        self.programs = collect(history)
        self.brake = Brake(self.programs.values(), topology.connected(MAJORITY, MAJORITY), topology.with_all_agents())
        # The times at which the contract promises no progress.
        self.unbounded = self.several_faults.without(topology.repaired_for(RECOVERY_TIME - NEWS_TIME))

    def known_at(self, change: Change, agent: str) -> float:
        """Returns the time from which the agent's answers must show a change that was acknowledged (rule 5)."""
        if change.done == inf:
            return inf
        origins = self.programs[change.client].owners if change.action == "start" else {change.agent: change.done}
        return min(self.arrival(change, origin, since, agent) for origin, since in origins.items())

    def arrival(self, change: Change, origin: str, since: float, agent: str) -> float:
        """Returns when news has had a way from one agent to another, directly or through the catalog."""
        topology = self.topology
        to_leader = topology.connected(origin, MAJORITY)
        # A write has no owner that could tell of it, once its agent has handed it over.
        needs_server = change.action in WRITES and to_leader.overlaps(change.time, since)
        direct = (topology.connected_with_server if needs_server else topology.connected)(origin, agent)

        # An agent that has had a leader for a while waits for its acknowledgement, and for a file it always does.
        is_steady = topology.faultless().covers(change.time - NEWS_TIME, since)
        is_committed = change.action == "publish" or (change.action in WRITES and is_steady)
        stored = since if is_committed else self.passed(to_leader, since)
        # Rule 1 lets a change that no leader has got be lost with its agent.
        if change.action in WRITES and stored == inf and topology.down(origin).overlaps(inf, inf):
            return inf
        return min(self.passed(direct, since), self.passed(topology.connected(MAJORITY, agent), stored))

    def passed(self, way: Spans, since: float) -> float:
        return way.without(self.unbounded).lasted(NEWS_TIME, since)

    def must_be_gone(self, program: Program, agent: str) -> Spans:
        """Returns the times at which an agent must not list a program that has ended (rules 3 and 6)."""
        topology = self.topology
        # A frozen agent later handles the heartbeats that have waited.
        life = program.start, program.end
        frozen = (it for it in program.client.agents if topology.having(it, "frozen").overlaps(*life))
        askable = topology.running(agent).without(self.several_faults)
        for owner in {*program.owners, *frozen}:
            askable = askable.common(topology.connected(owner, agent))

        wait = program.client.lease + RECOVERY_TIME
        silent = Spans([(program.end, inf)]).without(self.brake.may_keep(program))
        return silent.after(wait).common(Spans((*askable.after(wait), *topology.repaired_for(wait))))

    def may_be_missing(self, program: Program, agent: str) -> Spans:
        """Returns the times at which a limit of the contract lets an agent leave out a running program."""
        client = program.client
        # Only a leader probes ports.
        leaderless = self.topology.running(agent).without(self.topology.connected(agent, MAJORITY))
        silent = program.wayless.without(self.brake.must_keep(program).without(leaderless))
        away = self.out_of_reach(client.agents, agent).without(self.restarts(client.agents))
        # The program ends its current request, and sends the next heartbeat. That is then news.
        comeback = client.patience + client.interval + NEWS_TIME
        return Spans((start, end + comeback) for start, end in (*silent, *away))

    def out_of_reach(self, agents: list[str], agent: str) -> Spans:
        """Returns the times at which all agents of a program are down, or beyond a partition."""

        def holds(network: Network) -> bool:
            # An agent that is down will learn what the leader has concluded.
            near = network.part(agent) or network.majority or network.running
            return not near.intersection(agents) - network.having("ports-blocked")

        return self.topology.when(("out of reach", agent, *agents), holds)

    def restarts(self, agents: list[str]) -> Spans:
        """Returns the short restarts of a program's only agent that come without another fault."""
        halts = self.topology.having(agents[0], "stopped", "killed") if len(agents) == 1 else ()
        return Spans((start, end) for start, end in halts if end - start <= RESTART_TIME).without(self.several_faults)

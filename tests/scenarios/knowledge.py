"""Decides from when on an agent can know of a change. README.md gives the reason for each allowance."""

from bisect import bisect_right
from collections import defaultdict
from itertools import takewhile
from math import inf

from history import REFUSING, SILENT, Change, History, Signal
from spans import Span, Spans
from topology import MAJORITY, Network, Topology

# Seconds in which a change must reach callers: to notice an outage, to repeat a request, and to tell the peers.
SETTLE = 10
# Seconds in which an agent that has had a leader for a while writes a change to the catalog.
COMMIT = 3
# Seconds that a new leader adds to a lease, so that its client can find another agent.
LEADER_EXTRA = 10
# Seconds for which instances stay after the agent that had their heartbeats has died, for the same reason.
ORPHAN_TIME = 45
# Seconds for which a program that has used several agents must stay with one, until that cannot be chance.
STAY_TIME = 150
# Seconds after which a cut-off server first sends its clients away again, and the longest time between two attempts.
FIRST_ROUND, ROUND_MAX = 30, 240
# Seconds for which services stay in use after their agent's process has ended.
RESTART_GRACE = {"stopped": 10, "killed": 5}


class Knowledge:
    def __init__(self, history: History, topology: Topology) -> None:
        self.history, self.topology = history, topology
        self.heartbeats = defaultdict[str, list[Signal]](list)
        registrations = (
            Signal(change.client, change.agent, "heartbeat", change.time, change.done)
            for change in history.changes
            if change.action == "start" and change.done < inf
        )
        for signal in sorted((*history.signals, *registrations), key=lambda signal: signal.asked):
            if signal.kind == "heartbeat":
                self.heartbeats[signal.client].append(signal)
        self.crashes = {change.client: change.time for change in history.changes if change.action == "crash"}
        self.absences: dict[tuple[str, str], Spans] = {}
        # For each client agent and subject, the time up to which the agent has never had its data.
        self.blind_until = defaultdict[tuple[str, str], float](lambda: -inf)
        answered = set[tuple[str, str]]()
        for answer in sorted(history.answers, key=lambda answer: answer.asked):
            key = answer.agent, answer.subject
            if answer.error is None:
                answered.add(key)
            elif key not in answered and history.agents[answer.agent] == "client":
                self.blind_until[key] = answer.received

    def known_at(self, change: Change, agent: str, settle: float = SETTLE) -> float:
        """Returns the time from which the agent's answers must show the change."""
        client, times = self.history.clients[change.client], [inf]
        if change.done < inf and change.action != "crash":
            times.append(self.arrival(change.agent, agent, change.done, settle, self.needs_server(change)))
            if change.action == "start" and len(client.agents) > 1:
                # An agent outside the majority sends the program on, and the program registers again.
                moved = self.topology.has_better(client.agents, change.agent).lasted(
                    2 * client.interval + SETTLE, change.done
                )
                times.append(self.topology.connected(MAJORITY, agent).lasted(settle, moved))
        if change.action in ("stop", "crash"):
            times.append(self.silence_known_at(change, agent))
        return min(times)

    def needs_server(self, change: Change) -> bool:
        """Returns true if only servers can tell of the change: it has no owner, and its agent has handed it over."""
        stored = self.topology.connected(change.agent, MAJORITY).overlaps(change.time, change.done)
        return change.action == "publish" or (change.action in ("register", "remove") and stored)

    def arrival(self, origin: str, agent: str, since: float, settle: float, needs_server: bool = False) -> float:
        """Returns when news has had the time to get from one agent to another, directly or through the catalog."""
        topology = self.topology
        direct = (topology.connected_with_server if needs_server else topology.connected)(origin, agent)
        led = topology.connected(origin, MAJORITY)
        stored = since + COMMIT if led.covers(since - SETTLE, since + COMMIT) else led.lasted(SETTLE, since)
        return min(direct.lasted(settle, since), topology.connected(MAJORITY, agent).lasted(settle, stored))

    def silence_known_at(self, end: Change, agent: str) -> float:
        """Returns when the missing heartbeats of a program prove to an agent that it has ended."""
        client, beats = self.history.clients[end.client], self.heartbeats[end.client]
        wait = max(ORPHAN_TIME, client.lease + LEADER_EXTRA) + SETTLE
        count, expired = bisect_right(beats, end.time, key=lambda beat: beat.asked), end.time + client.lease
        # Others do not know that the program had ended before its agent was lost.
        lost = self.lost_at(beats[count - 1].agent, agent, end.time, expired) if count else -inf
        since = max(end.time, lost, self.blind_until[agent, end.subject])
        times = [self.undisturbed(end.client, agent).lasted(wait, since)]
        if client.moves == "never":
            owner = client.agents[0]
            failed = self.topology.when(
                ("failed", owner, agent),
                lambda network: network.connects(agent, MAJORITY) and owner not in network.majority,
            )
            times.append(failed.lasted(max(RESTART_GRACE.values()) + SETTLE, end.time))
        if count and (last := beats[count - 1]).error is None:
            remembers = not self.topology.down(last.agent).overlaps(last.asked, expired)
            if remembers and self.in_sight(end.client, last.agent).covers(end.time, expired):
                others = {beat.agent for beat in beats[:count] if beat.error is None} - {last.agent}
                if any(self.cannot_tell(other, last.agent, last.asked, expired + SETTLE) for other in others):
                    wait = ORPHAN_TIME + client.lease + LEADER_EXTRA
                    expired = self.in_sight(end.client, last.agent).lasted(wait, end.time)
                times.append(self.arrival(last.agent, agent, expired, SETTLE))
            elif remembers and self.came_back(last):
                times.append(self.stranded_end(last, beats[:count], agent, expired))
        return min(times)

    def lost_at(self, owner: str, agent: str, start: float, end: float) -> float:
        """Returns when in this time an owner has died, or was cut off from an agent, to which both look the same."""
        if down := self.topology.down(owner).first_overlap(start, end):
            return down[0]
        link = self.topology.connected(owner, agent).first_overlap(start, start)
        return link[1] if link and link[1] <= end else -inf

    def cannot_tell(self, earlier: str, agent: str, start: float, end: float) -> bool:
        """Returns true if an earlier agent of a program cannot say that it has had no heartbeats either.

        One that is only cut off matters after an election, which a fault may cause.
        """
        is_cut_off = not self.topology.connected(earlier, agent).covers(start, end)
        is_down = self.topology.down(earlier).overlaps(start, end)
        return is_down or is_cut_off and not self.topology.is_steady(start - COMMIT, end)

    def stranded_end(self, last: Signal, beats: list[Signal], agent: str, expired: float) -> float:
        """Returns when an agent knows of the end of a program whose last heartbeat went to a cut-off server."""
        elsewhere = [beat.asked for beat in beats if beat.agent != last.agent and beat.error is None]
        here = [beat.asked for beat in beats if beat.agent == last.agent and self.came_back(beat)]
        if not elsewhere:
            has_stayed = last.asked >= here[0] + ORPHAN_TIME
            return self.arrival(last.agent, agent, expired, SETTLE) if has_stayed else inf
        # The other servers count as owners until they are given up, which a new leader does only after a whole lease.
        cut = self.topology.in_minority(last.agent).first_overlap(last.asked, last.asked)
        if not cut or agent != last.agent or last.asked < elsewhere[-1] + STAY_TIME:
            return inf
        return max(expired, cut[0] + ORPHAN_TIME) + SETTLE

    def in_sight(self, name: str, agent: str) -> Spans:
        """Returns the times at which an agent can rule out that a program's heartbeats go to a part that it lacks."""
        agents = self.history.clients[name].agents

        def holds(network: Network) -> bool:
            part = network.part(agent)
            if not part or part & network.majority:
                return bool(part)
            # Only a leader can tell an agent whose gossip is blocked from a dead one.
            if network.having("gossip-blocked").intersection(agents) - {agent}:
                return False
            # A firewall can make all connections look refused to an agent that is alone.
            refusing = {one for one in network.refusing if any({one, near} not in network.cuts for near in part)}
            if set(agents) <= part | refusing and (len(part) > 1 or agent in agents):
                return True
            # A second agent confirms the failure of a program's only agent, except for a server that is cut off.
            return len(agents) == 1 and len(part) > 1 and agent not in network.servers

        return self.topology.when(("in sight", agent, *agents), holds)

    def undisturbed(self, name: str, agent: str) -> Spans:
        """Returns the times at which a program is in sight, and has somewhere to send its heartbeats.

        Each return of one of its agents begins a new interval, because the program gets time to find that agent.
        So does each possible election, because a new leader gives each lease its full time.
        """
        agents = self.history.clients[name].agents
        usable = self.topology.when(
            ("usable", *agents), lambda network: len(agents) == 1 or network.running.intersection(agents)
        )
        returns = [end for one in agents for _, end in self.topology.down(one) if end < inf]
        led = self.topology.connected(agent, MAJORITY)
        servers = [one for one, role in self.history.agents.items() if role == "server"]
        losses = [start for one in servers for start, _ in self.topology.down(one)]
        losses += [fault.start for fault in self.history.faults if fault.agent in servers and fault.peer in servers]
        losses = [start for start in losses if led.covers(start, start + 0.001)]
        breaks = Spans((time, time + 0.001) for time in (*returns, *losses, *(start for start, _ in led)))
        return self.in_sight(name, agent).common(usable).without(breaks)

    def came_back(self, beat: Signal) -> bool:
        """Returns true if an agent without a leader has accepted this heartbeat after the time for sending clients on."""
        return beat.error is None and self.topology.in_minority(beat.agent).covers(beat.asked - SETTLE, beat.asked)

    def stays_away(self, name: str, agent: str, time: float) -> bool:
        """Returns true if a server has long had no leader, and no heartbeat of a program."""
        since = time - ORPHAN_TIME + SETTLE
        if self.history.agents[agent] != "server" or not self.topology.in_minority(agent).covers(since, time - SETTLE):
            return False
        beats = self.heartbeats[name]
        recent = beats[bisect_right(beats, since, key=lambda beat: beat.asked) :]
        return not any(beat.agent == agent for beat in takewhile(lambda beat: beat.asked < time - SETTLE, recent))

    def looks_dead(self, name: str, agent: str) -> Spans:
        """Returns the times at which an agent cannot tell a running program from a dead one."""
        if (name, agent) not in self.absences:
            client, spans = self.history.clients[name], []
            for start, end in self.out_of_reach(client.agents, agent):
                faults = self.topology.faults_of[client.agents[0]]
                grace = min((RESTART_GRACE.get(fault.kind, 0) for fault in faults if fault.start == start), default=0)
                # A further fault may have less grace than is left of the first one.
                halts = (it for it in faults if it.start > start and it.kind in (*REFUSING, *SILENT))
                later = (it.start + RESTART_GRACE.get(it.kind, 0) for it in halts)
                grace = min(grace, min(later, default=inf) - start)
                # An agent that is also cut off, or whose gossip is blocked, looks like a machine that was shut down.
                blocked = self.topology.having(client.agents[0], "gossip-blocked")
                # A partition after the end of the restart has no grace either.
                apart = self.topology.running(client.agents[0]).without(self.topology.connected(client.agents[0], agent))
                apart = apart.common(self.topology.running(agent))
                unheard = Spans((*self.topology.cut_off(client.agents[0]), *blocked, *apart))
                if cut := unheard.first_overlap(start, start + grace):
                    grace = max(0, cut[0] - start)
                if start + grace < end:
                    spans.append((start + grace, end + client.interval + SETTLE))
            self.absences[name, agent] = Spans((*spans, *self.left_again(name, agent), *self.left_behind(name, agent)))
        return self.absences[name, agent]

    def out_of_reach(self, agents: list[str], agent: str) -> Spans:
        def holds(network: Network) -> bool:
            running = network.running.intersection(agents) - network.having("ports-blocked") - network.hidden
            usable, part = running & network.majority or running, network.part(agent)
            # An agent whose gossip is blocked still opens connections, and so this one is not alone.
            blocked = network.having("gossip-blocked") & network.running - {agent, *agents}
            if len(part) > 1 or not usable or any({one, agent} not in network.direct_cuts for one in blocked):
                return not (usable and usable <= part)
            # An agent that is alone must suspect itself. It can only repeat what a leader has concluded.
            return bool(network.majority) and not usable & network.majority and not usable <= part

        def is_apart(network: Network) -> bool:
            return not network.part(agent).intersection(agents)

        # What an agent has rightly concluded holds until it can learn otherwise.
        concluded = self.topology.when(("out of reach", agent, *agents), holds)
        apart = self.topology.when(("apart", agent, *agents), is_apart)
        lasting = (apart.first_overlap(end + 0.001, end + COMMIT) for _, end in concluded)
        return Spans((start, later[1] if later else end) for (start, end), later in zip(concluded, lasting))

    def left_again(self, name: str, agent: str) -> Spans:
        """Returns when a program that came back to an agent without a leader has since used others for a whole lease."""
        client, spans, last = self.history.clients[name], [], None
        for beat in (*self.heartbeats[name], Signal(name, agent, "heartbeat", inf, inf)):
            # After a refusal, the agent must expect the heartbeats to go elsewhere.
            if beat.agent == agent:
                if last is not None and (cut := self.topology.in_minority(agent).first_overlap(last, last)):
                    if last + client.lease < cut[1] and last + client.lease < beat.asked:
                        spans.append((last + client.lease, min(beat.asked, cut[1]) + SETTLE))
                last = None
                if self.came_back(beat) and not self.in_sight(name, agent).covers(beat.asked, beat.asked):
                    last = beat.asked
        return Spans(spans if len(client.agents) > 1 else ())

    def left_behind(self, name: str, agent: str) -> list[Span]:
        """Returns when a program stays with a cut-off server, to which it came back before there was a better one."""
        client, topology, spans = self.history.clients[name], self.topology, list[Span]()
        for beat in self.heartbeats[name] if client.moves == "on-error" else ():
            had_better = topology.has_better(client.agents, beat.agent).overlaps(beat.asked - SETTLE, beat.asked)
            if self.came_back(beat) and not had_better and not (spans and beat.asked < spans[-1][1]):
                cut = Spans(filter(None, [topology.in_minority(beat.agent).first_overlap(beat.asked, beat.asked)]))
                better = cut.common(topology.has_better(client.agents, beat.agent))
                apart = better.without(topology.connected(beat.agent, agent))
                for start, end in apart:
                    round_time = min(start - min(cut)[0] + FIRST_ROUND, ROUND_MAX)
                    spans.append((start, min(end, start + round_time + 2 * SETTLE) + client.interval + SETTLE))
        return spans

    def late_heartbeats(self, name: str) -> Spans:
        """Returns the times at which a request that had waited in a frozen agent makes a program look alive."""
        lease = self.history.clients[name].lease
        beats = self.heartbeats[name]
        thaws = {self.thaw(beat.agent, beat.asked, beat.received) for beat in beats}
        if beats:
            # The program may have ended during its next request, which no history has.
            has_failed, client = beats[-1].error is not None, self.history.clients[name]
            last = beats[-1].received + (0 if has_failed else client.interval)
            if has_failed or self.crashes.get(name, -inf) >= last:
                thaws |= {self.thaw(agent, last, last) for agent in client.agents}
        # The leader may be new, and give the lease its full time.
        return Spans((time, time + lease + LEADER_EXTRA + SETTLE) for time in thaws if time is not None)

    def check_end(self, name: str) -> float:
        """Returns when the check of a program fails at its only agent. A restart gives a passing check its full TTL."""
        client, beats = self.history.clients[name], self.heartbeats[name]
        end = max((beat.received for beat in beats if beat.error is None), default=-inf) + client.lease
        for start, back in self.topology.restarts(client.agents[0]):
            if start < end < inf and back < inf:
                end = max(end, back + client.lease)
        return end

    def thaw(self, agent: str, start: float, end: float) -> float | None:
        """Returns when an agent goes on that was frozen during a request. It cannot see how old the request is."""
        frozen = self.topology.having(agent, "frozen").first_overlap(start, end)
        return frozen and frozen[1]

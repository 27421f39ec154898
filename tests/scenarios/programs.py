"""Collects from a history what has happened to each program that runs an instance."""

from dataclasses import dataclass, field
from math import inf

from history import ENDINGS, WAYLESS, Client, History
from spans import Spans


@dataclass(eq=False)
class Program:
    client: Client
    subject: str
    address: str
    start: float
    # The times at which it reaches no agent, and those at which its port does not respond either.
    wayless: Spans
    unreachable: Spans
    registered: float
    end: float = inf
    has_deregistered: bool = False
    # The agents that have accepted its heartbeats, each with the time of the first one.
    owners: dict[str, float] = field(default_factory=dict)

    @property
    def has_check(self) -> bool:
        """True for a service of Consul's API, which has a check at its agent instead of a lease."""
        return self.client.moves == "never"

    def runs(self, time: float) -> bool:
        return self.registered <= time < self.end


def wayless(history: History, name: str, kinds: tuple[str, ...] = WAYLESS) -> Spans:
    """Returns the times at which a client has no way to its agents."""
    is_balanced = history.clients[name].moves == "balanced"
    own = (it for it in history.faults if it.client == name or (is_balanced and it.kind == "balancer-down"))
    return Spans((fault.start, fault.end) for fault in own if fault.kind in kinds)


def collect(history: History) -> dict[str, Program]:
    programs: dict[str, Program] = {}
    for change in sorted(history.changes, key=lambda change: change.time):
        name = change.client
        if change.action == "start":
            ways = wayless(history, name), wayless(history, name, ("isolated",))
            for earlier in programs.values():
                if earlier.address == change.value:
                    earlier.unreachable = earlier.unreachable.without(Spans([(change.time, inf)]))
            client = history.clients[name]
            programs[name] = Program(client, change.subject, change.value, change.time, *ways, change.done)
            if change.done < inf:
                programs[name].owners[change.agent] = change.done
        elif change.action in ENDINGS:
            program = programs[name]
            program.end = change.time
            program.has_deregistered = change.done < inf
            if change.action == "vanish":
                program.unreachable = Spans((*program.unreachable, (change.time, inf)))

    for signal in sorted(history.signals, key=lambda signal: signal.received):
        if signal.kind == "heartbeat" and signal.error is None:
            programs[signal.client].owners.setdefault(signal.agent, signal.received)
    return programs

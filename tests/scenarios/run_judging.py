"""Checks each answer of a run against the rules in README.md. Does no I/O."""

from collections import defaultdict
from collections.abc import Iterator
from dataclasses import dataclass

from drawing import FAULTS, Scenario
from run_history import LEASE, TOKEN_TTL, Answer, History

# Seconds in which a change must reach callers: to notice an outage, to repeat a request, and to tell the peers.
SETTLE = 10
DNS_LIMIT = 2
# Seconds that a new leader adds to the lease of an instance.
LEADER_EXTRA = 10
# The services that belong to the node of the providers' agent.
AGENT_SERVICES = ("ttl", "page")


@dataclass(frozen=True)
class Violation:
    rule: str
    subject: str
    caller: str
    time: float
    detail: str


def judge(scenario: Scenario, history: History) -> list[Violation]:
    found = [Violation("exited", name, "agent", time, "see its log") for name, time in history.exits.items()]
    judges: dict[tuple[str, str], CallerJudge] = defaultdict(lambda: CallerJudge(scenario, history))
    for answer in sorted(history.answers, key=lambda answer: answer.asked):
        for rule, detail in judges[answer.caller, answer.subject].check(answer):
            found.append(Violation(rule, answer.subject, answer.caller, answer.asked, detail))
    return found


def summarize(violations: list[Violation]) -> Iterator[str]:
    """Yields a line for each rule and subject."""
    groups = defaultdict(list)
    for violation in violations:
        groups[violation.rule, violation.subject].append(violation)
    for (rule, subject), group in groups.items():
        callers = ",".join(sorted({violation.caller for violation in group}))
        times = f"{len(group)}x, {group[0].time:.0f}-{group[-1].time:.0f} s"
        yield f"{rule} {subject} ({callers}; {times}): {group[0].detail}"


class CallerJudge:
    """Checks the answers that one caller got about one subject, in their order."""

    def __init__(self, scenario: Scenario, history: History) -> None:
        self.scenario, self.history = scenario, history
        self.removed: set[str] = set()
        self.index, self.index_time = 0, 0.0

    def check(self, answer: Answer) -> Iterator[tuple[str, str]]:
        if answer.caller == "revoked":
            ends = [period.end for period in self.history.periods if period.kind == "revocation"]
            if answer.values and any(answer.asked > end + TOKEN_TTL + 2 for end in ends):
                yield "revoked", "a deleted token still reads"
        elif answer.error is not None:
            if not self.may_fail(answer):
                yield "error", answer.error
        else:
            took = answer.received - answer.asked
            if answer.caller.endswith("dns") and took > DNS_LIMIT and not self.may_fail(answer):
                yield "slow", f"{took:.1f} s"
            yield from self.check_values(answer)
            yield from self.check_index(answer)

    def check_values(self, answer: Answer) -> Iterator[tuple[str, str]]:
        instances = [i for i in self.history.instances if i.subject == answer.subject and i.started <= answer.received]
        running = [instance for instance in instances if instance.stopped > answer.received]
        known_until = self.known_until(answer)
        for value in sorted(answer.values - {instance.value for instance in instances}):
            yield "unknown", value
        if not self.node_is_away(answer):
            if running and not answer.values:
                yield "empty", f"{running[0].value} runs"
            else:
                yield from (
                    ("missing", i.value) for i in running if i.started < known_until and i.value not in answer.values
                )
        for instance in instances:
            if instance.value not in answer.values:
                if instance.stopped < answer.asked and not self.node_is_away(answer):
                    self.removed.add(instance.value)
            elif instance.value in self.removed:
                yield "returned", instance.value
            elif instance.stopped + (LEASE if instance.crashed else 0) < known_until:
                if not (instance.crashed and self.may_have_moved(answer)):
                    yield "dead", instance.value

    def check_index(self, answer: Answer) -> Iterator[tuple[str, str]]:
        # Empty servers have lower indexes until the restore. The order is promised for one run of an agent.
        if answer.index is None or self.during(answer, "servers-emptied"):
            return
        restarts = [period for period in self.history.periods if period.kind == "caller-restart"]
        restarted = any(self.index_time <= period.end and period.start <= answer.received for period in restarts)
        if answer.index < self.index and not restarted:
            yield "index", f"{answer.index} after {self.index}"
        self.index, self.index_time = answer.index, answer.asked

    def during(self, answer: Answer, *kinds: str, after: float = SETTLE) -> list[float]:
        """Returns the starts of those events that overlap the request, or ended shortly before it."""
        periods = (period for period in self.history.periods if period.kind in kinds)
        return [
            period.start for period in periods if period.start <= answer.received and answer.asked <= period.end + after
        ]

    def may_fail(self, answer: Answer) -> bool:
        if self.scenario.has("clients"):
            return bool(self.during(answer, "caller-restart", after=1))
        # A server stores no answers: it needs the other datacenter, and after its start a leader or 30 s.
        if answer.subject == "remote" and self.during(answer, "dc2-killed"):
            return True
        return bool(
            self.during(answer, "caller-restart", after=30 + SETTLE if self.during(answer, *FAULTS) else SETTLE)
        )

    def node_is_away(self, answer: Answer) -> bool:
        """Returns true if the service's node has left, or looks like a failed machine to the callers' agent."""
        if answer.subject not in AGENT_SERVICES:
            return False
        if self.scenario.has("clients"):
            return self.scenario.has("leaving") and bool(self.during(answer, "provider-restart"))
        return bool(self.during(answer, "servers-killed", "servers-frozen", "provider-cut"))

    def may_have_moved(self, answer: Answer) -> bool:
        """Returns true while a server must assume that missing heartbeats go to other servers, which have a leader."""
        if self.scenario.has("clients") or answer.subject in AGENT_SERVICES:
            return False
        kinds = ["servers-cut", "servers-frozen"]
        # A server that is cut off cannot see that the others have no leader either.
        if any(map(self.scenario.has, ("servers-killed", "disks-full", "provider-cut"))):
            kinds.append("caller-cut")
        return bool(self.during(answer, *kinds, after=LEASE + LEADER_EXTRA + SETTLE))

    def known_until(self, answer: Answer) -> float:
        """Returns the time before which all changes must show. It stands still while no path leads to the caller."""
        barriers = []
        if not self.scenario.has("clients"):
            barriers = ["servers-cut", "caller-cut"]
            if answer.subject in AGENT_SERVICES:
                barriers += ["servers-killed", "servers-frozen", "provider-cut"]
        return min([answer.asked, *self.during(answer, *barriers)]) - SETTLE

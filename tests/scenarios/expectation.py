"""Turns the changes of one subject into what an agent may and must list at each time."""

from bisect import bisect_left, bisect_right
from collections import defaultdict
from collections.abc import Callable, Iterator
from itertools import accumulate
from math import inf

from history import Answer, Change
from knowledge import COMMIT, SETTLE, Knowledge
from spans import Span, Spans

ADDING = ("start", "register", "publish")
# Seconds by which an instance must precede the end of another one to count as its successor.
HANDOVER = 2

# A time in which a value must be listed, and the change that has added it.
Duty = tuple[float, float, Change]


class Duties:
    """Finds the duties that span a request. Requests must come in the order in which they were sent."""

    def __init__(self, duties: list[Duty]) -> None:
        self.waiting, self.active = sorted(duties, key=lambda duty: -duty[0]), list[Duty]()

    def during(self, answer: Answer) -> list[Change]:
        while self.waiting and self.waiting[-1][0] < answer.asked:
            self.active.append(self.waiting.pop())
        self.active = [duty for duty in self.active if duty[1] > answer.asked]
        return [change for _, end, change in self.active if end > answer.received]


class Expectation:
    def __init__(self, knowledge: Knowledge, changes: list[Change], known_at: Callable[[Change, float], float]) -> None:
        self.knowledge, self.known_at = knowledge, known_at
        allowed, required, soon = defaultdict[str, list[Span]](list), list[Duty](), list[Duty]()
        # The versions of a file replace each other, while each instance has its own series of changes.
        series, self.additions = defaultdict[str, list[Change]](list), defaultdict[str, list[float]](list)
        for change in sorted(changes, key=lambda change: change.time):
            series["" if change.action == "publish" else change.value].append(change)
            if change.action in ADDING:
                self.additions[change.value].append(change.time)
        for related in series.values():
            terms = list(self.terms(related, SETTLE))
            for state, end in terms:
                if state and state.action in ADDING:
                    allowed[state.value].append((state.time, end))
            required += self.duties(related, terms)
            soon += self.duties(related, list(self.terms(related, HANDOVER)))
        # To the agents, a program that could not deregister has crashed.
        self.crashed = {it.value: it.client for it in changes if it.action in ("crash", "stop") and it.done == inf}
        self.programs = {change.value: change.client for change in changes if change.action == "start"}
        self.late: dict[str, Spans] = {}
        for change in changes:
            if change.action == "start":
                late = knowledge.late_heartbeats(change.client)
                self.late[change.value] = Spans((*self.late.get(change.value, ()), *late))
        self.allowed = {value: Spans(spans) for value, spans in allowed.items()}
        self.required, self.successors = Duties(required), Duties(soon)
        self.served = Spans((start, end) for start, end, _ in soon)
        self.wanted = {value: Spans(self.lifetimes(value, series.get("") or series[value])) for value in self.additions}

    def terms(self, related: list[Change], settle: float) -> Iterator[tuple[Change | None, float]]:
        """Yields each change with the time at which a later one must have replaced it. None is the empty beginning."""
        times = [change.time for change in related]
        known = [self.known_at(change, settle) for change in related]
        replaced = [*accumulate(reversed(known), min, initial=inf)][::-1]
        yield None, replaced[0]
        for at, change in enumerate(related):
            yield change, replaced[max(at + 1, bisect_left(times, self.latest_effect(change)))]

    def latest_effect(self, change: Change) -> float:
        """Returns the time up to which a change may win over those that began later."""
        if change.action in ("start", "stop", "crash"):
            return change.time
        time = change.done
        if time == inf:
            time = change.time + self.knowledge.history.clients[change.client].patience
            time = (self.knowledge.thaw(change.agent, change.time, time) or time) + SETTLE
        return time + self.knowledge.history.clock_skew

    @staticmethod
    def duties(related: list[Change], terms: list[tuple[Change | None, float]]) -> Iterator[Duty]:
        """Yields the times at which no term allows the absence of the value."""
        gaps = list(
            Spans(
                (change.time if change else -inf, end)
                for change, end in terms
                if not change or change.action not in ADDING
            )
        )
        additions = [change for change in related if change.action in ADDING]
        for (_, start), (end, _) in zip(gaps, [*gaps[1:], (inf, inf)]):
            if start < end and (count := bisect_right(additions, start, key=lambda change: change.time)):
                yield start, end, additions[count - 1]

    def lifetimes(self, value: str, related: list[Change]) -> Iterator[Span]:
        """Yields the times from each addition of a value until the next change."""
        for time in self.additions[value]:
            following = bisect_right(related, time, key=lambda change: change.time)
            yield time, related[following].time if following < len(related) else inf

    def has_begun(self, value: str, answer: Answer) -> bool:
        return value in self.additions and self.additions[value][0] <= answer.received

    def is_late(self, value: str, answer: Answer) -> bool:
        return value in self.late and self.late[value].overlaps(answer.asked, answer.received)

    def is_unnoticed(self, value: str, answer: Answer) -> bool:
        """Returns true if the only agent of a crashed instance is in reach, and its check still passes."""
        program = self.crashed.get(value)
        if program is None or (client := self.knowledge.history.clients[program]).moves != "never":
            return False
        in_reach = self.knowledge.topology.connected(client.agents[0], answer.agent)
        return answer.asked < self.knowledge.check_end(program) + COMMIT and in_reach.overlaps(answer.asked, answer.received)

    def is_out_of_sight(self, value: str, answer: Answer) -> bool:
        """Returns true if the heartbeats of an instance could go to agents that this one cannot reach."""
        program = self.programs.get(value)
        if program is None:
            return False
        return not self.knowledge.in_sight(program, answer.agent).covers(answer.asked - SETTLE, answer.received)

    def is_hidden(self, value: str, answer: Answer) -> bool:
        """Returns true if a crashed instance is left out only because its one agent is out of reach."""
        program = self.crashed.get(value)
        if program is None or len(self.knowledge.history.clients[program].agents) > 1:
            return False
        return self.knowledge.looks_dead(program, answer.agent).overlaps(answer.asked, answer.received)

    def lacking(self, duties: Duties, answer: Answer) -> list[Change]:
        """Returns the additions that an answer lacks without a reason."""
        return [
            change
            for change in duties.during(answer)
            if not (answer.values if change.action == "publish" else change.value in answer.values)
            if change.action != "start"
            or not self.knowledge.looks_dead(change.client, answer.agent).overlaps(answer.asked, answer.received)
        ]

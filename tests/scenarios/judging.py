"""Checks a history against the rules in README.md.

As a program, reads one history in JSON from each line of standard input, and prints one line of JSON for each.
"""

import json
import sys
from collections import defaultdict
from collections.abc import Iterator
from dataclasses import asdict, dataclass
from math import inf

from expectation import Expectation
from history import Answer, Change, History, Signal, from_json
from knowledge import SETTLE, Knowledge
from topology import MAJORITY, Topology

# Seconds after its start in which an agent must answer. A server first asks the other servers.
START_TIME = {"client": 1, "server": 5, "remote": 5}
# Seconds for which an agent may turn away a client that has no better one. Clients first wait for the silent servers.
REFUSAL_TIME = {"heartbeat": SETTLE, "readiness": 2 * SETTLE}
# Seconds in which an agent finds that servers are silent, and not only slow.
NOTICE_TIME = 5
# Seconds for which a source must outlast a question in order to answer it.
ROUND_TRIP = 0.01
# Seconds after which an agent forgets a question that nobody has asked again.
IDLE_TIME = 300

Finding = tuple[str, str]


@dataclass
class Violation:
    """The requests of one client about one subject that break one rule. `agent` and `detail` describe the first."""

    rule: str
    subject: str
    client: str
    agent: str
    detail: str
    first: float
    last: float
    count: int = 0


def judge(history: History) -> list[Violation]:
    found: dict[tuple[str, str, str], Violation] = {}

    def note(rule: str, subject: str, client: str, agent: str, detail: str, time: float) -> None:
        violation = found.setdefault(
            (rule, subject, client), Violation(rule, subject, client, agent, detail, time, time)
        )
        violation.last, violation.count = time, violation.count + 1

    for fault in history.faults:
        if fault.kind == "exited":
            note("exited", fault.agent, "", fault.agent, "see its log", fault.start)
    checker = Checker(history)
    for answer in sorted(history.answers, key=lambda answer: answer.asked):
        for rule, detail in checker.check_answer(answer):
            note(rule, answer.subject, answer.client, answer.agent, detail, answer.asked)
    for signal in sorted(history.signals, key=lambda signal: signal.asked):
        for rule, detail in checker.check_signal(signal):
            note(rule, signal.kind, signal.client, signal.agent, detail, signal.asked)
    for change in history.changes:
        if checker.should_have_succeeded(change):
            note(
                "unwritten", change.subject, change.client, change.agent, f"{change.action} {change.value}", change.time
            )
    return list(found.values())


class Conversation:
    """What one agent has told one client about one subject so far."""

    def __init__(self) -> None:
        self.answered, self.began = False, inf
        self.values: set[str] = set()
        # The values that were listed and then left out, with the time of that request.
        self.gone: dict[str, float] = {}
        self.index, self.index_time = 0, -inf


class Checker:
    """Checks requests in the order in which they were sent."""

    def __init__(self, history: History) -> None:
        self.history, self.topology = history, Topology(history)
        self.knowledge = Knowledge(history, self.topology)
        self.changes = defaultdict[str, list[Change]](list)
        for change in history.changes:
            self.changes[change.subject].append(change)
        self.expectations: dict[tuple[str, str], Expectation] = {}
        self.conversations = defaultdict[tuple[str, str, str], Conversation](Conversation)
        # For each client and topic, the agents that have refused it since it was last served, and when they began.
        self.refusals = defaultdict[tuple[str, str], dict[str, float]](dict)
        self.sent_away: dict[tuple[str, str], float] = {}

    def check_answer(self, answer: Answer) -> Iterator[Finding]:
        client = self.history.clients[answer.client]
        conversation = self.conversations[answer.client, answer.agent, answer.subject]
        conversation.began = min(conversation.began, answer.asked)
        if client.denied_after < inf:
            if answer.values and answer.asked > client.denied_after:
                yield "revoked", "a deleted token still reads"
        elif answer.error is not None:
            lacks_data = self.has_no_source(answer, conversation) or self.is_first_in_silence(answer, conversation)
            if not (self.is_down(answer) or self.sends_away(answer) or lacks_data):
                yield "error", answer.error
        else:
            self.refusals.pop((answer.client, answer.subject), None)
            patience = client.patience + NOTICE_TIME * self.is_first_in_silence(answer, conversation)
            if (took := answer.received - answer.asked) > patience and not self.is_down(answer):
                yield "slow", f"{took:.1f} s"
            yield from self.check_values(answer, conversation)
            yield from self.check_index(answer, conversation)
            conversation.answered = True

    def check_signal(self, signal: Signal) -> Iterator[Finding]:
        # A load balancer asks each agent for its readiness, while one accepted heartbeat is enough for a program.
        refusals = self.refusals[signal.client, signal.agent if signal.kind == "readiness" else signal.kind]
        if signal.error is None:
            refusals.clear()
        elif self.is_down(signal) or self.has_better(signal):
            refusals.pop(signal.agent, None)
        elif signal.asked - refusals.setdefault(signal.agent, signal.asked) > REFUSAL_TIME[signal.kind]:
            yield "refused", signal.error

    def should_have_succeeded(self, write: Change) -> bool:
        """Returns true for a write that has failed although its agent has long had a way to a leader."""
        if write.action in ("start", "stop", "crash") or write.done < inf or not write.agent:
            return False
        start, end = write.time - SETTLE, write.time + self.history.clients[write.client].patience
        return self.topology.is_steady(start, end) and self.topology.connected(write.agent, MAJORITY).covers(start, end)

    def is_down(self, request: Answer | Signal) -> bool:
        since = request.asked - START_TIME[self.history.agents[request.agent]]
        return self.topology.down(request.agent).overlaps(since, request.received)

    def has_better(self, request: Answer | Signal) -> bool:
        agents = self.history.clients[request.client].agents
        return self.topology.has_better(agents, request.agent).overlaps(request.asked - SETTLE, request.received)

    def sends_away(self, answer: Answer) -> bool:
        """Returns true if an error is the way of a server without a majority to make a client try the other ones."""
        if self.history.clients[answer.client].moves == "never" or self.history.agents[answer.agent] != "server":
            return False
        refusals = self.refusals[answer.client, answer.subject]
        repeated = answer.agent in refusals
        refusals[answer.agent] = self.sent_away[answer.client, answer.agent] = answer.asked
        start, end = answer.asked - SETTLE, answer.received
        # A server that has just lost the other servers needs some seconds to find a way through client agents.
        is_searching = self.topology.without_servers(answer.agent).overlaps(start, end)
        is_searching = is_searching and not self.topology.is_steady(start, end)
        in_minority = is_searching or self.topology.in_minority(answer.agent).overlaps(start, end)
        return in_minority and (not repeated or self.has_better(answer))

    def has_no_source(self, answer: Answer, conversation: Conversation) -> bool:
        """Returns true for a first question about data that only agents out of this one's reach have."""
        changes = self.changes[answer.subject]
        if conversation.answered or not changes:
            return False
        is_client = self.history.agents[answer.agent] == "client"
        has_owners = changes[0].action == "start" and not self.history.clients[answer.client].runs_query
        if has_owners and (not is_client or self.has_owner_in_reach(answer)):
            return False
        holder = changes[0].agent if self.history.agents.get(changes[0].agent) == "remote" else answer.agent
        reached = self.topology.connected_with_server(holder, answer.agent)
        return not reached.covers(answer.asked - SETTLE, answer.received)

    def is_first_in_silence(self, answer: Answer, conversation: Conversation) -> bool:
        """Returns true for a first question at an agent whose last server has just gone silent."""
        had_server = self.topology.connected_with_server(answer.agent, answer.agent)
        is_silent = self.topology.has_only_silent_servers(answer.agent).overlaps(answer.asked, answer.received)
        return not conversation.answered and is_silent and had_server.overlaps(answer.asked - NOTICE_TIME, answer.asked)

    def has_owner_in_reach(self, answer: Answer) -> bool:
        start, end, running = answer.asked - SETTLE, answer.received, dict[str, str]()
        for change in sorted(self.changes[answer.subject], key=lambda change: change.time):
            if change.action == "start" and change.done < start:
                running[change.client] = change.agent
            elif change.action != "start" and change.time < end:
                running.pop(change.client, None)
        return any(self.topology.connected(owner, answer.agent).covers(start, end) for owner in running.values())

    def expectation(self, subject: str, agent: str) -> Expectation:
        if (subject, agent) not in self.expectations:
            self.expectations[subject, agent] = Expectation(
                self.knowledge,
                self.changes[subject],
                lambda change, settle: self.knowledge.known_at(change, agent, settle),
            )
        return self.expectations[subject, agent]

    def should_have_moved(self, answer: Answer) -> bool:
        """Returns true if a client stays with an agent outside the majority only because it was never sent on."""
        client = self.history.clients[answer.client]
        began = self.conversations[answer.client, answer.agent, answer.subject].began
        if client.moves != "on-error" or answer.asked < began + SETTLE:
            return False
        if not self.topology.has_better(client.agents, answer.agent).covers(answer.asked - SETTLE, answer.received):
            return False
        cut = self.topology.in_minority(answer.agent).first_overlap(answer.asked, answer.asked)
        return cut is not None and self.sent_away.get((answer.client, answer.agent), -inf) < cut[0]

    def check_values(self, answer: Answer, conversation: Conversation) -> Iterator[Finding]:
        expected = self.expectation(answer.subject, MAJORITY if self.should_have_moved(answer) else answer.agent)
        missing = expected.lacking(expected.required, answer)
        # An answer with all services is better without one of them than an error is.
        is_partial = self.history.clients[answer.client].reads_all and any(
            self.was_never_in_reach(change, answer, conversation) for change in missing
        )
        if answer.values or is_partial:
            if missing and self.has_no_source(answer, conversation):
                missing = []
            for change in missing:
                has_stayed_away = change.action == "start" and self.has_stayed_away(change, answer)
                if not (has_stayed_away or self.was_never_in_reach(change, answer, conversation)):
                    yield "missing", change.value
        elif missing or expected.served.covers(answer.asked - SETTLE, answer.received):
            for change in (missing or expected.lacking(expected.successors, answer))[:1]:
                yield "empty", f"{change.value} exists"
        returned = {value for value in answer.values if self.has_returned(value, answer, conversation, expected)}
        for value in answer.values:
            if not expected.has_begun(value, answer):
                yield "unknown", value
            elif expected.is_late(value, answer) or expected.is_unnoticed(value, answer):
                conversation.gone.pop(value, None)
            elif value in returned:
                yield "returned", value
            elif not expected.allowed[value].overlaps(answer.asked, answer.received):
                yield "dead", value
            else:
                conversation.gone.pop(value, None)
        values = set(answer.values)
        for value in conversation.values - values:
            if not expected.is_hidden(value, answer):
                conversation.gone[value] = answer.asked
        conversation.values = values

    def has_returned(self, value: str, answer: Answer, conversation: Conversation, expected: Expectation) -> bool:
        if value not in conversation.gone or expected.wanted[value].overlaps(conversation.gone[value], answer.received):
            return False
        # A server that is cut off has only presumed the end, and now knows of no better instance.
        is_server = self.history.agents[answer.agent] == "server"
        is_last_resort = is_server and all(
            other in conversation.gone or other not in conversation.values and expected.is_hidden(other, answer)
            for other in answer.values
        )
        return not (is_last_resort and expected.is_out_of_sight(value, answer))

    def was_never_in_reach(self, change: Change, answer: Answer, conversation: Conversation) -> bool:
        """Returns true if a client agent has reached neither a server nor the owner since the first question."""
        sources = [self.topology.connected_with_server(answer.agent, answer.agent)]
        if not self.knowledge.needs_server(change):
            sources.append(self.topology.connected(change.agent, answer.agent))
        answered = (source.lasted(SETTLE + ROUND_TRIP, conversation.began - SETTLE) for source in sources)
        return all(time > answer.asked + 2 * ROUND_TRIP for time in answered)

    def has_stayed_away(self, start: Change, answer: Answer) -> bool:
        """Returns true if a program could have come to a server without a leader, as a listed one has."""
        client = self.history.clients[start.client]
        if len(client.agents) == 1 or self.should_have_moved(answer):
            return False
        return self.knowledge.stays_away(start.client, answer.agent, answer.asked)

    def check_index(self, answer: Answer, conversation: Conversation) -> Iterator[Finding]:
        # Empty servers have lower indexes until the restore. The order is promised for one run of an agent.
        if answer.index is None or self.topology.emptied().overlaps(answer.asked - SETTLE, answer.received):
            return
        restarted = self.topology.restarts(answer.agent).overlaps(conversation.index_time, answer.received)
        is_forgotten = answer.asked > conversation.index_time + IDLE_TIME
        if answer.index < conversation.index and not restarted and not is_forgotten:
            yield "index", f"{answer.index} after {conversation.index}"
        conversation.index, conversation.index_time = answer.index, answer.asked


def main() -> int:
    exit_code, result = 0, dict[str, object]()
    for line in filter(str.strip, sys.stdin):
        try:
            history = from_json(json.loads(line))
        except (AttributeError, TypeError, ValueError) as error:
            result, exit_code = {"invalid": str(error)}, 2
        else:
            violations = [asdict(violation) for violation in judge(history)]
            result, exit_code = {"name": history.name, "violations": violations}, exit_code or int(bool(violations))
        print(json.dumps(result), flush=True)
    return exit_code


if __name__ == "__main__":
    sys.exit(main())

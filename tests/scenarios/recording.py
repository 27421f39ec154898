"""Writes the history of a run with real agents."""

import time
from collections.abc import Iterator
from contextlib import contextmanager

from history import Change, Fault, History


class Recorder:
    def __init__(self, name: str) -> None:
        self.history, self.origin = History(name), time.monotonic()

    def now(self) -> float:
        return round(time.monotonic() - self.origin, 3)

    def change(self, client: str, action: str, subject: str, value: str, agent: str = "") -> Change:
        change = Change(client, action, subject, value, self.now(), agent=agent)
        self.history.changes.append(change)
        return change

    def begin(self, kind: str, agent: str, peer: str = "") -> Fault:
        fault = Fault(kind, agent, self.now(), peer=peer)
        self.history.faults.append(fault)
        return fault

    @contextmanager
    def lasting(self, kind: str, agent: str, peer: str = "") -> Iterator[None]:
        fault = self.begin(kind, agent, peer)
        yield
        fault.end = self.now()

"""The record of a run: what was true, and what callers were told. Times are in seconds."""

from dataclasses import dataclass, field
from math import inf

# Time after which an instance without heartbeats expires.
LEASE = 12
# Time for which agents use the permissions of a token without asking again.
TOKEN_TTL = 3


@dataclass
class Instance:
    """A program with its address as the value. A release of a file is recorded likewise, with its content."""

    subject: str
    value: str
    started: float
    stopped: float = inf
    crashed: bool = False


@dataclass(frozen=True)
class Answer:
    caller: str
    subject: str
    asked: float
    received: float
    values: frozenset[str] = frozenset()
    index: int | None = None
    error: str | None = None


@dataclass
class Period:
    """The time from the start of an event until it was complete or repaired."""

    kind: str
    start: float
    end: float = inf


@dataclass
class History:
    instances: list[Instance] = field(default_factory=list)
    answers: list[Answer] = field(default_factory=list)
    periods: list[Period] = field(default_factory=list)
    # The agents that ended without being stopped, and when this was noticed.
    exits: dict[str, float] = field(default_factory=dict)

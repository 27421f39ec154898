"""Decides whether a run of several scenarios passes."""

from collections.abc import Iterable, Sequence
from enum import IntEnum

# These rules of the contract hold whatever goes wrong.
STRICT_RULES = {1, 2, 3}
# How many of the scenarios for all pairs may break another rule. The simulation of outages has the same limit.
BROKEN_PERCENT_MAX = 4


class Outcome(IntEnum):
    """How one scenario ends. The value is the exit code of its process."""

    PASSED = 0
    FAILED = 1
    # It breaks only rules for which the manual lists rare cases.
    BROKEN = 4


def outcome_of(broken_rules: Iterable[int]) -> Outcome:
    rules = set(broken_rules)
    if rules & STRICT_RULES:
        return Outcome.FAILED
    return Outcome.BROKEN if rules else Outcome.PASSED


def count_tolerated(outcomes: Sequence[Outcome]) -> int:
    """Returns the number of broken scenarios if they are few enough, and otherwise 0."""
    broken = outcomes.count(Outcome.BROKEN)
    return broken if 100 * broken <= BROKEN_PERCENT_MAX * len(outcomes) else 0

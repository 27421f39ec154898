"""The numbers of the contract for outages. The judge has no others. Times are seconds."""

# A fault counts for this long after its repair. With one lease, it is also the time of rules 3 and 6.
RECOVERY_TIME = 60
# An agent that is back within this time has only restarted.
RESTART_TIME = 10
# Rule 5: a change shows within this time.
NEWS_TIME = 10
# Rule 7: the longest time for an answer. Callers that use DNS name a shorter one.
ANSWER_TIME = 3
# Rule 8: the longest time for which a caller has no running instance.
STARVING_TIME = 10
# The longest time for which the brake keeps a silent instance.
BRAKE_TIME = 600
# The time for which a heard client must contradict a silent one, until the brake lets that one leave.
HEARD_TIME = 40


def are_many(silent: int, clients: int) -> bool:
    """Returns true if the brake holds with this many silent clients."""
    return (silent >= 5 and silent > 0.15 * clients) or silent == clients >= 2

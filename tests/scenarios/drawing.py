"""Draws scenarios from seeds, and selects seeds that cover all pairs. Does no I/O."""

from collections.abc import Iterable
from dataclasses import dataclass
from itertools import combinations
from random import Random

# Each setting, with the probability that it is on.
SETTINGS = {"acl": 0.5, "namespace": 0.5, "tls": 0.5, "clients": 2 / 3, "leaving": 0.4, "dc2": 0.3, "long": 0.15}
# The protocols whose clients take a list of servers.
MOVING = ("nacos", "nacos-grpc", "eureka", "polaris")
MOVING_CALLERS = (*MOVING, "xds")
PROVIDERS = ("ttl", "page", "external", "persistent", *MOVING)
CALLERS = ("health", "dns", "query", "query-dns", "template", "file", "certificate", *MOVING)
# A scenario has at most one of these, as its first fault.
SERVER_FAULTS = (
    *("servers-killed", "servers-frozen", "servers-off", "servers-emptied", "servers-cut", "disks-low", "disks-full"),
    *("two-killed", "two-frozen", "two-off", "one-restarted", "caller-killed"),
    *("leader-cut", "server-deaf", "server-mute"),
)
# Faults last until they are repaired together. Changes happen while they last.
FAULTS = (*SERVER_FAULTS, "provider-cut", "caller-cut", "gossip-blocked", "dc2-killed")
CHANGES = ("provider-restart", "caller-restart", "provider-lost", "deployment", "crash", "rewrite", "revocation")
# The faults after which both sides of a cut take writes.
CUTS = ("servers-cut", "provider-cut", "caller-cut", "server-deaf", "server-mute")
NEEDS = {
    **dict.fromkeys(("servers-killed", "servers-frozen", "servers-off", "servers-emptied", "leaving"), "clients"),
    "caller-killed": "no-clients",
    "revocation": "acl",
    "dc2-killed": "dc2",
}
# A restore undoes all writes to the empty servers, and a restart would end the fault.
CONFLICTS = (("servers-emptied", "rewrite"), ("caller-killed", "caller-restart"))
# Seconds by which a long scenario extends the pause after each event.
LONG_PAUSE = 45

Pair = tuple[str, str]


@dataclass(frozen=True)
class Event:
    kind: str
    pause: int  # seconds until the next event


@dataclass(frozen=True)
class Scenario:
    seed: int
    settings: tuple[str, ...]
    providers: tuple[str, ...]
    callers: tuple[str, ...]
    # The protocols whose clients choose a server for each request.
    balanced: tuple[str, ...]
    events: tuple[Event, ...]

    @property
    def kinds(self) -> list[str]:
        return [event.kind for event in self.events]

    def has(self, name: str) -> bool:
        """Returns true if this setting is on, or this event happens."""
        return name in self.settings or name in self.kinds

    def pairs(self) -> set[Pair]:
        features = [name if self.has(name) else f"no-{name}" for name in SETTINGS] + self.kinds
        features += [f"provider:{name}" for name in self.providers] + [f"caller:{name}" for name in self.callers]
        return set(combinations(sorted(features), 2))

    def __str__(self) -> str:
        parts = {"events": self.kinds, "settings": self.settings, "providers": self.providers, "callers": self.callers}
        parts |= {"balanced": self.balanced} if self.balanced else {}
        return f"seed {self.seed}: " + " ".join(f"{name}={','.join(values)}" for name, values in parts.items())


def draw(seed: int) -> Scenario:
    # Of all methods, only `random` is promised to give the same numbers in each version of Python.
    random = Random(seed).random
    settings = [name for name, probability in SETTINGS.items() if random() < probability]
    features = [name if name in settings else f"no-{name}" for name in SETTINGS]

    def possible(names: Iterable[str]) -> tuple[str, ...]:
        return tuple(name for name in names if name not in NEEDS or NEEDS[name] in features)

    def one_of(names: tuple[str, ...]) -> str:
        return names[int(random() * len(names))]

    def most_of(names: tuple[str, ...]) -> tuple[str, ...]:
        return tuple(name for name in names if random() < 0.7) or names

    kinds = [one_of(possible(FAULTS))]
    for _ in range(1 if random() < 0.3 else 2):
        # Stale answers only show after a change, so deployments are more frequent. So are writes during a cut.
        candidates = possible((*FAULTS, *CHANGES, *["deployment"] * 3, *["rewrite"] * 3 * (kinds[0] in CUTS)))
        excluded = (*kinds, *SERVER_FAULTS, *(second for first, second in CONFLICTS if first in kinds))
        kinds.append(one_of(tuple(kind for kind in candidates if kind not in excluded)))
    # A revocation needs a leader, so it comes first. It has to hold during the other events.
    kinds.sort(key=lambda kind: kind != "revocation")
    events = tuple(Event(kind, 5 + int(random() * 3) + LONG_PAUSE * ("long" in settings)) for kind in kinds)
    providers, callers = most_of(PROVIDERS), most_of(CALLERS)
    if "rewrite" in kinds and "persistent" not in providers:
        providers = (*providers, "persistent")
    if not {"health", "dns"} & set(callers):
        # Only these two can ask for each service.
        callers = ("health", *callers)
    balanced = tuple(name for name in MOVING if random() < 0.3 and name != "nacos-grpc" and "clients" not in settings)
    # This is drawn last, so that the rest of a seed is the same with and without it.
    callers += ("xds",) if random() < 0.7 else ()
    return Scenario(seed, possible(settings), providers, callers, balanced, events)


def cover_pairs() -> list[Scenario]:
    """Returns few scenarios that together have each possible pair of settings, protocols and events."""
    candidates = {seed: draw(seed).pairs() for seed in range(1, 3001)}
    missing = {pair for pairs in candidates.values() for pair in pairs}
    chosen = []
    while missing:
        best = candidates[seed := max(candidates, key=lambda seed: len(candidates[seed]))]
        chosen.append(draw(seed))
        missing -= best
        candidates = {seed: rest for seed, pairs in candidates.items() if (rest := pairs - best)}
    return chosen

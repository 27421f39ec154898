"""Callers over DNS, a prepared query, Nacos and xDS in three datacenters, through failures, a shift and a drain."""

import json
import time
from bisect import bisect_left
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

from region import Region
from region_programs import Caller, Instance
from support import Machine, eventually
from wan import Wan

# Calls per second of each caller. Muster knows no capacities: if regions had equal loads, a drain would double that of
# its target. So the callers of dc2 and of dc3 make twice as many calls as those of dc1.
RATES = {
    "dc1": {"dns": 5, "query": 5, "nacos": 5, "xds": 5},
    "dc2": {"dns": 5, "query": 5, "xds": 30},
    "dc3": {"dns": 5, "query": 5, "xds": 30},
}
INSTANCES = 4
# Seconds after the detection of a failure in which callers must follow.
PROMISED = 10
# Seconds over which the load of an instance is counted.
LOAD_WINDOW = 10
# Number of calls in a row that show where a caller's calls go.
STEADY_CALLS = 60
# Number of calls of each caller among which the shifted ones are counted.
SHIFT_CALLS = 150
# Seconds in which a lookup over DNS and its call end.
LONGEST_CALL = 8
# The status of a member.
ALIVE = 1


def failover_of(region: Region) -> dict[str, Any]:
    return {"Datacenters": [name for name in RATES if name != region.name], "MinHealthy": 0.5, "MinInstances": 2}


class RegionScenarios:
    def __init__(self, machine: Machine) -> None:
        self.wan = Wan(machine)
        regions = [Region(machine, self.wan, number, servers=1) for number in (1, 2, 3)]
        self.home = regions[0]
        self.instances = [instance for region in regions for instance in self.deploy(region)]
        for region in regions:
            eventually(f"{region.name} has its instances", lambda region=region: self.healthy(region) == INSTANCES)

        callers = [Caller(region, *kind) for region in regions for kind in RATES[region.name].items()]
        self.callers = [caller for caller in callers if caller.region is self.home]
        self.remote_callers = [caller for caller in callers if caller.region is not self.home]
        for caller in callers:
            self.steady_since(caller, 0, {caller.region.name})
        for caller in callers:
            caller.take_new_calls()

    def deploy(self, region: Region) -> list[Instance]:
        with region.inside():
            region.add_client("app", "")
        region.write_rules("stock", {"Failover": failover_of(region)})
        query = {"Name": "stock", "Service": {"Service": "stock", "Failover": failover_of(region)}}
        region.muster("query", "put", "-namespace=shop", json.dumps(query))
        return [Instance(region, number) for number in range(1, INSTANCES + 1)]

    def healthy(self, region: Region) -> int:
        return len(region.servers[0].get("/v1/health/service/stock?ns=shop&passing"))

    def set_drained(self, is_drained: bool) -> None:
        self.home.muster("maint", "-whole-datacenter", *(["-enable", "-yes"] if is_drained else ["-disable"]))

    def steady_since(self, caller: Caller, since: float, regions: set[str]) -> float:
        """Waits until a caller's calls reach exactly these regions, and none fails. Returns since when that holds."""

        def look() -> float:
            # A call that will fail may still be running.
            calls = [one for one in caller.calls(since) if one.start < time.monotonic() - LONGEST_CALL]
            wrong = [at for at, one in enumerate(calls) if one.region not in regions]
            steady = calls[wrong[-1] + 1 :] if wrong else calls
            is_steady = len(steady) >= STEADY_CALLS and {one.region for one in steady} == regions
            assert is_steady, Counter(one.result for one in calls[-STEADY_CALLS:])
            # If the caller also stays where it was, the first call to the last region shows that it has followed.
            return max(steady[0].start, next(one.start for one in calls if one.region == max(regions)))

        return eventually(f"the calls of {caller.name} reach {sorted(regions)}", look, pause=1)

    def follow(self, event: str, since: float, *regions: str, detected: float | None = None) -> None:
        """Waits until the callers of dc1 call these regions. They must do so soon after `detected`, or else `since`."""
        start = detected or since
        delays = {caller.kind: self.steady_since(caller, since, set(regions)) - start for caller in self.callers}
        print(f"        after {event}: " + ", ".join(f"{kind} {delay:.1f} s" for kind, delay in delays.items()), flush=True)
        assert max(delays.values()) <= PROMISED, delays

    @contextmanager
    def step(self, is_planned: bool) -> Iterator[None]:
        """Checks the calls and loads since the previous step. Only a failure may fail calls, and only those of dc1."""
        since = time.monotonic()
        try:
            yield
        finally:
            calls = {caller: caller.take_new_calls() for caller in [*self.callers, *self.remote_callers]}
            failed = [(caller, one) for caller in calls for one in calls[caller] if one.has_failed]
            load, busiest = max((self.highest_load(instance, since), instance.name) for instance in self.instances)
            total = sum(map(len, calls.values()))
            print(f"        {len(failed)} of {total} calls failed; {busiest} had {load:.2f} times its usual load", flush=True)

        forbidden = [(caller.name, one) for caller, one in failed if is_planned or caller in self.remote_callers]
        assert not forbidden, forbidden[:10]
        assert load <= 2, busiest
        for caller in self.remote_callers:
            assert {one.region for one in calls[caller]} == {caller.region.name}, caller.name

    def highest_load(self, instance: Instance, since: float) -> float:
        """Returns the most calls that an instance has counted in any window, as a multiple of its usual ones."""
        times = instance.call_times()
        starts = range(bisect_left(times, since - LOAD_WINDOW), len(times))
        most = max((bisect_left(times, times[at] + LOAD_WINDOW) - at for at in starts), default=0)
        return most / (sum(RATES[instance.region.name].values()) * LOAD_WINDOW / INSTANCES)

    @contextmanager
    def with_one_local_instance(self) -> Iterator[None]:
        dying = self.instances[1:INSTANCES]
        try:
            with self.step(is_planned=False):
                killed = time.monotonic()
                for instance in dying:
                    instance.kill()
                eventually("the checks fail", lambda: self.healthy(self.home) == 1, pause=0.1)
                detected = time.monotonic()
                print(f"        the catalog had the failed checks after {detected - killed:.1f} s")
                self.follow("that", killed, "dc1", "dc2", detected=detected)
            yield
        finally:
            with self.step(is_planned=True):
                started = time.monotonic()
                for instance in dying:
                    instance.start()
                eventually("the checks pass", lambda: self.healthy(self.home) == INSTANCES, pause=0.1)
                self.follow("the return of the instances", started, "dc1", detected=time.monotonic())

    def is_detected(self, name: str) -> bool:
        """Whether gossip or the reads of the callers' agent have noticed that a region is cut off."""
        members = self.home.servers[0].get("/v1/agent/members?wan=1")
        statuses = {member["Status"] for member in members if member["Tags"]["dc"] == name}
        assert statuses, members

        targets = self.home.clients[0].get("/v1/traffic/explain/stock?ns=shop")["Targets"]
        is_silent = any(target["Datacenter"] == name and target["State"] == "silent" for target in targets)
        return is_silent or ALIVE not in statuses

    def test_a_route_shifts_a_tenth_of_the_calls(self) -> None:
        rules = {"Failover": failover_of(self.home)}
        shift = {"Name": "shift", "To": [{"Weight": 90}, {"Datacenter": "dc2", "Weight": 10}]}
        with self.step(is_planned=True):
            self.home.write_rules("stock", rules | {"Routes": [shift]})
            written = time.monotonic()
            try:
                eventually("enough calls", lambda: all(len(it.calls(written)) >= SHIFT_CALLS for it in self.callers), pause=1)
                shifted = {it.kind: sum(one.region == "dc2" for one in it.calls(written)[:SHIFT_CALLS]) for it in self.callers}
                print(f"        of {SHIFT_CALLS} calls each, dc2 got {shifted}")
            finally:
                self.home.write_rules("stock", rules)
                self.follow("the end of the shift", time.monotonic(), "dc1")

        assert shifted.pop("query") == 0, "routes do not apply to prepared queries"
        # By chance alone, these limits are passed in fewer than one of a thousand runs.
        assert all(3 <= count <= 32 for count in shifted.values()) and 23 <= sum(shifted.values()) <= 70, shifted

    def test_a_region_is_drained_and_restored(self) -> None:
        with self.step(is_planned=True):
            self.set_drained(True)
            try:
                self.follow("the drain", time.monotonic(), "dc2")
            finally:
                self.set_drained(False)
                self.follow("its end", time.monotonic(), "dc1")

    def test_three_of_four_instances_die_and_then_the_target_is_cut_off(self) -> None:
        with self.with_one_local_instance():
            with self.wan.without("dc2"), self.step(is_planned=False):
                cut = time.monotonic()
                eventually("dc2 counts as silent", lambda: self.is_detected("dc2"))
                detected = time.monotonic()
                print(f"        the cut was detected after {detected - cut:.1f} s")
                self.follow("that", cut, "dc1", "dc3", detected=detected)

            with self.step(is_planned=True):
                healed = time.monotonic()
                eventually("dc2 answers again", lambda: not self.is_detected("dc2"))
                detected = time.monotonic()
                print(f"        the end of the cut was detected after {detected - healed:.1f} s")
                self.follow("that", healed, "dc1", "dc2", detected=detected)

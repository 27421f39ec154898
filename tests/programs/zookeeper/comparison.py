"""Sends the same random requests to a real ZooKeeper and to Muster, and compares replies and events.

Three sessions take turns, and each sends several requests in one piece. On Muster's side they move between
the servers and a client agent. Times are ignored. Zxids may differ, but must be in the same order.
"""

import bisect
import os
from collections import Counter

from support import NETWORK, eventually

from .random_requests import RandomRequests
from .servers import is_ready, start_zookeeper, zookeeper_servers
from .wire import OPEN, Event, Reply, Session, Stat

SESSIONS = 3
# The session that has persistent watches, and the one that logs in.
PERSISTENT, WITH_LOGIN = 2, 0
SYNC = ("sync", "/")


class Side:
    """The sessions on one of the two systems."""

    def __init__(self, endpoints):
        self.endpoints = endpoints
        self.sessions = [Session(endpoints[-1 - number % len(endpoints)]) for number in range(SESSIONS)]

    def comparable(self, value, zxids):
        """Replaces session ids by numbers, removes times, and moves zxids into the list."""
        if isinstance(value, Stat):
            zxids += [value.czxid, value.mzxid, value.pzxid]
            assert 0 < value.ctime <= value.mtime + 1000, value
            owners = {session.id: f"session {number}" for number, session in enumerate(self.sessions)}
            return value._replace(czxid=0, mzxid=0, pzxid=0, ctime=0, mtime=0, owner=owners.get(value.owner, value.owner))
        return [self.comparable(item, zxids) for item in value] if isinstance(value, list) else value


class Comparison:
    def __init__(self, zookeeper, muster, seed):
        self.seed, self.requests = seed, RandomRequests(seed, f"/seed{seed}")
        self.sides = [Side(zookeeper), Side(muster)]
        # Pairs of ZooKeeper's zxid and Muster's, in order. Missed events have -1.
        self.zxids = [(-1, -1)]
        self.counts = Counter()
        self.log_in(WITH_LOGIN)
        self.exchange(0, [("create", self.requests.root, b"", OPEN, 0)])

    def run(self, count):
        random = self.requests.random
        while self.counts["replies"] < count:
            number = random.randrange(SESSIONS)
            random.choices([self.send_batch, self.move, self.replace], [96, 3, 1])[0](number)
        for number in range(SESSIONS):
            self.replace(number)
        for session in (session for side in self.sides for session in side.sessions):
            session.call("close")
            session.disconnect()

    def send_batch(self, number):
        # Without the `sync`, Muster's side could read from a server that is behind.
        batch, size = [SYNC], self.requests.random.choice([1, 1, 2, 4, 12])
        # ZooKeeper checks writes against the old ACL until a `setACL` is committed, so that ends a batch.
        while len(batch) <= size and batch[-1][0] != "setACL":
            batch.append(self.requests.next(number == PERSISTENT))
        self.exchange(number, batch)

    def log_in(self, number):
        if number == WITH_LOGIN:
            self.exchange(number, [("auth", 0, "digest", b"u:p")])

    def move(self, number):
        """Moves a session to another server while another session writes, and sets watches as clients do then."""
        self.exchange(number, [SYNC])
        marks = [side.sessions[number].zxid for side in self.sides]
        for side in self.sides:
            side.sessions[number].disconnect()
        self.send_batch((number + 1) % SESSIONS)
        place = self.requests.random.randrange(12)
        for side in self.sides:
            side.sessions[number].connect(side.endpoints[place % len(side.endpoints)])
        self.log_in(number)
        self.exchange(number, [SYNC])
        if number == PERSISTENT:
            paths = self.requests.paths()
            name, lists = "setWatches2", [[], [], [], *([path for path in paths if path.count("/") % 2 == mode] for mode in (0, 1))]
        else:
            name, lists = "setWatches", [self.requests.paths() for _ in range(3)]
        self.exchange(number, *([(name, mark, *lists)] for mark in marks))

    def replace(self, number):
        """Closes a session and opens another. ZooKeeper deletes its ephemeral znodes in no certain order."""
        for each in range(SESSIONS):
            self.exchange(each, [SYNC])
        for side in self.sides:
            side.sessions[number].call("close")
            side.sessions[number].disconnect()
            side.sessions[number] = Session(side.endpoints[0])
        self.log_in(number)
        for each in range(SESSIONS):
            self.exchange(each, [SYNC], order=sorted)

    def exchange(self, number, requests, for_muster=None, order=list):
        both = [side.sessions[number].exchange(own) for side, own in zip(self.sides, (requests, for_muster or requests))]
        context = f"seed {self.seed}, session {number}, after {self.counts['replies']} replies"
        replies = ([item.result for item in received if isinstance(item, Reply)] for received in both)
        for request, *results in zip(requests, *replies):
            zxids = [], []
            wanted, found = (side.comparable(result, own) for side, result, own in zip(self.sides, results, zxids))
            assert wanted == found, f"{context}: {shorten(request)}\n  ZooKeeper: {shorten(wanted)}\n  Muster:    {shorten(found)}"
            for pair in zip(*zxids):
                assert self.is_in_order(pair), f"{context}: {shorten(request)}: the zxids {pair} are out of order: {shorten(results)}"
            self.counts.update(replies=1, errors=isinstance(wanted, int))
            self.remember_numbered(request, wanted)
        described = f"{context}: {shorten(requests)}\n  ZooKeeper: {shorten(both[0])}\n  Muster:    {shorten(both[1])}"
        wanted, found = (order(item for item in received if isinstance(item, Event)) for received in both)
        assert [event[:3] for event in wanted] == [event[:3] for event in found], f"the events differ: {described}"
        for theirs, ours in zip(wanted, found):
            assert self.is_in_order((theirs.zxid, ours.zxid)), f"the zxid of {ours} is out of order: {described}"
        # An event may overtake more replies than in ZooKeeper, but no fewer.
        places = ([at for at, item in enumerate(received) if isinstance(item, Event)] for received in both)
        assert all(ours <= theirs for theirs, ours in zip(*places)), f"an event is late: {described}"
        self.counts["events"] += len(wanted)

    def is_in_order(self, pair):
        at = bisect.bisect_left(self.zxids, pair)
        if self.zxids[at : at + 1] != [pair]:
            self.zxids.insert(at, pair)
        near = self.zxids[max(at - 1, 0) : at + 2]
        return all(a[0] < b[0] and a[1] < b[1] for a, b in zip(near, near[1:]))

    def remember_numbered(self, request, result):
        if request[0].startswith("create") and isinstance(result, list) and result[0] != request[1]:
            self.requests.numbered.append(result[0])
        if request[0] == "multi" and isinstance(result, list):
            for step, (kind, _, *fields) in zip(request[1], result[0]):
                self.remember_numbered(step, kind if kind < 0 else fields)


def shorten(value):
    if isinstance(value, bytes) and len(value) > 8:
        return f"<{len(value)} bytes>"
    if type(value) in (list, tuple, Reply):
        return f"[{', '.join(map(shorten, value))}]"
    return repr(value)


class ZooKeeperComparisonScenarios:
    def __init__(self, machine):
        self.zookeeper = f"{NETWORK}.9:2181"
        start_zookeeper(machine, 9, f"{NETWORK}.9")
        # An election on a busy machine could close a connection.
        self.servers = zookeeper_servers(machine, "-hcl=performance { raft_multiplier = 10 }")
        eventually("ZooKeeper is ready", lambda: is_ready(self.zookeeper))

    def test_random_requests_get_the_same_replies_and_events(self):
        failures = []
        for seed in os.environ.get("ZOOKEEPER_SEEDS", "1 2 3 4").split():
            comparison = Comparison([self.zookeeper], self.servers.endpoints, int(seed))
            try:
                comparison.run(int(os.environ.get("ZOOKEEPER_REQUESTS", "5000")))
                print(f"        seed {seed}: equal {dict(comparison.counts)}", flush=True)
            except AssertionError as difference:
                failures.append(str(difference))
        assert not failures, "\n".join(failures)

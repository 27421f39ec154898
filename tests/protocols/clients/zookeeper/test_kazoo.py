"""kazoo and its recipes. Each test has a chroot of its own."""

import datetime
import os
import queue
import socket
import threading
import time
import unittest
import warnings
from concurrent.futures import ThreadPoolExecutor

from kazoo import exceptions
from kazoo.client import KazooClient, KazooState
from kazoo.recipe.cache import TreeCache
from kazoo.security import make_acl, make_digest_acl

HOST = os.environ.get("ZOOKEEPER", "127.0.0.1:2181")
PATIENCE = 60


def eventually(condition):
    end = time.monotonic() + PATIENCE
    while not condition():
        assert time.monotonic() < end, "the condition was not met in time"
        time.sleep(0.01)


def together(work, clients):
    with ThreadPoolExecutor(len(clients)) as pool:
        return list(pool.map(work, clients))


class Kazoo(unittest.TestCase):
    def connect(self, **options):
        client = KazooClient(f"{HOST}/{self.id()}", timeout=180, command_retry={"max_tries": -1}, **options)
        client.start(PATIENCE)
        self.addCleanup(client.close)
        self.addCleanup(client.stop)
        return client

    def setUp(self):
        warnings.filterwarnings("ignore", "No chroot path exists")
        self.one, self.two = self.connect(), self.connect()
        self.one.ensure_path("/")

    def test_znodes(self):
        zk = self.one
        self.assertEqual(zk.server_version()[:2], (3, 9))
        path, stat = zk.create("/a/b-", b"1", ephemeral=True, sequence=True, makepath=True, include_data=True)
        self.assertEqual((path, stat.owner_session_id), ("/a/b-0000000000", zk.client_id[0]))
        self.assertEqual(zk.set(path, None, version=0).version, 1)
        self.assertIsNone(zk.get(path)[0])
        self.assertRaises(exceptions.BadVersionError, zk.delete, path, version=0)
        self.assertRaises(exceptions.NotEmptyError, zk.delete, "/a")
        self.assertRaises(exceptions.NoChildrenForEphemeralsError, zk.create, path + "/c")
        self.assertEqual(zk.sync("/a"), "/a")
        children, stat = zk.get_children("/a", include_data=True)
        self.assertEqual((children, stat.cversion), (["b-0000000000"], 1))
        zk.stop()
        self.assertEqual(self.two.get_children("/a"), [])

    def test_transactions(self):
        with self.one.transaction() as transaction:
            transaction.create("/a")
            transaction.create("/a/b")
            transaction.set_data("/a", b"1")
        transaction = self.one.transaction()
        transaction.delete("/a/b")
        transaction.check("/a", 0)
        transaction.create("/c")
        errors = [exceptions.RolledBackError, exceptions.BadVersionError, exceptions.RuntimeInconsistency]
        self.assertEqual([type(result) for result in transaction.commit()], errors)
        self.assertEqual(self.two.get_children("/a"), ["b"])

    def test_acls(self):
        owner = self.connect(auth_data=[("digest", "u:p")])
        acl = [make_digest_acl("u", "p", all=True), make_acl("ip", "127.0.0.0/8", read=True)]
        owner.create("/a", b"1", acl=acl)
        self.assertEqual(owner.get_acls("/a")[0], acl)
        self.assertEqual(self.one.get("/a")[0], b"1")
        self.assertRaises(exceptions.NoAuthError, self.one.set, "/a", b"2")
        self.one.add_auth("digest", "u:p")
        self.assertEqual(self.one.set_acls("/a", acl[:1]).aversion, 1)
        self.assertRaises(exceptions.NoAuthError, self.two.get, "/a")

    def test_watches_and_caches_survive_a_lost_connection(self):
        data, children, states = [], [], queue.Queue()
        self.one.create("/own", ephemeral=True)
        self.one.DataWatch("/a", lambda value, stat: data.append(value))
        self.one.ChildrenWatch("/", lambda names: children.append(sorted(names)))
        cache = TreeCache(self.one, "/")
        cache.start()
        self.addCleanup(cache.close)
        self.two.create("/a", b"1")
        eventually(lambda: data[-1:] == [b"1"] and children[-1] == ["a", "own"] and cache.get_data("/a"))

        self.one.add_listener(states.put)
        self.one._connection._socket.shutdown(socket.SHUT_RDWR)
        self.assertEqual([states.get(timeout=PATIENCE) for _ in "12"], [KazooState.SUSPENDED, KazooState.CONNECTED])
        self.two.set("/a", b"2")
        self.two.create("/b")
        eventually(lambda: data[-1] == b"2" and children[-1] == ["a", "b", "own"])
        eventually(lambda: cache.get_data("/a").data == b"2")

    def test_locks(self):
        self.one.create("/sum", b"0")

        def add(zk):
            for _ in range(5):
                with zk.Lock("/lock"):
                    zk.set("/sum", b"%d" % (int(zk.get("/sum")[0]) + 1))

        together(add, [self.one, self.two, self.connect(), self.connect()])
        self.assertEqual(self.one.get("/sum")[0], b"20")
        self.assertTrue(self.one.ReadLock("/rw").acquire() and self.two.ReadLock("/rw").acquire())
        self.assertFalse(self.two.WriteLock("/rw").acquire(blocking=False))
        leases = [self.one.Semaphore("/pool", max_leases=2).acquire(blocking=False) for _ in range(3)]
        self.assertEqual(leases, [True, True, False])
        hour = datetime.timedelta(hours=1)
        self.assertTrue(self.one.NonBlockingLease("/lease", hour, identifier="one"))
        self.assertFalse(self.two.NonBlockingLease("/lease", hour, identifier="two"))

    def test_the_next_contender_is_elected_when_a_session_ends(self):
        self.one.Lock("/election", "one").acquire()
        election, leaders = self.two.Election("/election", "two"), []
        with ThreadPoolExecutor(1) as pool:
            pool.submit(election.run, leaders.append, "two")
            eventually(lambda: self.one.Election("/election").contenders() == ["one", "two"])
            self.assertEqual(leaders, [])
            self.one.stop()
        self.assertEqual(leaders, ["two"])

    def test_counters_barriers_and_parties(self):
        entered = threading.Barrier(2, timeout=PATIENCE)

        def work(zk):
            barrier, counter = zk.DoubleBarrier("/barrier", 2), zk.Counter("/counter")
            zk.Party("/party", "member").join()
            barrier.enter()
            # The recipe hangs if one client leaves before the other has seen it.
            entered.wait()
            counter += 2
            barrier.leave()
            return counter.value, len(zk.Party("/party"))

        self.assertEqual(together(work, [self.one, self.two]), [(4, 2), (4, 2)])

    def test_queues(self):
        for value, priority in [(b"second", 100), (b"third", 100), (b"first", 1)]:
            self.one.Queue("/queue").put(value, priority)
        taken = self.two.Queue("/queue")
        self.assertEqual([taken.get() for _ in range(4)], [b"first", b"second", b"third", None])
        self.one.LockingQueue("/jobs").put_all([b"a", b"b"])
        first, second = self.one.LockingQueue("/jobs"), self.two.LockingQueue("/jobs")
        self.assertEqual([first.get(PATIENCE), second.get(PATIENCE)], [b"a", b"b"])
        self.assertTrue(first.consume())
        self.assertEqual(len(second), 1)

"""The library etcd3gw, which uses the JSON gateway."""

import unittest

import etcd3gw


class Etcd3gw(unittest.TestCase):
    def setUp(self):
        self.etcd = etcd3gw.client("127.0.0.1")

    def test_keys_are_watched(self):
        self.assertTrue(self.etcd.create("gw/a", "1"))
        [(_, row)] = self.etcd.get_prefix("gw/", sort_order="descend", sort_target="key")
        events, cancel = self.etcd.watch_prefix("gw/", start_revision=row["mod_revision"])
        self.etcd.put("gw/b", "x" * 200_000)
        self.assertEqual([len(next(events)["kv"]["value"]) for _ in range(2)], [1, 200_000])
        cancel()

    def test_lock_excludes(self):
        first, second = self.etcd.lock("gw", 600), self.etcd.lock("gw", 600)
        self.assertEqual((first.acquire(), second.acquire(), first.refresh()), (True, False, 600))
        self.assertEqual((first.release(), second.acquire()), (True, True))

"""The library etcd3."""

import unittest

import etcd3


class Etcd3(unittest.TestCase):
    # It is never closed, because its thread for watches would fail.
    etcd = etcd3.client("127.0.0.1", timeout=60)

    def test_transaction_takes_one_branch(self):
        self.assertTrue(self.etcd.put_if_not_exists("py/a", "1"))
        self.assertFalse(self.etcd.put_if_not_exists("py/a", "2"))
        steps = self.etcd.transactions
        succeeded, _ = self.etcd.transaction([steps.value("py/a") == "1"], [steps.put("py/b", "2")], [steps.delete("py/a")])
        self.assertTrue(succeeded)
        self.assertEqual([value for value, _ in self.etcd.get_prefix("py/", sort_order="descend")], [b"2", b"1"])

    def test_watch_sees_the_end_of_a_lease(self):
        events, cancel = self.etcd.watch("leased")
        lease = self.etcd.lease(600)
        self.etcd.put("leased", "1", lease)
        self.assertEqual((lease.refresh()[0].TTL, list(lease.keys)), (600, [b"leased"]))
        lease.revoke()
        self.assertEqual([type(next(events)).__name__ for _ in range(2)], ["PutEvent", "DeleteEvent"])
        cancel()
        self.assertEqual(list(events), [])

    def test_watch_of_a_compacted_revision_fails(self):
        old, new = (self.etcd.put("compacted", "1").header.revision for _ in range(2))
        self.etcd.compact(new)
        with self.assertRaises(etcd3.exceptions.RevisionCompactedError):
            events, _ = self.etcd.watch("compacted", start_revision=old)
            next(events)

    def test_lock_is_handed_over(self):
        first, second = self.etcd.lock("py", 600), self.etcd.lock("py", 600)
        self.assertTrue(first.acquire())
        self.assertFalse(second.acquire(0.3))
        self.assertTrue(first.release())
        self.assertTrue(second.acquire())

    def test_status_names_the_leader(self):
        self.assertEqual(self.etcd.status().leader.client_urls, ["http://127.0.0.1:2379"])

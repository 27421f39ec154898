"""The library aetcd, for asyncio."""

import unittest

import aetcd


class Aetcd(unittest.IsolatedAsyncioTestCase):
    async def asyncSetUp(self):
        self.etcd = await self.enterAsyncContext(aetcd.Client("127.0.0.1"))

    async def test_keys_are_watched(self):
        watch = await self.etcd.watch_prefix(b"aetcd/", prev_kv=True)
        await self.etcd.put(b"aetcd/a", b"1")
        self.assertTrue(await self.etcd.replace(b"aetcd/a", b"1", b"2"))
        self.assertEqual([row.value for row in await self.etcd.get_prefix(b"aetcd/")], [b"2"])
        await self.etcd.delete_prefix(b"aetcd/")
        events = aiter(watch)
        seen = [await anext(events) for _ in range(3)]
        self.assertEqual([(event.kind, event.kv.value) for event in seen], [("PUT", b"1"), ("PUT", b"2"), ("DELETE", b"")])
        await watch.cancel()

    async def test_lock_is_handed_over(self):
        first, second = self.etcd.lock(b"aetcd", 600), self.etcd.lock(b"aetcd", 600)
        self.assertTrue(await first.acquire())
        self.assertFalse(await second.acquire(0.3))
        await first.refresh()
        await first.release()
        self.assertTrue(await second.acquire())

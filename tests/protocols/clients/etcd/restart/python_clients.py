"""An application with one of the libraries for Python.

They leave it to the application to renew its lease, and to watch again after an error. It never writes its key again.
"""

import asyncio
import os
import threading
import time

AGENT, NAME = os.environ["AGENT"], os.environ["NAME"]
KEY, TTL = f"applications/{NAME}", 30


def show(text):
    # One write for each line, because several threads print.
    print(f"{text}\n", end="")


def repeat(work):
    def run():
        while True:
            try:
                work()
            except Exception as error:
                show(repr(error))
            time.sleep(1)

    threading.Thread(target=run).start()


def with_etcd3():
    # Its messages were generated for an old release of protobuf.
    os.environ["PROTOCOL_BUFFERS_PYTHON_IMPLEMENTATION"] = "python"
    import etcd3

    etcd = etcd3.client(AGENT, timeout=30)
    lease = etcd.lease(TTL)
    etcd.put(KEY, "", lease)

    def follow():
        value, row = etcd.get("round")
        show(f"key {value.decode()}")
        for event in etcd.watch("round", start_revision=row.response_header.revision + 1)[0]:
            show(f"key {event.value.decode()}")

    repeat(lease.refresh)
    repeat(follow)


def with_etcd3gw():
    import etcd3gw

    etcd = etcd3gw.client(AGENT)
    lease = etcd.lease(TTL)
    etcd.put(KEY, "", lease)
    revision = int(etcd.status()["header"]["revision"])
    show(f"key {etcd.get('round')[0].decode()}")

    def follow():
        # The library does not report the end of a watch, so each watch needs a time limit.
        nonlocal revision
        row = etcd.watch_once("round", timeout=5, start_revision=revision + 1)["kv"]
        revision = int(row["mod_revision"])
        show(f"key {row['value'].decode()}")

    repeat(lease.refresh)
    repeat(follow)


async def with_aetcd():
    import aetcd

    etcd = aetcd.Client(AGENT)
    lease = await etcd.lease(TTL)
    await etcd.put(KEY.encode(), b"", lease=lease.id)

    async def follow():
        row = await etcd.get(b"round")
        show(f"key {row.value.decode()}")
        async for event in await etcd.watch(b"round", start_revision=row.header.revision + 1):
            show(f"key {event.kv.value.decode()}")

    async def keep_running(work):
        while True:
            try:
                await work()
            except Exception as error:
                show(repr(error))
            await asyncio.sleep(1)

    await asyncio.gather(keep_running(lease.refresh), keep_running(follow))


{"aetcd": lambda: asyncio.run(with_aetcd()), "etcd3": with_etcd3, "etcd3gw": with_etcd3gw}[NAME]()
# The thread pool of etcd3gw refuses work once the main thread has ended.
threading.Event().wait()

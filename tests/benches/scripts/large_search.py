"""Measures whether a search among 10,000 files takes at most 200 ms, and how searches delay other reads."""

import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from statistics import median
from urllib.parse import urlencode

from support import Agent, Machine

FILES, BATCH, KEYS, INSTANCES, RUNS, LIMIT_MS = 10_000, 250, 40, 2_000, 15, 200.0

# Each text, with the number of services and files that it must find.
SEARCHES = {"service-9999.yml": 1, "HOST-7777-39": 1, "10.0.3.231": 1, "jdbc": 100, "没有这个": 0, "absent": 0}


def fill(server: Agent) -> int:
    """Publishes the files, and registers the instances. Returns the size of all contents."""
    size = 0
    for first in range(0, FILES, BATCH):
        files = []
        for number in range(first, first + BATCH):
            lines = (f"key{key}: jdbc:mysql://host-{number}-{key}:3306/shop  # 订单库\n" for key in range(KEYS))
            files.append({"App": f"app{number % 500}", "Name": f"service-{number}.yml", "Content": "".join(lines)})
            size += len(files[-1]["Content"].encode())
        server.put("/v1/appconfig/batch", {"Files": files})
    for first in range(0, INSTANCES, 50):
        node = f"node{first}"
        steps = [{"Node": {"Verb": "set", "Node": {"Node": node, "Address": "10.9.0.1"}}}]
        for number in range(first, first + 50):
            service = {"ID": f"web{number}", "Service": f"web{number}", "Address": f"10.0.{number // 256}.{number % 256}"}
            steps.append({"Service": {"Verb": "set", "Node": node, "Service": service}})
        server.put("/v1/txn", steps)
    return size


def search_ms(server: Agent, text: str) -> float:
    start = time.monotonic()
    results = server.get(f"/v1/search?{urlencode({'q': text})}")
    assert not results["TimedOut"] and len(results["Services"] + results["Files"]) == SEARCHES[text], results
    return (time.monotonic() - start) * 1000


def read_ms(server: Agent) -> float:
    start = time.monotonic()
    server.get("/v1/appconfig/file/app0/service-0.yml?meta")
    return (time.monotonic() - start) * 1000


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as home, Machine(Path(home, "agents")) as machine:
        server = Agent(machine, 1)
        print(f"{FILES} files with {fill(server) / 2**20:.0f} MiB, and {INSTANCES} instances")
        times = {text: [search_ms(server, text) for _ in range(RUNS)] for text in SEARCHES}
        alone, meanwhile = [read_ms(server) for _ in range(100)], []
        with ThreadPoolExecutor(4) as pool:
            searches = [pool.submit(search_ms, server, "absent") for _ in range(4 * RUNS)]
            while not searches[-1].done():
                meanwhile.append(read_ms(server))
            for search in searches:
                search.result()
    for text, runs in times.items():
        print(f"{text}: median {median(runs):.0f} ms, longest {max(runs):.0f} ms")
    print(f"another read: median {median(alone):.1f} ms alone, {median(meanwhile):.1f} ms while four clients search")
    sys.exit(max(map(median, times.values())) > LIMIT_MS)

"""Steady calls to the shop's gateway. No call is repeated."""

import threading
import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from typing import Any

from support import call, eventually

PATHS = ["/offers/tea", "/orders/tea", "/prices/tea", "/stock/tea"]
# Pause between two calls to one path, in seconds.
PAUSE = 0.25


def fields(answer: dict[str, Any]) -> Iterator[tuple[str, int]]:
    """Yields the fields of an answer, and those of the answers in it."""
    for name, value in answer.items():
        yield from fields(value) if isinstance(value, dict) else [(name, value)]


class Customers:
    """Calls each path from a thread of its own."""

    def __init__(self, gateway: str, paths: Sequence[str] = PATHS) -> None:
        self.gateway = gateway
        self.answers: dict[str, list[set[tuple[str, int]]]] = {path: [] for path in paths}
        self.failures: list[str] = []
        self.durations: list[float] = []
        self.stopping = threading.Event()
        self.threads = [threading.Thread(target=self.keep_calling, args=[path], daemon=True) for path in paths]
        for thread in self.threads:
            thread.start()

    def keep_calling(self, path: str) -> None:
        while not self.stopping.wait(PAUSE):
            start = time.monotonic()
            try:
                self.answers[path].append(set(fields(call(self.gateway, "GET", path))))
            except Exception as error:
                self.failures.append(f"{time.strftime('%X')} {path}: {error!r}")
            self.durations.append(time.monotonic() - start)

    def sample(self, count: int = 8) -> set[tuple[str, int]]:
        """Waits for `count` further answers on each path, and returns all their fields."""
        starts = [(answers, len(answers)) for answers in self.answers.values()]
        eventually("calls succeed", lambda: all(len(answers) >= start + count for answers, start in starts))
        return {field for answers, start in starts for answer in answers[start:] for field in answer}

    def values(self, name: str, count: int = 8) -> set[int]:
        """Returns the values that a field has in the next answers."""
        return {value for field, value in self.sample(count) if field == name}

    @contextmanager
    def without_failures(self) -> Iterator[None]:
        """Checks all calls from the end of the previous `with` block until the clients' caches have expired after this one."""
        try:
            yield
            self.sample(20)
        finally:
            failures, self.failures = self.failures, []
            durations, self.durations = self.durations, []
            print(f"        {len(failures)} of {len(durations)} calls failed; the slowest took {max(durations, default=0):.1f} s")
        assert not failures, "\n".join(failures[:10])

    def kill(self) -> None:
        self.stopping.set()
        for thread in self.threads:
            thread.join()

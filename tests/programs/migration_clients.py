"""The programs that use a cluster while it moves: a caller over DNS, a watcher, and the users of a lock."""

import base64
import socket
import threading
import time
from http.client import HTTPException

from secure_agents import Api
from support import ask_dns


def addresses(ip: str, name: str, port: int = 8600) -> set[str]:
    """Returns the addresses in the answer to a question for A records."""
    return {socket.inet_ntoa(data) for kind, data in ask_dns(ip, name, 1, port=port)[1] if kind == 1}


def value(api: Api, key: str) -> bytes | None:
    status, found, _ = api.request("GET", f"kv/{key}")
    assert status in (200, 404), found
    return base64.b64decode(found[0]["Value"] or "") if status == 200 else None


class Repeater(threading.Thread):
    """Calls `step` until it is stopped."""

    def __init__(self, pause: float) -> None:
        super().__init__(daemon=True)
        self.pause, self.stopping = pause, threading.Event()
        self.start()

    def run(self) -> None:
        while not self.stopping.wait(self.pause):
            self.step()

    def step(self) -> None:
        raise NotImplementedError

    def stop(self) -> None:
        assert self.is_alive(), f"{type(self).__name__} has failed"
        self.stopping.set()
        self.join()


class DnsCaller(Repeater):
    """Asks an agent for names, and keeps each answer that is not the wanted one."""

    def __init__(self, ip: str, wanted: dict[str, set[str]]) -> None:
        self.ip, self.wanted = ip, wanted
        self.count = 0
        self.wrong: list[str] = []
        # Is held while the machine has no agent, which is the only time without calls.
        self.has_agent = threading.Lock()
        super().__init__(0.1)

    def step(self) -> None:
        for name, wanted in self.wanted.items():
            found: object
            with self.has_agent:
                try:
                    found = addresses(self.ip, name)
                except OSError as error:
                    found = error
            self.count += 1
            if found != wanted:
                self.wrong.append(f"{time.strftime('%X')} {self.ip} {name}: {found!r}")


class KeyWriter(Repeater):
    """Writes rising numbers to a key, and keeps the time of each."""

    def __init__(self, api: Api, key: str) -> None:
        self.api, self.key = api, key
        self.times: list[float] = []
        super().__init__(2)

    def step(self) -> None:
        start = time.monotonic()
        self.api.call("PUT", f"kv/{self.key}", len(self.times))
        self.times.append(start)


class KeyWatcher(Repeater):
    """Watches the key of a `KeyWriter`. Like many libraries, it accepts only a higher index."""

    def __init__(self, api: Api, key: str) -> None:
        self.api, self.key = api, key
        self.index = 0
        # For each number, the time at which it or a later one has arrived.
        self.times: list[float] = []
        super().__init__(0.05)

    def step(self) -> None:
        try:
            status, found, index = self.api.request("GET", f"kv/{self.key}?index={self.index}&wait=10s")
        except (OSError, HTTPException):
            return
        if status == 200 and index > self.index:
            self.index = index
            number = int(base64.b64decode(found[0]["Value"]))
            self.times += [time.monotonic()] * (number + 1 - len(self.times))


class LockUser(Repeater):
    """Takes a lock again and again, and appends its fencing token to `tokens` while it holds it."""

    def __init__(self, api: Api, key: str, tokens: list[int]) -> None:
        self.api, self.key, self.tokens = api, key, tokens
        self.session = api.call("PUT", "session/create", {})["ID"]
        self.count = 0
        super().__init__(1)

    def step(self) -> None:
        if self.api.call("PUT", f"kv/{self.key}?acquire={self.session}"):
            [held] = self.api.call("GET", f"kv/{self.key}?consistent")
            self.tokens.append(held["ModifyIndex"])
            self.count += 1
            self.api.call("PUT", f"kv/{self.key}?release={self.session}")

    def stop(self) -> None:
        super().stop()
        self.api.call("PUT", f"session/destroy/{self.session}")

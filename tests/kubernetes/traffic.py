"""Uses a release through its Service while a scenario changes it."""

import socket
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager, suppress
from http.client import HTTPConnection

from cluster import NODES, PATIENCE
from release import Release, wait
from support import ask_dns, call

PAUSE = 0.25
CONNECT_SECONDS_MAX = 3
RESPONSE_SECONDS_MAX = 30
# The type of DNS records with IPv4 addresses.
A = 1
INSTANCE = "192.0.2.7"


class Repeated:
    """Repeats an action in a thread during a `with` block, and records its failures."""

    def __init__(self, action: Callable[[], object]) -> None:
        self.action = action
        self.failures: list[str] = []
        self.successes = 0
        # The longest time without a success, in seconds.
        self.longest_gap = 0.0
        self.stop = threading.Event()
        self.thread = threading.Thread(target=self.repeat, daemon=True)

    def __enter__(self) -> Repeated:
        self.thread.start()
        return self

    def __exit__(self, *_) -> None:
        self.stop.set()
        self.thread.join()

    def repeat(self) -> None:
        started = last_success = time.monotonic()
        while not self.stop.wait(PAUSE) and time.monotonic() < started + 3 * PATIENCE:
            try:
                self.action()
            except Exception as error:
                self.failures.append(f"{time.strftime('%X')} {error!r}")
                self.longest_gap = max(self.longest_gap, time.monotonic() - last_success)
            else:
                self.successes += 1
                self.longest_gap = max(self.longest_gap, time.monotonic() - last_success)
                last_success = time.monotonic()

    def expect_no_failure(self) -> None:
        assert self.successes and not self.failures, f"{self.successes} successes, and {self.failures}"


def writes(release: Release) -> Repeated:
    """Writes a key, each time over a new connection. Nothing is repeated."""
    address = (release.service_ip(), 8500)

    def write() -> None:
        with closing(HTTPConnection(*address)) as connection:
            connection.sock = socket.create_connection(address, CONNECT_SECONDS_MAX)
            connection.sock.settimeout(RESPONSE_SECONDS_MAX)
            connection.request("PUT", "/v1/kv/written", str(time.time()))
            response = connection.getresponse()
            assert response.status == 200, response.read()

    return Repeated(write)


def register_instance(release: Release) -> None:
    """Registers an instance of `web` at a client agent, and waits until each server has it."""
    instance = {"Name": "web", "Address": INSTANCE, "Port": 8080}
    call(f"{NODES['node2']}:8500", "PUT", "/v1/agent/service/register", instance)
    for pod in release.pods("server").values():
        wait("DNS has the instance", lambda pod=pod: ask_dns(pod["status"]["podIP"], "web.service.consul", A)[1])


@contextmanager
def discovery_without_gap(release: Release, at_agent: bool = False) -> Iterator[None]:
    """Expects that DNS has the instance of `register_instance` throughout the `with` block.

    Asks the Service, or the client agent of another machine than the instance's.
    """
    ip, port = (NODES["node1"], 8600) if at_agent else (release.service_ip(), 53)

    def resolve() -> None:
        # Like a resolver, repeat a query that gets no answer, but not one that gets a wrong answer.
        for _ in range(3):
            with suppress(TimeoutError):
                answer = ask_dns(ip, "web.service.consul", A, timeout=2, port=port)
                assert answer == (0, [(A, socket.inet_aton(INSTANCE))]), answer
                return
        raise TimeoutError("three queries got no answer")

    with Repeated(resolve) as queries:
        yield
    queries.expect_no_failure()

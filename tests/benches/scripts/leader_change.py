"""Measures how long the writes through a follower wait when the leader of three servers is killed or stopped."""

import signal
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from statistics import median

from support import NETWORK, AgentProgram, Machine, call, eventually

ROUNDS = 7
# Time for which a client writes before the signal, and after it.
BEFORE_SECONDS = 1
AFTER_SECONDS = 3


def slowest_write(address: str) -> float:
    end = time.monotonic() + BEFORE_SECONDS + AFTER_SECONDS
    longest = 0.0
    while (sent := time.monotonic()) < end:
        call(address, "PUT", "/v1/kv/written", sent)
        longest = max(longest, time.monotonic() - sent)
    return longest


def healthy_leader(server: AgentProgram) -> str | None:
    """Returns the leader's name once the cluster can lose a server."""
    health = call(f"{server.ip}:8500", "GET", "/v1/operator/autopilot/health")
    leaders = [it["Name"] for it in health["Servers"] if it["Leader"]]
    return leaders[0] if leaders and health["FailureTolerance"] == 1 else None


def measure(servers: list[AgentProgram], sent: signal.Signals) -> float:
    name = eventually("three healthy servers", lambda: healthy_leader(servers[0]))
    leader = next(server for server in servers if server.node == name)
    follower = next(server for server in servers if server is not leader)

    with ThreadPoolExecutor(1) as pool:
        writing = pool.submit(slowest_write, f"{follower.ip}:8500")
        time.sleep(BEFORE_SECONDS)
        leader.end(sent)

    leader.start()
    eventually("its return", lambda: call(f"{leader.ip}:8500", "PUT", "/v1/kv/ready", 1))
    return writing.result()


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as home, Machine(Path(home) / "run") as machine:
        flags = ["-server", "-bootstrap-expect=3", f"-retry-join={NETWORK}.1", f"-retry-join={NETWORK}.2"]
        cluster = [AgentProgram(machine, f"s{number}", f"{NETWORK}.{number}", flags) for number in (1, 2, 3)]
        for kind in (signal.SIGKILL, signal.SIGTERM):
            waits = [measure(cluster, kind) for _ in range(ROUNDS)]
            print(f"{kind.name}: writes wait {median(waits):.2f} s, from {min(waits):.2f} to {max(waits):.2f} s")

"""Measures `muster undo` of a deleted tree with 10,000 and with 100,000 keys."""

import os
import re
import subprocess
import tempfile
import time
from pathlib import Path

from support import NETWORK, AgentProgram, Machine, call, eventually, put_keys

TRANSACTION_KEYS = 100
VALUE = "eHh4" * 34


def run(address: str, words: list[str], rest: list[str]) -> tuple[float, str]:
    """Returns the duration of a command in seconds, and all its output."""
    command = [os.environ["MUSTER_BINARY"], *words, f"-http-addr={address}", *rest]
    start = time.monotonic()
    done = subprocess.run(command, capture_output=True, text=True, check=True)
    return time.monotonic() - start, done.stdout + done.stderr


def measure(address: str, count: int) -> None:
    put_keys(address, f"tree{count}", count, VALUE, TRANSACTION_KEYS)

    deleting, output = run(address, ["kv", "delete"], ["-recurse", f"tree{count}/"])
    hint = re.search(r"muster undo (\d+)", output)
    assert hint, output
    undoing, output = run(address, ["undo"], [hint[1]])

    assert f"Restored {count:,} keys" in output, output
    print(f"{count:,} keys: deleted in {deleting:.2f} s, and taken back in {undoing:.2f} s")


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as home, Machine(Path(home) / "run") as machine:
        server = AgentProgram(machine, "n1", f"{NETWORK}.1", ["-server", "-bootstrap"])
        eventually("a write", lambda: call(f"{server.ip}:8500", "PUT", "/v1/kv/ready", 1))
        for size in (10_000, 100_000):
            measure(f"{server.ip}:8500", size)

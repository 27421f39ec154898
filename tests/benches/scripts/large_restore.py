"""Measures the restore of a snapshot with 500,000 keys of 100 bytes, and how long writes wait meanwhile."""

import base64
import os
import subprocess
import tempfile
import time
from pathlib import Path

from support import NETWORK, AgentProgram, Machine, call, eventually, put_keys

KEYS = 500_000
TRANSACTION_KEYS = 100
VALUE = base64.b64encode(b"x" * 100).decode()
WRITE_PAUSE_SECONDS = 0.01


def measure(address: str, archive: Path) -> None:
    def command(verb: str) -> list[str]:
        return [os.environ["MUSTER_BINARY"], "snapshot", verb, f"-http-addr={address}", str(archive)]

    subprocess.run(command("save"), stdout=subprocess.DEVNULL, check=True)

    start = time.monotonic()
    longest = 0.0
    with subprocess.Popen(command("restore"), stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL) as restore:
        while restore.poll() is None:
            sent = time.monotonic()
            call(address, "PUT", "/v1/kv/written", sent)
            longest = max(longest, time.monotonic() - sent)
            time.sleep(WRITE_PAUSE_SECONDS)

    assert restore.returncode == 0
    print(f"{KEYS:,} keys: restored in {time.monotonic() - start:.1f} s; the slowest write took {longest:.2f} s")


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as home, Machine(Path(home) / "run") as machine:
        server = AgentProgram(machine, "n1", f"{NETWORK}.1", ["-server", "-bootstrap"])
        eventually("a write", lambda: call(f"{server.ip}:8500", "PUT", "/v1/kv/ready", 1))
        put_keys(f"{server.ip}:8500", "tree", KEYS, VALUE, TRANSACTION_KEYS)
        measure(f"{server.ip}:8500", Path(home) / "archive.snap")

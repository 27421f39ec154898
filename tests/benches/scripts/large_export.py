"""Measures `kv export` of 100,000 keys. With the path of Consul, fails unless Muster is twice as fast."""

import base64
import json
import os
import resource
import subprocess
import sys
import tempfile
import time
from pathlib import Path
from statistics import median

from support import NETWORK, AgentProgram, Machine, call, eventually, processor_seconds, put_keys

KEYS = 100_000
TRANSACTION_KEYS = 50
RUNS = 5
VALUE = base64.b64encode(b"x" * 100).decode()


def fill(address: str) -> None:
    eventually("a write", lambda: call(address, "PUT", "/v1/kv/ready", 1))
    put_keys(address, "app", KEYS, VALUE, TRANSACTION_KEYS)


def used_seconds(server: AgentProgram) -> float:
    """Returns the processor time of the server and of all commands that have ended."""
    commands = resource.getrusage(resource.RUSAGE_CHILDREN)
    return processor_seconds(server) + commands.ru_utime + commands.ru_stime


def measure(program: str, folder: Path, ip: str) -> tuple[float, float]:
    """Returns the median duration and the mean processor time of an export, in seconds."""
    with Machine(folder) as machine:
        server = AgentProgram(machine, "n1", ip, ["-server", "-bootstrap"], program)
        fill(f"{ip}:8500")

        export = folder / "export.json"
        durations = []
        used_before = used_seconds(server)
        for _ in range(RUNS):
            with export.open("w") as output:
                start = time.monotonic()
                subprocess.run([program, "kv", "export", f"-http-addr={ip}:8500", "app/"], stdout=output, check=True)
                durations.append(time.monotonic() - start)
        used = (used_seconds(server) - used_before) / RUNS

        assert len(json.loads(export.read_text())) == KEYS
        print(f"{Path(program).name}: {median(durations):.2f} s, and {used:.2f} s of processor time")
        return median(durations), used


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as home:
        own = measure(os.environ["MUSTER_BINARY"], Path(home, "muster"), f"{NETWORK}.1")
        if len(sys.argv) > 1:
            consul = measure(sys.argv[1], Path(home, "consul"), f"{NETWORK}.2")
            sys.exit(any(2 * ours > theirs for ours, theirs in zip(own, consul, strict=True)))

"""Measures how long a template of a service with 5,000 instances takes to follow each of 100 changes."""

import json
import os
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from statistics import median

from support import NETWORK, PATIENCE, Agent, Machine, Program

INSTANCES, CHANGES, LIMIT = 5000, 100, 1.0


def register(server: Agent, number: int, port: int) -> None:
    service = {"Service": "big", "Port": port, "Tags": ["blue", "http"], "Meta": {"version": "1.2.3", "zone": "a"}}
    checks = [{"Name": name, "CheckID": name, "ServiceID": "big", "Status": "passing"} for name in ("live", "ready")]
    body = {"Node": f"host-{number}", "Address": "127.0.0.1", "Service": service, "Checks": checks}
    server.put("/v1/catalog/register", body)


def seconds_until(file: Path, text: str) -> float:
    start = time.monotonic()
    while not (file.exists() and text in file.read_text()):
        assert time.monotonic() < start + PATIENCE, f"{file} lacks {text}"
        time.sleep(0.01)
    return time.monotonic() - start


def measure(machine: Machine) -> list[float]:
    server, file, settings = Agent(machine, 1), machine.folder / "big.txt", machine.folder / "client.json"
    with ThreadPoolExecutor(16) as pool:
        list(pool.map(lambda number: register(server, number, 80), range(INSTANCES)))
    template = {"contents": '{{ range service "big" }}{{ .Node }}:{{ .Port }} {{ end }}', "destination": str(file)}
    settings.write_text(json.dumps({"template": [template], "data_dir": str(machine.folder / "client")}))
    flags = ["-node=client", f"-bind={NETWORK}.2", f"-client={NETWORK}.2", f"-retry-join={server.ip}"]
    Program(machine, "client", [os.environ["MUSTER_BINARY"], "agent", *flags, f"-config-file={settings}"])
    seconds_until(file, ":80 ")
    delays = []
    for number in range(0, INSTANCES, INSTANCES // CHANGES):
        register(server, number, 81)
        delays.append(seconds_until(file, f"host-{number}:81 "))
    return delays


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as home, Machine(Path(home, "agents")) as machine:
        delays = measure(machine)
    print(f"{CHANGES} changes of {INSTANCES} instances: median {median(delays):.2f} s, longest {max(delays):.2f} s")
    sys.exit(max(delays) > LIMIT)

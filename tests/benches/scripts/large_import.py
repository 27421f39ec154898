"""Measures whether importing 10,000 files takes at most twelve times as long as importing 1,000."""

import os
import subprocess
import sys
import tempfile
import time
from pathlib import Path
from statistics import median
from zipfile import ZipFile

from support import Agent, Machine, call, eventually

SIZES, RUNS, LIMIT = (1_000, 10_000), 3, 12.0


def archive(folder: Path, count: int, version: int) -> Path:
    """Writes an export of Nacos. All its files are in one group, which is the largest app that can exist."""
    path, names = folder / f"{count}-{version}.zip", [f"service-{number}.yml" for number in range(count)]
    with ZipFile(path, "w") as export:
        for name in names:
            export.writestr(f"SHOP/{name}", "".join(f"key{key}: {name} {version}\n" for key in range(20)))
        items = (f"- {{dataId: {name}, group: SHOP, type: yaml}}\n" for name in names)
        export.writestr(".metadata.yml", "metadata:\n" + "".join(items))
    return path


def seconds(server: Agent, namespace: str, path: Path, count: int) -> float:
    flags = [f"-http-addr={server.address}", f"-namespace={namespace}", "-split", "-yes"]
    start = time.monotonic()
    output = subprocess.check_output([os.environ["MUSTER_BINARY"], "appconfig", "import", *flags, path], text=True)
    assert f"Published {count} of {count} files" in output, output[-200:]
    return time.monotonic() - start


def measure(machine: Machine) -> dict[tuple[str, int], list[float]]:
    server, times = Agent(machine, 1), {}
    for run in range(RUNS):
        for count in SIZES:
            namespace = f"run{run}-{count}"
            eventually("a namespace", lambda: call(server.address, "PUT", "/v1/namespace", {"Name": namespace}))
            for version, kind in enumerate(("new", "changed")):
                path = archive(machine.folder, count, version)
                times.setdefault((kind, count), []).append(seconds(server, namespace, path, count))
    return times


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as home, Machine(Path(home, "agents")) as machine:
        times, ratios = measure(machine), []
    for kind in ("new", "changed"):
        few, many = (median(times[kind, count]) for count in SIZES)
        ratios.append(many / few)
        print(f"{kind} files: {few:.2f} s for {SIZES[0]}, {many:.2f} s for {SIZES[1]}, {many / few:.1f} times as long")
    sys.exit(max(ratios) > LIMIT)

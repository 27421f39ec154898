"""Starts Kubernetes, and runs the scenarios: main.py FOLDER [NAME…]. `run` prepares the folder and the namespaces.

A scenario is a function `test_…` that gets a release which is not installed yet.
"""

import sys
import time
import traceback
from collections.abc import Callable
from pathlib import Path

import applications
import changes
import installing
import neighbours
import recovery
from cluster import Cluster
from release import Release
from support import Machine

MODULES = [installing, applications, neighbours, changes, recovery]


def select(texts: list[str]) -> dict[str, Callable[[Release], None]]:
    found = {name: value for module in MODULES for name, value in vars(module).items() if name.startswith("test_")}
    return {name: found[name] for name in found if not texts or any(text in name for text in texts)}


def run_scenarios(cluster: Cluster, scenarios: dict[str, Callable[[Release], None]]) -> int:
    """Prints the result of each scenario, and returns the number of failures."""
    failed = 0
    for name, scenario in scenarios.items():
        started = time.monotonic()
        try:
            with Release(cluster, "-".join(name.split("_")[1:4])) as release:
                scenario(release)
            print(f"ok      {name} ({time.monotonic() - started:.0f} s)", flush=True)
        except Exception:
            failed += 1
            print(f"FAILED  {name}\n{traceback.format_exc()}Logs: {cluster.machine.folder}", flush=True)
    print(f"{len(scenarios) - failed} passed, {failed} failed")
    return failed


def main() -> None:
    folder, scenarios = Path(sys.argv[1]), select(sys.argv[2:])
    if not scenarios:
        sys.exit("error: no scenario was selected")

    with Machine(folder / "logs") as machine:
        try:
            cluster = Cluster(machine, folder / "data", folder / "images.tar")
        except (AssertionError, RuntimeError) as error:
            sys.exit(f"error: Kubernetes does not start on this machine: {error}\nLogs: {machine.folder}")
        sys.exit(run_scenarios(cluster, scenarios) > 0)


if __name__ == "__main__":
    main()

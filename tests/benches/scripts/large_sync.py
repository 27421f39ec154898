"""Measures the import from Kubernetes: scripts/test measure large_sync [SERVICES]

The default is 5,000 Services, each with 10 endpoints. `MUSTER_BINARY` names the program. kube-apiserver and etcd come
from PATH, or from where `scripts/test programs` has put them. The exit code is 1 if a goal is missed.
"""

import os
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path
from statistics import median

from kube_cluster import ApiServer, services_path, slices_path, start_etcd
from support import Agent, Machine, Program, eventually

ENDPOINTS, FEW_SERVICES, CHANGES, WRITERS = 10, 50, 200, 4
FIRST_SECONDS_MAX, MEBIBYTES_MAX, DELAY_SECONDS_MAX = 60, 200, 0.2
# Allows for noise in the comparison of processor times.
COST_FACTOR_MAX = 1.5


@dataclass
class Figures:
    first_seconds: float
    mebibytes: float
    delays: list[float]
    # Processor seconds for one change, of the sync and of the agent.
    costs: tuple[float, float]


def endpoints(number: int, first_is_ready: bool = True) -> list[dict]:
    return [
        {
            "addresses": [f"10.{pod}.{number // 250}.{number % 250}"],
            "conditions": {"ready": first_is_ready or pod > 0},
            "nodeName": f"node-{(number + pod) % 500}",
            "zone": f"zone-{pod % 3}",
            "targetRef": {"kind": "Pod", "namespace": "default", "name": f"app-{number}-{pod}"},
        }
        for pod in range(ENDPOINTS)
    ]


def create(api: ApiServer, numbers: range) -> None:
    connection = api.connect()
    for number in numbers:
        name = f"app-{number}"
        spec = {"selector": {"app": name}, "ports": [{"name": "http", "port": 80}]}
        api.call("POST", services_path("default"), {"metadata": {"name": name}, "spec": spec}, connection)
        metadata = {"name": name, "labels": {"kubernetes.io/service-name": name}}
        body = {"metadata": metadata, "addressType": "IPv4", "ports": [{"name": "http", "port": 8080}]}
        api.call("POST", slices_path("default"), {**body, "endpoints": endpoints(number)}, connection)


def processor_seconds(program: Program) -> float:
    threads = Path(f"/proc/{program.process.pid}/task").glob("*/schedstat")
    return sum(int(thread.read_text().split()[0]) for thread in threads) / 1e9


def wait_for_rest(sync: Program) -> None:
    """The sync reads its writes back, and looks at each service again after 10 s. That is no cost of later changes."""
    used = []
    # The work is done when two periods in a row are about equally quiet.
    while len(used) < 2 or used[-1] > 1 or used[-2] > 2 * used[-1]:
        before = processor_seconds(sync)
        time.sleep(11)
        used.append(processor_seconds(sync) - before)


def change(api: ApiServer, agent: Agent, number: int, is_ready: bool) -> float:
    """Returns the seconds from the API server's response until a blocking query shows the change."""
    path = f"/v1/health/service/app-{number}?passing"
    index = max(check["ModifyIndex"] for entry in agent.get(path.removesuffix("?passing")) for check in entry["Checks"])
    api.call("PATCH", f"{slices_path('default')}/app-{number}", {"endpoints": endpoints(number, is_ready)})
    start = time.monotonic()
    while len(agent.get(f"{path}&index={index}&wait=1s")) != ENDPOINTS - (not is_ready):
        assert time.monotonic() < start + 30, f"the change of app-{number} does not arrive"
    return time.monotonic() - start


def measure(machine: Machine, api: ApiServer, services: int) -> Figures:
    agent = Agent(machine, 1)
    command = [os.environ["MUSTER_BINARY"], "sync", "services", f"-http-addr={agent.address}", "-import=app-*", "kubernetes://"]
    start, sync = time.monotonic(), Program(machine, "sync", command, {"KUBECONFIG": api.kubeconfig("sync")})
    eventually("the first sync", lambda: agent.get("/v1/health/service/muster-sync?passing"), patience=1800)
    first = time.monotonic() - start
    wait_for_rest(sync)
    first_costs = [processor_seconds(program) for program in (sync, agent)]
    for number in range(services):
        assert len(agent.get(f"/v1/health/service/app-{number}?passing")) == ENDPOINTS, number
    before = [processor_seconds(program) for program in (sync, agent)]
    numbers = [step * 2 * services // CHANGES for step in range(CHANGES // 2)]
    delays = [change(api, agent, number, is_ready) for number in numbers for is_ready in (False, True)]
    costs = tuple((processor_seconds(program) - old) / CHANGES for program, old in zip((sync, agent), before))
    peak = Path(f"/proc/{sync.process.pid}/status").read_text().split("VmHWM:")[1].split()[0]
    figures = Figures(first, int(peak) / 1024, delays, costs)
    print(
        f"{services * ENDPOINTS} endpoints in {services} Services\n"
        f"  first sync: {first:.1f} s, at most {figures.mebibytes:.0f} MiB; "
        f"processor time {first_costs[0]:.1f} s in the sync, {first_costs[1]:.1f} s in the agent\n"
        f"  one change: median {median(delays) * 1000:.0f} ms, longest of {CHANGES} {max(delays) * 1000:.0f} ms; "
        f"processor time {costs[0] * 1000:.2f} ms in the sync, {costs[1] * 1000:.2f} ms in the agent",
        flush=True,
    )
    return figures


def main(services: int, home: Path) -> list[str]:
    """Returns the goals that are missed."""
    results = []
    with Machine(home / "kubernetes") as cluster:
        api = ApiServer(cluster, [start_etcd(cluster)], {})
        for start, end in ((0, FEW_SERVICES), (FEW_SERVICES, services)):
            with ThreadPoolExecutor(WRITERS) as pool:
                list(pool.map(lambda first: create(api, range(first, end, WRITERS)), range(start, start + WRITERS)))
            with Machine(home / f"muster-{len(results)}") as machine:
                results.append(measure(machine, api, end))
    few, many = results
    goals = {
        "time of the first sync": many.first_seconds < FIRST_SECONDS_MAX,
        "memory": many.mebibytes < MEBIBYTES_MAX,
        "delay of a change": max(many.delays) < DELAY_SECONDS_MAX,
        "cost of a change": sum(many.costs) < sum(few.costs) * COST_FACTOR_MAX,
    }
    return [goal for goal, is_met in goals.items() if not is_met]


if __name__ == "__main__":
    target = Path(os.environ.get("CARGO_TARGET_DIR", Path(__file__).parents[3] / "target"))
    os.environ["PATH"] += f":{target / 'test-programs/conda/bin'}"
    with tempfile.TemporaryDirectory() as folder:
        missed = main(max(FEW_SERVICES, int(sys.argv[1])) if sys.argv[1:] else 5000, Path(folder))
    sys.exit(f"missed: {', '.join(missed)}" if missed else 0)

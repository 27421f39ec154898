"""Measures the memory of three servers and a client agent under names that never return, and at rest afterwards.

Eight kinds of objects are created, read and removed at the client agent, with ACLs. The history of the catalog, which
Eureka's adapter turns on, keeps only 30 s. The arguments are the minutes of load, the minutes of rest, and
the objects of each kind in a second.
"""

import itertools
import re
import sys
import tempfile
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

from steady_memory import JSON, mebibytes
from support import NETWORK, AgentProgram, Machine, call, eventually

CLIENT = f"{NETWORK}.4"
ROOT = "11111111-1111-1111-1111-111111111111"
# Only the requests with the short-lived tokens are restricted.
ACL = f'-hcl=acl {{ enabled = true, default_policy = "deny", tokens {{ initial_management = "{ROOT}", default = "{ROOT}" }} }}'
THREADS_PER_KIND = 2
# Each file keeps its newest 1,000 releases. Files with new names would be stored data: a rollback restores a deleted file.
FILES = itertools.cycle(range(20))
SERVER_MIB_MAX = 80
CLIENT_MIB_MAX = 40


def api(method: str, path: str, body: object = None, token: str = ROOT) -> Any:
    return call(f"{CLIENT}:8500", method, f"/v1/{path}", body, {"X-Consul-Token": token})


def cycle_service(name: str) -> None:
    api("PUT", "agent/service/register", {"Name": name, "Check": {"TTL": "10m", "Status": "passing"}})
    api("GET", f"health/service/{name}?cached")
    api("PUT", f"agent/service/deregister/{name}")


def cycle_node(name: str) -> None:
    api("PUT", "catalog/register", {"Node": name, "Address": CLIENT, "Service": {"Service": name}})
    api("GET", f"catalog/node/{name}")
    api("PUT", "catalog/deregister", {"Node": name})


def cycle_lock(name: str) -> None:
    session = api("PUT", "session/create", {"TTL": "60s", "Behavior": "delete", "NodeChecks": []})["ID"]
    api("PUT", f"kv/{name}?acquire={session}", name)
    api("GET", f"kv/{name}")
    api("PUT", f"session/destroy/{session}")


def cycle_token(name: str) -> None:
    token = api("PUT", "acl/token", {"ServiceIdentities": [{"ServiceName": name}]})
    api("GET", f"catalog/service/{name}", token=token["SecretID"])
    api("DELETE", f"acl/token/{token['AccessorID']}")


def cycle_release(name: str) -> None:
    path = f"appconfig/file/jobs/{next(FILES)}.json"
    api("PUT", path, {"name": name})
    api("GET", path)
    api("DELETE", path)


def cycle_lease(name: str) -> None:
    lease = api("PUT", "catalog/register?lease=60s", {"Node": name, "Address": CLIENT, "Service": {"Service": name}})
    api("GET", f"health/service/{name}")
    api("PUT", f"catalog/lease/revoke/{lease['ID']}")


def cycle_nacos(name: str) -> None:
    query = f"serviceName={name}&ip={CLIENT}&port=80"
    for method, path in (("POST", "instance"), ("GET", "instance/list"), ("DELETE", "instance")):
        call(f"{CLIENT}:8848", method, f"/nacos/v1/ns/{path}?{query}")


def cycle_eureka(name: str) -> None:
    instance = {"instanceId": name, "app": name, "hostName": CLIENT, "ipAddr": CLIENT, "dataCenterInfo": {"name": "MyOwn"}}
    call(f"{CLIENT}:8761", "POST", f"/eureka/apps/{name}", {"instance": instance}, JSON)
    call(f"{CLIENT}:8761", "GET", f"/eureka/apps/{name}", None, JSON)
    call(f"{CLIENT}:8761", "DELETE", f"/eureka/apps/{name}/{name}")


CYCLES = [cycle_service, cycle_node, cycle_lock, cycle_token, cycle_release, cycle_lease, cycle_nacos, cycle_eureka]
NUMBERS = itertools.count()


def start_cluster(machine: Machine) -> list[AgentProgram]:
    shared = [f"-retry-join={NETWORK}.1", ACL]
    servers = [AgentProgram(machine, f"s{n}", f"{NETWORK}.{n}", [*shared, "-server", "-bootstrap-expect=3"]) for n in (1, 2, 3)]
    ports = [f'-hcl={name} {{ token = "{ROOT}" }}' for name in ("nacos", "eureka")]
    client = AgentProgram(machine, "client", CLIENT, [*shared, *ports, "-nacos-port=8848", "-eureka-port=8761"])

    eventually("the client agent is in the catalog", lambda: api("GET", "catalog/node/client"))
    eventually("files can be published", lambda: api("PUT", "appconfig/file/jobs/first.json", {}))
    api("PUT", "operator/history/catalog", {"Mode": "on", "MaxAge": "30s"})
    return [*servers, client]


def repeat_for_a_minute(cycle: Callable[[str], None], pause: float) -> int:
    """Returns the number of cycles, which is lower than planned if the cluster is too slow."""
    start = time.monotonic()
    count = 0
    while time.monotonic() < start + 60:
        cycle(f"job-{next(NUMBERS)}")
        count += 1
        time.sleep(max(0, start + count * pause - time.monotonic()))
    return count


def metrics(agent: AgentProgram) -> str:
    return call(f"{agent.ip}:8500", "GET", "/v1/agent/metrics?format=prometheus")


def describe(agent: AgentProgram) -> str:
    heap = float(metrics(agent).split("\nmuster_heap_bytes ")[1].split()[0]) / 2**20
    return f"{agent.node} {mebibytes(agent):.0f} ({heap:.0f})"


def print_holders(agents: list[AgentProgram]) -> None:
    for agent in agents:
        holders = re.findall(r'^muster_memory_bytes\{holder="(\w+)"\} (\S+)$', metrics(agent), re.MULTILINE)
        sizes = [f"{name} {float(size) / 2**20:.0f}" for name, size in holders if float(size) >= 2**20]
        print(f"holders of {agent.node}: {', '.join(sizes)}", flush=True)


def main(load_minutes: int = 20, rest_minutes: int = 20, rate: int = 20) -> int:
    cycles = CYCLES * THREADS_PER_KIND
    print("anonymous memory in MiB, with the part in use in brackets")
    with tempfile.TemporaryDirectory() as folder, Machine(Path(folder) / "agents") as machine:
        agents = start_cluster(machine)
        print("at the start:", *map(describe, agents), flush=True)

        with ThreadPoolExecutor(len(cycles)) as threads:
            for minute in range(1, load_minutes + 1):
                count = sum(threads.map(repeat_for_a_minute, cycles, itertools.repeat(THREADS_PER_KIND / rate)))
                print(f"minute {minute}, {count / len(CYCLES) / 60:.1f} a second:", *map(describe, agents), flush=True)
        *servers, client = map(mebibytes, agents)
        print_holders(agents)

        for minute in range(1, rest_minutes + 1):
            time.sleep(60)
            print(f"minute {minute} of rest:", *map(describe, agents), flush=True)
        print_holders(agents)
    return int(max(servers) > SERVER_MIB_MAX or client > CLIENT_MIB_MAX)


if __name__ == "__main__":
    sys.exit(main(*map(int, sys.argv[1:])))

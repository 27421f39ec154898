"""Restarts the agent of running applications, once after SIGTERM and once after SIGKILL. The argument is an adapter.

The applications are in the adapter's folder `restart`. Each uses one stock client, and gets the address of its agent
in AGENT and its own name in NAME. It registers once, and prints `service 2` if it sees the service `backend` with the
port 2. Likewise, it prints the `round` in the file, the value of the key, or the highest child of the znode.
"""

import os
import signal
import subprocess
import sys
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from http.client import HTTPConnection
from pathlib import Path

CLIENTS = Path(__file__).resolve().parent
sys.path.append(str(CLIENTS.parents[1] / "programs"))
from support import AgentProgram, Machine, Program, call, eventually  # noqa: E402

TOKEN = "11111111-1111-1111-1111-111111111111"
ACL = f"""-hcl=acl {{
    enabled = true, default_policy = "deny", tokens {{ initial_management = "{TOKEN}", agent = "{TOKEN}" }}
}}"""
# Seconds for which the agent stays down, so that each client finds its port closed.
DOWNTIME = 3


class Agent(AgentProgram):
    """A server with a data directory, and the changes that its clients must see."""

    def ask(self, method: str, path: str, body: object = None):
        return call(f"{self.ip}:8500", method, f"/v1/{path}", body, {"X-Consul-Token": TOKEN})

    def wait_until_ready(self) -> None:
        # Deleting a file needs a leader and the newest state version.
        eventually("the agent accepts writes", lambda: self.ask("DELETE", "appconfig/file/none/none") is not None)

    def change_service(self, number: int) -> None:
        service = {"Service": "backend", "Port": number}
        self.ask("PUT", "catalog/register", {"Node": "backend", "Address": "192.0.2.9", "Service": service})

    def change_file(self, number: int) -> None:
        connection = HTTPConnection(self.ip, 8500, timeout=30)
        path = "/v1/appconfig/file/shop/application.properties"
        connection.request("PUT", path, f"round={number}", {"X-Consul-Token": TOKEN})
        assert connection.getresponse().status == 200
        connection.close()

    def change_key(self, number: int) -> None:
        self.ask("PUT", "kv/round", number)

    def change_znode(self, number: int) -> None:
        from kazoo.client import KazooClient

        client = KazooClient(self.ip)
        client.start(60)
        client.ensure_path(f"/rounds/{number}")
        client.stop()

    def has_instance(self, name: str) -> object:
        return self.ask("GET", f"health/service/{name}?passing")

    def has_key(self, name: str) -> object:
        return self.ask("GET", f"kv/applications/{name}")

    def has_znode(self, name: str) -> object:
        return self.ask("GET", f"znodes/applications/{name}")


@dataclass
class Adapter:
    flags: list[str]
    # The command of each application, by its name.
    applications: dict[str, str]
    # What the applications follow: service, file, key or znode.
    subjects: list[str]
    # Finds the registration of an application, if these clients can register.
    is_registered: Callable[[Agent, str], object] | None = None
    # Seconds after which a registration is gone unless its client has renewed it.
    lease: int = 0


ADAPTERS = {
    "apollo": Adapter(
        ["-apollo-port=8080"],
        dict.fromkeys(["apollo-client-python", "apollo-python", "apollocfg"], "python {}/python_clients.py")
        | dict.fromkeys(["ctrip-apollo", "ctrip-apollo-client"], "node {}/node_clients.js"),
        ["file"],
    ),
    "etcd": Adapter(
        ["-etcd-port=2379"],
        dict.fromkeys(["aetcd", "etcd3", "etcd3gw"], "python {}/python_clients.py")
        | {"etcd3-node": "node {}/node_client.js", "etcdctl": "bash {}/etcdctl.sh"},
        ["key"],
        Agent.has_key,
        lease=35,
    ),
    "eureka": Adapter(
        ["-eureka-port=8761"],
        {"py-eureka-client": "python {}/python_client.py", "eureka-js-client": "node {}/node_client.js"},
        ["service"],
        Agent.has_instance,
        lease=25,
    ),
    "nacos": Adapter(
        ["-nacos-port=8848", ACL],
        {"python1": "python {}/python1.py", "python3": "python {}/python3.py", "node": "node {}/node.js"},
        ["service", "file"],
        Agent.has_instance,
        lease=50,
    ),
    "polaris": Adapter(
        ["-polaris-port=8091"], {"polaris-go": "polaris-application"}, ["service", "file"], Agent.has_instance, lease=15
    ),
    "spring": Adapter(
        ["-spring-config-port=8888"],
        dict.fromkeys(["config-client", "configserver-py"], "python {}/python_clients.py")
        | dict.fromkeys(["cloud-config-client", "spring-cloud-config"], "node {}/node_clients.js"),
        ["file"],
    ),
    "zookeeper": Adapter(
        ["-zookeeper-port=2181"], {"kazoo": "python {}/kazoo_client.py"}, ["znode"], Agent.has_znode, lease=35
    ),
}


class Restart:
    """One agent with all applications of an adapter. `failures` has the first failure of each application."""

    def __init__(self, machine: Machine, adapter_name: str, ip: str) -> None:
        self.adapter, self.failures = ADAPTERS[adapter_name], {}
        self.agent = Agent(machine, "agent", ip, ["-server", "-bootstrap", *self.adapter.flags])
        self.agent.wait_until_ready()
        self.change(1)
        self.applications = {}
        for name, command in self.adapter.applications.items():
            words = [word.format(CLIENTS / adapter_name / "restart") for word in command.split()]
            variables = {key: os.environ[key] for key in ("CLIENTS_HOME", "NODE_PATH", "PYTHONDONTWRITEBYTECODE")}
            variables |= {"AGENT": ip, "NAME": name, "TOKEN": TOKEN, "PYTHONUNBUFFERED": "1"}
            # Some clients write their caches into the current folder.
            self.applications[name] = Program(machine, name, ["env", "-C", machine.folder, *words], variables)

    def run(self, stop: signal.Signals) -> None:
        self.expect(1)
        self.agent.end(stop)
        time.sleep(DOWNTIME)
        self.agent.start()
        self.agent.wait_until_ready()
        leases_end = time.monotonic() + self.adapter.lease
        self.change(2)
        self.expect(2)
        # So far, the registrations could be those on the disk, and a client could have read the change as it connected.
        time.sleep(max(0, leases_end - time.monotonic()))
        self.change(3)
        self.expect(3)

    def change(self, number: int) -> None:
        for subject in self.adapter.subjects:
            getattr(self.agent, f"change_{subject}")(number)

    def expect(self, number: int) -> None:
        """Waits until each application has seen the changes with this number, and is registered."""

        def check(name: str) -> None:
            log = self.applications[name].log
            try:
                for line in (f"{subject} {number}" for subject in self.adapter.subjects):
                    eventually(f"it prints '{line}'", lambda: line in log.read_text().splitlines())
                if self.adapter.is_registered:
                    eventually(f"it is registered in round {number}", lambda: self.adapter.is_registered(self.agent, name))
            except AssertionError as error:
                self.failures[name] = f"{error}\nThe end of {log}:\n{log.read_text()[-1500:]}"

        with ThreadPoolExecutor(len(self.applications)) as threads:
            list(threads.map(check, self.applications.keys() - self.failures.keys()))


def main(adapter_name: str) -> bool:
    # The clients of Nacos look for an address of their own that is not a loopback address.
    subprocess.run(["ip", "address", "add", "192.0.2.1/32", "dev", "lo"], check=True)
    stops = {"127.0.0.2": signal.SIGTERM, "127.0.0.3": signal.SIGKILL}

    def failures_at(ip: str) -> dict[str, str]:
        with Machine(Path(os.environ["CLIENTS_WORK"]) / stops[ip].name) as machine:
            restart = Restart(machine, adapter_name, ip)
            restart.run(stops[ip])
            return restart.failures

    with ThreadPoolExecutor(len(stops)) as threads:
        results = list(threads.map(failures_at, stops))
    names = ADAPTERS[adapter_name].applications
    for stop, failures in zip(stops.values(), results):
        for name in names:
            print(f"{adapter_name}: {name} after {stop.name}:", f"FAILED: {failures[name]}" if name in failures else "ok")
    failed = sum(map(len, results))
    print(f"restarts: {len(stops) * len(names) - failed} passed, {failed} failed")
    return failed == 0


if __name__ == "__main__":
    sys.exit(not main(sys.argv[1]))

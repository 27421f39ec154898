"""Writes what no program keeps alive: files, external services and persistent instances of Nacos."""

from contextlib import suppress
from itertools import count
from math import inf
from urllib.parse import urlencode

from support import eventually

from agents import Agent, Cluster
from callers import FILE
from history import Client

TIMEOUT = 10
NETWORK = "10.99.3"


class Writer:
    def __init__(self, cluster: Cluster) -> None:
        self.cluster, self.recorder, self.releases = cluster, cluster.recorder, count(1)
        self.recorder.history.clients["writer"] = Client(list(self.recorder.history.agents), patience=TIMEOUT)

    def write(self, agent: Agent, change: tuple[str, str, str], method: str, path: str, body: object = None) -> bool:
        """Sends one request, records it as this change, and returns whether it succeeded."""
        role = "provider-persistent" if change[1] == "persistent" else "root"
        recorded = self.recorder.change("writer", *change, agent.name)
        with suppress(OSError):
            self.cluster.client(agent, role, TIMEOUT).send(method, path, body)
            recorded.done = self.recorder.now()
        return recorded.done < inf

    def publish(self, agent: Agent) -> bool:
        content = f"release-{next(self.releases)}"
        return self.write(agent, ("publish", "file", content), "POST", f"{FILE}&content={content}")

    def register_external(self, agent: Agent, name: str) -> None:
        address = f"{NETWORK}.100"
        body = {"Node": "database", "Address": address, "Service": {"Service": name, "Address": address, "Port": 80}}
        path = f"/v1/catalog/register?ns={self.cluster.namespace_of(name)}"
        eventually(
            f"{name} is registered", lambda: self.write(agent, ("register", name, address), "PUT", path, body=body)
        )

    def change_persistent(self, agent: Agent, action: str, number: int) -> bool:
        address, method = f"{NETWORK}.{number}", "POST" if action == "register" else "DELETE"
        query = urlencode({"serviceName": "persistent", "ip": address, "port": 80, "ephemeral": "false"})
        return self.write(agent, (action, "persistent", address), method, f"/nacos/v1/ns/instance?{query}")

    def prepare_persistent(self) -> None:
        """Registers an instance through each agent, which so learns that the token may write."""
        cluster = self.cluster
        for number, agent in ((1, cluster.caller), (2, cluster.provider), (3, cluster.spare)):
            eventually("a persistent instance", lambda: self.change_persistent(agent, "register", number))
            query = urlencode(
                {"serviceName": "persistent", "clusterName": "DEFAULT", "healthChecker": '{"type":"NONE"}'}
            )
            eventually("no checks", lambda: cluster.admin.send("PUT", f"/nacos/v1/ns/cluster?{query}"))

    def replace_persistent(self, agent: Agent, old: int, new: int) -> None:
        self.change_persistent(agent, "remove", old)
        self.change_persistent(agent, "register", new)

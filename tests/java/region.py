"""A datacenter from `muster init` in a network namespace of its own, with the team `shop`."""

import json
from contextlib import AbstractContextManager
from typing import Any

from init_cluster import InitCluster
from support import Machine, call, eventually
from wan import Wan

PASSWORD = "battery-staple"


class Region(InitCluster):
    """Follows "Add a datacenter" of the page on production. `dc1` is the primary one, and must be made first."""

    def __init__(self, machine: Machine, wan: Wan, number: int, servers: int, server_settings: str = "") -> None:
        self.name, self.wan = f"dc{number}", wan
        own = Machine(machine.folder / self.name)
        own.programs = machine.programs
        network = f"10.{number}.0"
        wan.add(self.name, network)

        options = ["-dir=muster-cluster", f"-datacenter={self.name}", "-adapter=nacos,xds"]
        options += ["-primary=../dc1/muster-cluster"] if number > 1 else []
        with self.inside():
            super().__init__(own, server_settings, *options, network=network, servers=servers)

        if number == 1:
            self.muster("team", "create", "shop", "-user=ann", "-password-file=-", stdin=PASSWORD)
            self.muster("acl", "user", "create", "-name=shop-app", "-role-name=shop-app", "-password-file=-", stdin=PASSWORD)
        else:
            eventually("the team's user is copied", lambda: "shop-app" in self.muster("acl", "user", "list"))
            self.muster("team", "create", "shop", "-user=ann")
        self.local_token = self.create_app_token("-local")

    def inside(self) -> AbstractContextManager[None]:
        return self.wan.inside(self.name)

    def create_app_token(self, *flags: str) -> str:
        return json.loads(self.muster("acl", "token", "create", "-role-name=shop-app", "-format=json", *flags))["SecretID"]

    def put(self, path: str, body: object = None) -> Any:
        """Writes in the team's namespace, as the administrator."""
        return call(f"{self.servers[0].ip}:8500", "PUT", f"{path}?ns=shop", body, {"X-Consul-Token": self.management})

    def write_rules(self, service: str, rules: dict[str, Any]) -> None:
        self.muster("traffic", "write", "-namespace=shop", service, "-", stdin=json.dumps(rules))

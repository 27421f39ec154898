"""Two PostgreSQL servers whose primary Patroni elects through etcd's JSON gateway, or through ZooKeeper's protocol."""

import json
import os
import time

from support import NETWORK, EtcdServers, Program, call, eventually, request
from zookeeper.servers import zookeeper_servers

# Seconds after which the lease of a primary ends. It is the least that Patroni allows.
TTL = 20


class Patroni(Program):
    def __init__(self, machine, number, store):
        self.name, ip = f"pg{number}", f"{NETWORK}.{number}"
        self.address = f"{ip}:8008"
        parameters = {"fsync": "off", "unix_socket_directories": ""}
        settings = {
            "scope": "shop",
            "name": self.name,
            "restapi": {"listen": self.address, "connect_address": self.address},
            **store,
            "bootstrap": {"dcs": {"ttl": TTL, "loop_wait": 2, "retry_timeout": 9}, "initdb": ["no-sync", {"auth": "trust"}]},
            "postgresql": {
                "listen": f"{ip}:5432",
                "connect_address": f"{ip}:5432",
                "data_dir": str(machine.folder / self.name),
                "pgpass": str(machine.folder / f"{self.name}.pgpass"),
                "authentication": {"superuser": {"username": "postgres"}, "replication": {"username": "postgres"}},
                "pg_hba": [f"host {database} all 127.0.0.0/8 trust" for database in ("all", "replication")],
                "parameters": parameters,
            },
            "watchdog": {"mode": "off"},
        }
        file = machine.folder / f"{self.name}.yml"
        file.write_text(json.dumps(settings))
        # PostgreSQL refuses to run as root. The process namespace ends it together with Patroni.
        wrap = ["unshare", "--map-user=nobody", f"--map-group={os.getgid()}", "--pid", "--mount-proc", "--kill-child"]
        super().__init__(machine, self.name, [*wrap, "patroni", file])

    def has_role(self, role):
        return request(self.address, "GET", f"/{role}")[0] == 200


class PatroniScenarios:
    """Subclasses have `machine`, `servers`, the settings `store`, and `leader`."""

    def test_patroni_starts_a_primary_and_a_replica(self):
        self.first = Patroni(self.machine, 4, self.store(0))
        eventually("a primary", lambda: self.first.has_role("primary"))
        self.second = Patroni(self.machine, 5, self.store(1))
        eventually("a replica", lambda: self.second.has_role("replica"))
        assert self.leader() == "pg4"

    def test_primary_stays_when_the_leader_is_killed(self):
        with self.servers.without_leader():
            end = time.monotonic() + TTL + 5
            while time.monotonic() < end:
                assert self.first.has_role("primary") and not self.second.has_role("primary")
                time.sleep(0.5)
        assert self.leader() == "pg4"

    def test_switchover_exchanges_the_roles(self):
        call(self.first.address, "POST", "/switchover", {"leader": "pg4", "candidate": "pg5"})
        eventually("the new roles", lambda: self.second.has_role("primary") and self.first.has_role("replica"))
        assert self.leader() == "pg5"

    def test_replica_is_promoted_when_the_primary_is_killed(self):
        self.second.kill()
        eventually("the failover", lambda: self.first.has_role("primary"))
        assert self.leader() == "pg4"


class PatroniOnEtcdScenarios(PatroniScenarios):
    def __init__(self, machine):
        self.machine, self.servers = machine, EtcdServers(machine)

    def store(self, number):
        # Patroni learns the other servers from the list of members.
        return {"etcd3": {"host": self.servers.endpoints[number]}}

    def leader(self):
        """Reads Patroni's key through Consul's API."""
        return self.servers.get("/v1/kv/%2Fservice/shop/leader?raw")


class PatroniOnZooKeeperScenarios(PatroniScenarios):
    def __init__(self, machine):
        self.machine, self.servers = machine, zookeeper_servers(machine)

    def store(self, _):
        return {"zookeeper": {"hosts": self.servers.endpoints}}

    def leader(self):
        return self.servers.read("/service/shop/leader").decode()

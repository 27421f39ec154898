"""Spring Cloud Consul and `muster lock` with a team's account, while other people change its permissions."""

import time
from typing import Any

from init_cluster import MUSTER, InitCluster
from shop import Application
from support import PATIENCE, Machine, Program, call, eventually

TOKEN_TTL = 2
# Seconds for which the programs are observed after a change. The agent learns of it, and the TTL of a check passes.
OBSERVED = 12
OLD_RULES = 'key_prefix "jobs/" { policy = "write" } session_prefix "" { policy = "write" }'
OPTIONS = [
    "discovery.ip-address=127.0.0.1",
    "discovery.heartbeat.enabled=true",
    "discovery.heartbeat.ttl=6s",
    "config.watch.wait-time=2",
]


class TeamScenarios:
    def __init__(self, machine: Machine) -> None:
        self.machine, self.cluster = machine, InitCluster(machine)
        self.agents = [self.cluster.add_client(name, f'acl {{ token_ttl = "{TOKEN_TTL}s" }}') for name in ("a", "b")]
        muster = self.cluster.muster
        for team, owner in [("shop", "ann"), ("pay", "eve")]:
            muster("team", "create", team, f"-user={owner}", "-password-file=-", stdin="battery-staple")
        muster("acl", "policy", "create", "-name=old", f"-rules={OLD_RULES}")
        muster("acl", "user", "create", "-name=shop-app", "-role-name=shop-app", "-password-file=-", stdin="battery-staple")
        for user, file in [("shop-app", "prices.token"), ("eve", "eve.token")]:
            muster("login", f"-user={user}", "-password-file=-", f"-token-sink-file={file}", stdin="battery-staple")

        self.cents = 350
        muster("kv", "put", "-namespace=shop", "config/prices/cents.tea", str(self.cents))
        self.prices = Application("prices", self.agents[0], *(f"-Dspring.cloud.consul.{option}" for option in OPTIONS))
        eventually("the first heartbeat", lambda: self.check()["Status"] == "passing")
        assert self.check()["Type"] == "ttl", self.check()
        self.check_index = self.check()["ModifyIndex"]

        self.holder = self.start_lock("holder", 0)
        eventually("the lock is held", lambda: "running" in self.holder.log.read_text())

    def start_lock(self, name: str, agent: int) -> Program:
        flags = [f"-http-addr={self.agents[agent].ip}:8500", f"-token-file={self.machine.folder / 'prices.token'}"]
        return Program(self.machine, name, [MUSTER, "lock", *flags, "jobs/report", "echo running; exec sleep 3600"])

    def check(self) -> dict[str, Any]:
        return self.agents[0].get("/v1/health/checks/prices?ns=shop")[0]

    def assert_undisturbed(self, name: str) -> None:
        """Starts a rival for the lock at the other agent, and observes all programs."""
        rival = self.start_lock(name, 1)
        time.sleep(OBSERVED)

        assert self.check()["ModifyIndex"] == self.check_index, self.check()
        assert "OperationException" not in self.prices.log.read_text()
        assert self.holder.process.poll() is None, self.holder.log.read_text()
        assert rival.process.poll() is None and "running" not in rival.log.read_text(), rival.log.read_text()
        rival.process.terminate()
        rival.process.wait(PATIENCE)

        self.cents += 1
        self.cluster.muster("kv", "put", "-namespace=shop", "config/prices/cents.tea", str(self.cents))
        eventually("the new price", lambda: call(f"127.0.0.1:{self.prices.port}", "GET", "/prices/tea")["cents"] == self.cents)

    def test_another_team_shares_its_catalog(self) -> None:
        self.cluster.muster("team", "grant", "pay", "-user=shop-app", "-role=reader", "-token-file=eve.token")
        self.assert_undisturbed("rival-after-grant")
        self.cluster.muster("catalog", "services", "-namespace=pay", "-token-file=prices.token")

    def test_a_marked_account_gets_and_loses_rights_in_default(self) -> None:
        update = ("acl", "user", "update", "-name=shop-app")
        self.cluster.muster(*update, "-policy-name=shop-home")

        self.cluster.muster(*update, "-policy-name=old")
        self.assert_undisturbed("rival-with-old-rights")

        self.cluster.muster(*update, "-no-merge", "-role-name=shop-app", "-policy-name=shop-home")
        self.assert_undisturbed("rival-without-old-rights")

"""The locks of Nacos's client 3.3, next to those of 3.2."""

import time

from init_cluster import InitAgent, InitCluster
from jvm import ClientJvm, JavaObject
from support import Machine, eventually

# Seconds after which a lock expires unless its client renews it, and between two such renewals.
HOLD_TIME = 30
RENEWAL_PAUSE = 10


class NacosLockScenarios:
    """One server and two client agents. Each owner has only the address of one agent, unless a scenario says so."""

    def __init__(self, machine: Machine) -> None:
        self.cluster = InitCluster(machine, servers=1)
        self.agents = [self.cluster.add_client(name, "ports { nacos = 8848 }") for name in ("a", "b")]
        self.token = self.cluster.create_token("locks", 'key_prefix "nacos/locks/" { policy = "write" }')["SecretID"]
        self.jvm = ClientJvm(machine, "nacos3", "NacosLockOwner")
        self.ann, self.bob = (self.connect(self.jvm, agent) for agent in self.agents)

    def test_a_reentrant_lock_is_free_after_as_many_releases(self) -> None:
        assert [self.ann.tryLock("report"), self.ann.tryLock("report")] == ["true", "true"]
        for _ in range(2):
            assert self.bob.tryLock("report") == "false"
            self.ann.unlock("report")
        assert self.bob.tryLock("report") == "true"
        self.bob.unlock("report")

    def test_a_waiter_that_gives_up_leaves_the_queue(self) -> None:
        assert self.ann.tryLock("once") == "true"
        assert self.bob.tryLock("once", 500) == "false"
        assert self.waiters("once") == 0
        self.ann.unlock("once")
        assert self.ann.tryLock("once") == "true"

    def test_waiters_get_the_lock_in_their_order(self) -> None:
        owners = [self.connect(self.jvm, agent) for agent in self.agents * 2]
        assert owners[0].tryLock("order") == "true"
        for count, owner in enumerate(owners[1:], 1):
            owner.startLock("order")
            eventually("one more waits", lambda wanted=count: self.waiters("order") == wanted)
        for number, holder in enumerate(owners[:-1], 1):
            assert {owner.backgroundState() for owner in owners[number:]} == {"RUNNING"}
            holder.unlock("order")
            owners[number].expect("SUCCESS", "backgroundState")

    def test_contending_owners_exclude_each_other_and_miss_no_turn(self) -> None:
        owners = [self.connect(self.jvm, agent) for agent in self.agents * 2]
        start = time.monotonic()
        for owner in owners:
            owner.startCounting("counter", 25)
        for owner in owners:
            owner.expect("SUCCESS", "backgroundState")
        assert self.ann.counter() == "100"
        seconds = time.monotonic() - start
        print(f"        100 turns took {seconds:.1f} s")
        assert seconds < 60, "a client that misses its notice sleeps for a minute"

    def test_client_3_2_shares_its_locks_with_3_3(self) -> None:
        older = self.connect(ClientJvm(self.cluster.machine, "nacos3.2", "Nacos3Client"), self.agents[1])
        assert older.lock("invoices", 600_000) == "true"
        assert [self.ann.lockSimple("invoices", 600_000), self.ann.tryLock("invoices")] == ["false", "false"]
        assert older.unlock("invoices") == "true"

        assert self.ann.tryLock("invoices") == "true"
        assert [older.lock("invoices", 1000), older.unlock("invoices")] == ["false", "false"]
        self.ann.unlock("invoices")

        assert [self.ann.lockSimple("invoices", 600_000), self.ann.renewSimple("invoices", 1000)] == ["true", "true"]
        older.expect("true", "lock", "invoices", 1000)

    def test_locks_outlast_a_killed_agent_but_not_their_owner(self) -> None:
        moving, leaving = self.connect(self.jvm, *self.agents), self.connect(self.jvm, self.agents[1])
        assert [moving.tryLock("moving"), leaving.tryLock("leaving")] == ["true", "true"]
        leaving.close()
        assert self.bob.tryLock("leaving") == "false"

        # Ann's agent is back before her first renewal.
        assert self.ann.tryLock("restart") == "true"
        self.agents[0].kill()
        self.agents[0].start()
        self.expect_held(HOLD_TIME + RENEWAL_PAUSE, "restart", "moving")
        self.bob.expect("true", "tryLock", "leaving")

        self.ann.unlock("restart")
        moving.unlock("moving")
        assert [self.bob.tryLock("restart"), self.bob.tryLock("moving")] == ["true", "true"]

    def test_a_lock_outlasts_an_outage_of_the_servers(self) -> None:
        assert self.ann.tryLock("outage") == "true"
        with self.cluster.without(*self.cluster.servers):
            time.sleep(2 * RENEWAL_PAUSE)
        # A new leader gives each lease its whole time, and up to 10 s more.
        self.expect_held(HOLD_TIME + 2 * RENEWAL_PAUSE, "outage")
        self.ann.unlock("outage")

    def connect(self, jvm: ClientJvm, *agents: InitAgent) -> JavaObject:
        addresses = ",".join(f"{agent.ip}:8848" for agent in agents)
        return jvm.new(f"serverAddr={addresses}\nusername=any\npassword={self.token}")

    def waiters(self, name: str) -> int:
        keys = self.cluster.servers[0].get("/v1/kv/?keys&consistent")
        return sum(key.startswith(f"nacos/locks/{name}/.waiting/") for key in keys)

    def expect_held(self, seconds: int, *names: str) -> None:
        end = time.monotonic() + seconds
        while time.monotonic() < end:
            for name in names:
                assert self.bob.tryLock(name) == "false", name
            time.sleep(0.5)

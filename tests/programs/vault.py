"""Two Vaults with high availability: with Consul storage and a client agent each, and with etcd or ZooKeeper storage."""

import json
import signal
import time

from support import NETWORK, Agent, EtcdServers, Program, call, eventually, request
from zookeeper.servers import zookeeper_servers
from zookeeper.wire import NO_AUTH, Session

# Nothing contacts other machines: no update check, no telemetry, no search for a cloud's metadata.
OFFLINE = {"CHECKPOINT_DISABLE": "1", "OPTOUT_LICENSE_REPORTING": "true", "AWS_EC2_METADATA_DISABLED": "true"}
# Seconds after a fault in which the lock must not change. The servers decide earlier whether a
# session ends, and Vault renews its session twice in this time.
OBSERVATION = 16


class Vault(Program):
    def __init__(self, machine, ip, storage):
        self.address = f"{ip}:8200"
        settings = {
            "storage": storage,
            "listener": {"tcp": {"address": self.address, "tls_disable": True}},
            "api_addr": f"http://{self.address}",
            "cluster_addr": f"https://{ip}:8201",
            "disable_mlock": True,
            "telemetry": {"prometheus_retention_time": "0s"},
        }
        file = machine.folder / f"vault-{ip}.json"
        file.write_text(json.dumps(settings))
        super().__init__(machine, file.stem, ["vault", "server", f"-config={file}"], OFFLINE)
        eventually("Vault listens", self.state)

    def state(self):
        status, _ = request(self.address, "GET", "/v1/sys/health")
        return {200: "active", 429: "standby", 501: "new", 503: "sealed"}.get(status)


class VaultPair:
    """What the scenarios for all kinds of storage do with their `vaults`."""

    def initialize(self):
        keys = call(self.vaults[0].address, "PUT", "/v1/sys/init", {"secret_shares": 1, "secret_threshold": 1})
        self.token = {"X-Vault-Token": keys["root_token"]}
        for vault, state in zip(self.vaults, ("active", "standby")):
            call(vault.address, "PUT", "/v1/sys/unseal", {"key": keys["keys"][0]})
            eventually(f"Vault is {state}", lambda: vault.state() == state)

    def store_a_secret(self):
        self.initialize()
        active, standby = self.vaults
        call(active.address, "POST", "/v1/sys/mounts/secret", {"type": "kv"}, self.token)
        self.write(active, "first")
        eventually("the standby forwards", lambda: self.read(standby) == "first")
        assert call(active.address, "LIST", "/v1/secret/", headers=self.token)["data"]["keys"] == ["app"]

    def write(self, vault, value):
        call(vault.address, "PUT", "/v1/secret/app", {"value": value}, self.token)

    def read(self, vault):
        return call(vault.address, "GET", "/v1/secret/app", headers=self.token)["data"]["value"]


class VaultScenarios(VaultPair):
    def __init__(self, machine):
        self.server = Agent(machine, 1)
        self.vaults = []
        for agent in (Agent(machine, number) for number in (2, 3)):
            self.vaults.append(Vault(machine, agent.ip, {"consul": {"address": agent.address, "path": "vault/"}}))
            self.vaults[-1].agent = agent

    def test_vault_is_initialized_and_unsealed(self):
        self.initialize()

    def test_secret_is_written_and_read_through_the_standby(self):
        active, standby = self.roles()
        call(active.address, "POST", "/v1/sys/mounts/secret", {"type": "kv"}, self.token)
        self.write(active, "first")
        eventually("the standby forwards", lambda: self.read(standby) == "first")
        assert self.server.get("/v1/kv/vault/logical/?keys")

    def test_vaults_register_their_roles(self):
        for vault, tag in zip(self.roles(), ("active", "standby")):
            eventually(f"the {tag} Vault is registered", lambda: self.registered(tag) == [vault.address])

    def test_lock_is_kept_when_the_agent_is_killed_and_back_after_2_s(self):
        def crash(agent):
            agent.kill()
            time.sleep(2)
            agent.start()

        self.expect_lock_to_survive(crash)

    def test_lock_is_kept_when_the_agent_is_paused_for_5_s(self):
        def pause(agent):
            agent.process.send_signal(signal.SIGSTOP)
            time.sleep(5)
            agent.process.send_signal(signal.SIGCONT)

        self.expect_lock_to_survive(pause)

    def test_standby_takes_over_when_the_active_vault_is_killed(self):
        active, standby = self.roles()
        self.write(active, "before the failover")
        active.kill()
        eventually("the standby is active", lambda: standby.state() == "active")
        assert self.read(standby) == "before the failover"
        self.write(standby, "after the failover")
        eventually("the catalog follows", lambda: self.registered("active") == [standby.address])

    def expect_lock_to_survive(self, fault):
        active, _ = self.roles()
        before = self.lock()
        fault(active.agent)
        end = time.monotonic() + OBSERVATION
        while time.monotonic() < end:
            assert self.lock() == before, f"the lock was {before}, and is {self.lock()}"
            time.sleep(0.2)
        assert active.state() == "active"
        self.write(active, fault.__name__)
        eventually("Vault is in the catalog", lambda: self.registered("active") == [active.address])

    def roles(self):
        """Waits for an active Vault with the lock and for a standby, and returns them in this order."""

        def look():
            states = {vault.state(): vault for vault in self.vaults}
            session, _ = self.lock()
            return session and states.keys() == {"active", "standby"} and (states["active"], states["standby"])

        return eventually("one Vault is active, and one is a standby", look)

    def lock(self):
        """Returns the session that holds Vault's lock, and how often the lock was acquired."""
        [entry] = self.server.get("/v1/kv/vault/core/lock")
        return entry.get("Session"), entry["LockIndex"]

    def registered(self, tag):
        rows = self.server.get(f"/v1/health/service/vault?passing&tag={tag}")
        return [f"{row['Service']['Address']}:{row['Service']['Port']}" for row in rows]


class VaultOnEtcdScenarios(VaultPair):
    def __init__(self, machine):
        self.servers = EtcdServers(machine)
        # Vault learns the other servers from the list of members.
        storage = {"etcd": {"address": f"http://{self.servers.endpoints[0]}", "ha_enabled": "true", "path": "/vault/"}}
        self.vaults = [Vault(machine, f"{NETWORK}.{number}", storage) for number in (4, 5)]

    def test_vault_stores_a_secret_through_etcds_api(self):
        self.store_a_secret()

    def test_vault_stays_active_when_the_leader_is_killed(self):
        with self.servers.without_leader():
            end = time.monotonic() + OBSERVATION
            while time.monotonic() < end:
                assert self.vaults[1].state() != "active"
                time.sleep(0.2)
            self.write(self.vaults[0], "second")

    def test_standby_takes_over_when_the_lease_of_the_active_vault_ends(self):
        active, standby = self.vaults
        active.kill()
        eventually("the standby is active", lambda: standby.state() == "active")
        assert self.read(standby) == "second"


class VaultOnZooKeeperScenarios(VaultPair):
    def __init__(self, machine):
        self.servers = zookeeper_servers(machine)
        storage = {"address": ",".join(self.servers.endpoints), "path": "vault/"}
        storage |= {"auth_info": "digest:u:p", "znode_owner": "digest:u:Jq7wMyA/w2Vd5WIDAKdu4OIIFEQ="}
        self.vaults = [Vault(machine, f"{NETWORK}.{number}", {"zookeeper": storage}) for number in (4, 5)]

    def test_vault_stores_a_secret_in_znodes_that_only_it_may_read(self):
        self.store_a_secret()
        with Session(self.servers.endpoints[0]) as stranger:
            assert stranger.call("getData", "/vault/core/_keyring", False) == NO_AUTH

    def test_vault_works_after_the_leader_is_killed(self):
        # Vault gives up its lock whenever it loses its connection, so the roles may change.
        with self.servers.without_leader():
            eventually("a write", lambda: self.write(self.active(), "second") or True)

    def test_standby_takes_over_when_the_session_of_the_active_vault_ends(self):
        active = eventually("an active Vault", self.active)
        active.kill()
        self.vaults.remove(active)
        assert self.read(eventually("the standby is active", self.active)) == "second"

    def active(self):
        [active] = [vault for vault in self.vaults if vault.state() == "active"] or [None]
        assert active, "no Vault is active"
        return active

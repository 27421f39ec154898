"""Two Vaults with Consul storage and high availability, each with a client agent of its own."""

import json
import signal
import time

from support import Agent, Program, call, eventually, request

# Nothing contacts other machines: no update check, no telemetry, no search for a cloud's metadata.
OFFLINE = {"CHECKPOINT_DISABLE": "1", "OPTOUT_LICENSE_REPORTING": "true", "AWS_EC2_METADATA_DISABLED": "true"}
# Seconds after a fault in which the lock must not change. The servers decide earlier whether a
# session ends, and Vault renews its session twice in this time.
OBSERVATION = 16


class Vault(Program):
    def __init__(self, machine, agent):
        self.agent = agent
        self.address = f"{agent.ip}:8200"
        settings = {
            "storage": {"consul": {"address": agent.address, "path": "vault/"}},
            "listener": {"tcp": {"address": self.address, "tls_disable": True}},
            "api_addr": f"http://{self.address}",
            "cluster_addr": f"https://{agent.ip}:8201",
            "disable_mlock": True,
            "telemetry": {"prometheus_retention_time": "0s"},
        }
        file = machine.folder / f"vault-{agent.node}.json"
        file.write_text(json.dumps(settings))
        super().__init__(machine, file.stem, ["vault", "server", f"-config={file}"], OFFLINE)
        eventually("Vault listens", self.state)

    def state(self):
        status, _ = request(self.address, "GET", "/v1/sys/health")
        return {200: "active", 429: "standby", 501: "new", 503: "sealed"}.get(status)


class VaultScenarios:
    def __init__(self, machine):
        self.server = Agent(machine, 1)
        self.vaults = [Vault(machine, Agent(machine, number)) for number in (2, 3)]

    def test_vault_is_initialized_and_unsealed(self):
        keys = call(self.vaults[0].address, "PUT", "/v1/sys/init", {"secret_shares": 1, "secret_threshold": 1})
        self.token = {"X-Vault-Token": keys["root_token"]}
        for vault, state in zip(self.vaults, ("active", "standby")):
            call(vault.address, "PUT", "/v1/sys/unseal", {"key": keys["keys"][0]})
            eventually(f"Vault is {state}", lambda: vault.state() == state)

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

    def write(self, vault, value):
        call(vault.address, "PUT", "/v1/secret/app", {"value": value}, self.token)

    def read(self, vault):
        return call(vault.address, "GET", "/v1/secret/app", headers=self.token)["data"]["value"]

"""`muster sync services` with a real Consul that uses ACLs. `scripts/test migration` starts this."""

import os
import sys
import uuid
from pathlib import Path

from runner import run
from support import NETWORK, AgentProgram, Machine, ask_dns, call, eventually
from sync_scenarios import SyncScenarios

ROOT = str(uuid.uuid4())
RULES = 'service_prefix "" { policy = "write" }\nnode_prefix "" { policy = "write" }'


class ConsulSyncScenarios(SyncScenarios):
    def __init__(self, machine: Machine) -> None:
        tokens = f'tokens {{ master = "{ROOT}", agent = "{ROOT}" }}'
        settings = f'disable_update_check = true\nacl {{ enabled = true, default_policy = "deny", {tokens} }}'
        flags = ["-server", "-bootstrap", f"-hcl={settings}"]
        self.consul = AgentProgram(machine, "consul", f"{NETWORK}.2", flags, os.environ["MUSTER_TEST_CONSUL"])
        policy = {"Name": "sync", "Rules": RULES}
        self.policy = eventually("Consul has ACLs", lambda: self.ask("PUT", "/v1/acl/policy", policy))
        token = self.ask("PUT", "/v1/acl/token", {"Policies": [{"Name": "sync"}]})["SecretID"]
        super().__init__(machine, [], [f"-from-token={token}", f"consul://{self.consul.ip}"])

    def ask(self, method: str, path: str, body: object = None):
        return call(f"{self.consul.ip}:8500", method, path, body, {"X-Consul-Token": ROOT})

    def callable_there(self) -> list[tuple[int, float, str]]:
        found = [it["Service"] for it in self.ask("GET", "/v1/health/service/web?passing")]
        return sorted((it["Port"], it["Weights"]["Passing"], it["Meta"]["zone"]) for it in found)

    def test_imports_follow_checks_and_maintenance(self) -> None:
        service = {"Name": "db", "Port": 5432, "Tags": ["main"], "Check": {"TTL": "1h", "Status": "passing"}}
        self.ask("PUT", "/v1/agent/service/register", service)
        eventually("DNS has the instance", lambda: ask_dns(self.agent.ip, "main.db.service.consul", 1)[1])
        for path, ports in [
            ("check/fail/service:db", []),
            ("check/pass/service:db", [5432]),
            ("maintenance?enable=true", []),
            ("maintenance?enable=false", [5432]),
        ]:
            self.ask("PUT", f"/v1/agent/{path}")
            eventually(f"the copy follows {path}", lambda: self.ports_here("db") == ports)

    def test_token_that_loses_its_permissions_removes_nothing(self) -> None:
        self.ask("PUT", f"/v1/acl/policy/{self.policy['ID']}", {"Name": "sync", "Rules": ""})
        eventually("the sync fails", lambda: "the token needs" in self.status()["Summary"])
        assert self.ports_here("db") == [5432]
        self.ask("PUT", f"/v1/acl/policy/{self.policy['ID']}", {"Name": "sync", "Rules": RULES})


run([ConsulSyncScenarios], Path(sys.argv[1]))

"""Stock clients of xDS at a client agent, with ACLs."""

import os
import signal
import subprocess
import sys
from pathlib import Path
from urllib.parse import urlencode

sys.path.append(str(Path(__file__).resolve().parents[3] / "programs"))
from callers import Backend, Caller
from edge_cases import EdgeCases
from envoy_cases import EnvoyCases
from runner import run
from support import AgentProgram, call, eventually

ROOT = "11111111-1111-1111-1111-111111111111"
READER = "22222222-2222-2222-2222-222222222222"
ACL = f"""-hcl=acl {{
    enabled = true, default_policy = "deny", tokens {{ initial_management = "{ROOT}", agent = "{ROOT}" }}
}}"""
TESTERS = {"Name": "testers", "When": {"user": ["ann", "b.b"]}, "To": [{"Meta": {"version": "2"}}]}
STABLE = {"Name": "stable", "To": [{"Meta": {"version": "1"}}]}


class XdsScenarios:
    """Subclasses name the `client`."""

    def __init__(self, machine):
        self.machine = machine
        self.server = AgentProgram(machine, "server", "127.0.0.2", ["-server", "-bootstrap", ACL])
        flags = [f"-retry-join={self.server.ip}", "-retry-interval=1s", "-xds-port=8502", "-node-meta=zone:a", ACL]
        flags.append("-nacos-port=8848")
        # As in the packages. Otherwise, SIGTERM would take the instances of this agent out of the catalog.
        self.agent = AgentProgram(machine, "client", "127.0.0.3", [*flags, "-hcl=leave_on_terminate = false"])
        eventually("a namespace", lambda: self.ask("PUT", "namespace/shop", {}))
        services, nodes = 'service_prefix "" { policy = "read" }', 'node_prefix "" { policy = "read" }'
        rules = f'{services} {nodes} namespace "shop" {{ {services} {nodes} }}'
        self.ask("PUT", "acl/policy", {"Name": "reader", "Rules": rules})
        self.ask("PUT", "acl/token", {"SecretID": READER, "Policies": [{"Name": "reader"}]})
        self.token_file = machine.folder / "token"
        self.token_file.write_text(READER + "\n")

    def ask(self, method, path, body=None):
        return call(f"{self.agent.ip}:8500", method, f"/v1/{path}", body, {"X-Consul-Token": ROOT})

    def register_through_nacos(self, **instance):
        query = urlencode(instance | {"ip": "127.0.0.1", "ephemeral": "false", "accessToken": ROOT})
        call(f"{self.agent.ip}:8848", "POST", f"/nacos/v1/ns/instance?{query}")

    def caller(self, service, *flags):
        own = [f"-http-addr={self.agent.ip}:8500", f"-token-file={self.token_file}"]
        return Caller(self.machine, self.client, service, [*own, *flags])

    def start(self, service, name, weight=1, **meta):
        backend = Backend(name)
        instance = {"ID": f"{service}-{name}", "Name": service, "Address": "127.0.0.1", "Port": backend.port}
        instance |= {"Meta": meta, "Weights": {"Passing": weight, "Warning": weight}}
        self.ask("PUT", "agent/service/register", instance | {"Check": {"TTL": "1h", "Status": "passing"}})
        return backend

    def replace(self, caller, service, old, name, others=""):
        """Replaces one backend by a new one, as a rolling deployment does."""
        new = self.start(service, name)
        caller.expect(f"{old.name} {name} {others}")
        self.ask("PUT", f"agent/service/deregister/{service}-{old.name}")
        caller.expect(f"{name} {others}")
        old.stop()
        return new

    def write_rules(self, service, **rules):
        self.ask("PUT", f"traffic/rules/{service}", rules)

    def lacks_breaker(self):
        is_java = self.client.startswith("java")
        if is_java:
            print(f"        {self.client}: this client gets no breaker")
        return is_java

    def test_a_service_appears_when_it_is_registered_in_the_namespace(self):
        with self.caller("late", "-namespace=shop") as caller:
            caller.expect("failed", count=1)
            self.start("late", "a")
            instance = {"Service": "late", "Port": Backend("b").port}
            self.ask("PUT", "catalog/register?ns=shop", {"Node": "x", "Address": "127.0.0.1", "Service": instance})
            caller.expect("b")

    def test_a_canary_of_five_percent_gets_five_percent(self):
        backends = [self.start("canary", name, version=version) for name, version in ("a1", "b1", "c2")]
        groups = [{"Meta": {"version": "1"}, "Weight": 95}, {"Meta": {"version": "2"}, "Weight": 5}]
        self.write_rules("canary", Routes=[{"Name": "canary", "To": groups}])
        with self.caller("canary") as caller:
            caller.expect("a b c", count=300)
            results = caller.call(4000)
            print(f"        {self.client}: the canary got {results['c']} of 4000 calls")
            # Chance alone deviates by 14 calls on average, so these are five times as much.
            assert 130 <= results["c"] <= 270 and not results["failed"], results
            # No check has noticed this, so the caller must.
            backends.pop().stop()
            caller.expect("a b", count=300)

    def test_the_weights_of_instances_count(self):
        backends = [self.start("weighted", "a", weight=9), self.start("weighted", "b", weight=1)]
        with self.caller("weighted") as caller:
            caller.expect("a b", count=200)
            results = caller.call(2000)
            assert 130 <= results[backends[1].name] <= 270, results

    def test_failed_checks_and_maintenance_take_instances_out(self):
        backends = [self.start("checked", name) for name in "abc"]
        with self.caller("checked") as caller:
            caller.expect("a b c")
            with caller.without_failures():
                self.ask("PUT", "agent/check/fail/service:checked-a")
                self.ask("PUT", "agent/service/maintenance/checked-b?enable=true")
                caller.expect(backends[2].name)
                self.ask("PUT", "agent/check/pass/service:checked-a")
                caller.expect("a c")

    def test_a_header_or_else_a_label_picks_a_version(self):
        self.start("picked", "a", version="1")
        self.start("picked", "b", version="2")
        self.write_rules("picked", Routes=[TESTERS, STABLE])
        with self.caller("picked") as caller:
            caller.expect("a")
            for user, backend in (("ann", "b"), ("b.b", "b"), ("bob", "a"), ("anna", "a"), ("ab.b", "a")):
                caller.expect(backend, user=user)
        with self.caller("picked", "-label=user=ann") as caller:
            caller.expect("b")
            caller.expect("a", user="carl")

    def test_changing_rules_fails_no_call(self):
        self.start("changing", "a", version="1")
        self.start("changing", "b", version="2")
        with self.caller("changing") as caller:
            caller.expect("a b")
            with caller.without_failures():
                for number in range(4):
                    self.write_rules("changing", Routes=[TESTERS | {"Name": f"testers{number}"}, STABLE])
                    caller.expect("a")
                    caller.expect("b", user="ann")
                    breaker = {"Breaker": {"MinCalls": 10 + number}}
                    self.write_rules("changing", Routes=[TESTERS | {"When": {}}], **breaker)
                    caller.expect("b")
                    self.ask("DELETE", "traffic/rules/changing")
                    caller.expect("a b", user="ann")

    def test_calls_stay_nearby_until_the_zone_fails(self):
        near, far = self.start("nearby", "a", zone="a"), self.start("nearby", "b", zone="b")
        self.write_rules("nearby", Nearby={})
        with self.caller("nearby", "-label=zone=b") as caller:
            caller.expect("b")
        with self.caller("nearby") as caller:
            caller.expect("a")
            # Envoy connects only for a call, so it learns of a dead instance from its breaker.
            self.write_rules("nearby", Nearby={}, **({"Breaker": {"Consecutive": 3}} if self.client == "envoy" else {}))
            near.stop()
            caller.expect(far.name)

    def test_a_breaker_leaves_out_a_failing_instance_but_not_the_last(self):
        if self.lacks_breaker():
            return
        good, bad = self.start("broken", "a"), self.start("broken", "b")
        self.write_rules("broken", Breaker={"Window": "1s", "MinCalls": 5, "Pause": "1h"})
        with self.caller("broken") as caller:
            caller.expect("a b")
            bad.fails = True
            caller.expect("a")
            good.fails = True
            caller.call(2000)
            good.fails = False
            caller.expect("a")

    def test_a_rolling_deployment_fails_no_call(self):
        old, new = self.start("rolled", "v0"), self.start("rolled", "v1")
        self.write_rules("rolled", Breaker={})
        with self.caller("rolled") as caller:
            caller.expect("v0 v1")
            with caller.without_failures():
                for number in range(2, 10):
                    old, new = new, self.replace(caller, "rolled", old, f"v{number}", others=new.name)

    def test_restarts_of_the_agent_fail_no_call(self):
        backend = self.start("restarted", "a")
        self.write_rules("restarted", Routes=[TESTERS], Breaker={})
        with self.caller("restarted") as caller:
            caller.expect("a")
            with caller.without_failures():
                for stop, name in ((signal.SIGTERM, "b"), (signal.SIGKILL, "c")):
                    self.restart_agent(stop, caller)
                    backend = self.replace(caller, "restarted", backend, name)

    def test_a_deployment_without_servers_fails_no_call(self):
        backend = self.start("alone", "a")
        with self.caller("alone") as caller:
            caller.expect("a")
            with caller.without_failures():
                self.server.kill()
                try:
                    backend = self.replace(caller, "alone", backend, "b")
                    self.restart_agent(signal.SIGTERM, caller)
                    backend = self.replace(caller, "alone", backend, "c")
                finally:
                    self.server.start()
                eventually("the catalog has it", lambda: self.ask("GET", "catalog/service/alone?consistent"))
                self.replace(caller, "alone", backend, "d")

    def test_no_update_was_rejected(self):
        assert "rejected an update" not in self.agent.log.read_text()

    def test_tls_protects_the_connection_to_the_agent(self):
        if self.client in ("node", "python-1.51"):
            print(f"        {self.client}: this client has no TLS for xDS")
            return
        folder = self.machine.folder
        for what in (["ca", "create"], ["cert", "create", "-server"], ["cert", "create", "-cli"]):
            subprocess.run([os.environ["MUSTER_BINARY"], "tls", *what], cwd=folder, check=True, capture_output=True)
        (authority,), (server,), (own,) = (folder.glob(it) for it in ("*-ca.pem", "*-server-*-0.pem", "*-cli-*-0.pem"))
        server_key, own_key = (str(path).replace(".pem", "-key.pem") for path in (server, own))
        files = f'ca_file = "{authority}", cert_file = "{server}", key_file = "{server_key}"'
        # Java ignores the files in a bootstrap file, so it shows no certificate, and needs a trust store.
        is_java = self.client.startswith("java")
        if is_java:
            store = ["-keystore", folder / "trusted.jks", "-storetype", "JKS", "-storepass", "changeit"]
            subprocess.run(["keytool", "-importcert", "-noprompt", "-file", authority, *store], check=True)
        verifies = str(not is_java).lower()
        settings = f"-hcl=xds {{ tls = true }} tls {{ https {{ {files}, verify_incoming = {verifies} }} }}"
        agent = AgentProgram(self.machine, "secure", "127.0.0.1", ["-server", "-bootstrap", "-xds-port=8502", settings])
        backend = Backend("a")
        instance = {"Name": "secure", "Port": backend.port}
        eventually("it is registered", lambda: call(f"{agent.ip}:8500", "PUT", "/v1/agent/service/register", instance) == "")
        has_tls = {port["Protocol"]: port["TLS"] for port in call(f"{agent.ip}:8500", "GET", "/v1/internal/ui/ports")}
        assert (has_tls["http"], has_tls["xds"]) == (False, True), has_tls
        flags = [f"-ca-file={authority}", f"-client-cert={own}", f"-client-key={own_key}"]
        with Caller(self.machine, self.client, "secure", flags) as caller:
            caller.expect("a")

    def restart_agent(self, stop, caller):
        self.agent.end(stop)
        caller.call(200)
        self.agent.start()
        eventually("the agent answers", lambda: self.ask("GET", "agent/services") is not None)


def all_scenarios(client):
    own = [EnvoyCases] if client == "envoy" else []
    return type(client, (*own, EdgeCases, XdsScenarios), {"client": client})


named = [all_scenarios(client) for client in os.environ.get("MUSTER_XDS_CLIENTS", "").split()]
run(named or [type("python", (XdsScenarios,), {"client": "python"})], Path(os.environ["CLIENTS_WORK"]))

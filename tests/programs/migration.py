"""Moves a real Consul cluster to Muster, as docs/migrating-from-consul.md describes it.

`scripts/test migration` starts this with a folder for logs. The steps run in the order of their
source, and each relies on those before it.
"""

import base64
import os
import shutil
import signal
import socketserver
import subprocess
import sys
import threading
import time
from pathlib import Path

from secure_agents import Cluster, DnsClient, SecureAgent, addresses, create_certificates
from support import NETWORK, PATIENCE, Machine, Program, eventually

MUSTER, CONSUL = os.environ["MUSTER_BINARY"], os.environ["MUSTER_TEST_CONSUL"]
OLD_ROOT, NEW_ROOT = "0a0a0a0a-0000-4000-8000-000000000001", "0b0b0b0b-0000-4000-8000-000000000002"
ANONYMOUS = "00000000-0000-0000-0000-000000000002"
# The address on which the checks of healthy instances connect. Nothing listens on the next port.
LISTENER = (f"{NETWORK}.20", 7000)
WANTED = {
    "web.service.consul": {f"{NETWORK}.11", f"{NETWORK}.12"},
    "db.service.consul": {f"{NETWORK}.11"},
    "billing.service.consul": {f"{NETWORK}.30"},
}


def within_five_seconds(what, look):
    start = time.monotonic()
    eventually(what, look)
    assert time.monotonic() - start < 5, f"{what}: only after {time.monotonic() - start:.1f} s"


def value(agent, key):
    status, found = agent.request("GET", f"kv/{key}")
    assert status in (200, 404), found
    return base64.b64decode(found[0]["Value"] or "") if status == 200 else None


class Migration:
    def __init__(self, machine):
        self.machine = machine
        create_certificates(CONSUL, machine.folder)
        old = {"ports": {"serf_lan": 8301, "server": 8300}, "performance": {"raft_multiplier": 1}}
        new = {"ports": {"serf_lan": 9301, "server": 9300}, "skip_leave_on_interrupt": True}
        self.old_cluster = Cluster(machine, "consul", CONSUL, 1, OLD_ROOT, old)
        self.new_cluster = Cluster(machine, "muster", MUSTER, 2, NEW_ROOT, new)
        self.old = SecureAgent(self.old_cluster, "old-server", 1).wait()
        self.new = SecureAgent(self.new_cluster, "new-server", 2).wait()
        self.clients = [SecureAgent(self.old_cluster, f"app{n}", 10 + n) for n in (1, 2)]
        self.source = [f"-from={self.old.address}", *self.old_cluster.tls_flags("-from-")]
        socketserver.TCPServer.allow_reuse_address = True
        listener = socketserver.TCPServer(LISTENER, socketserver.BaseRequestHandler)
        threading.Thread(target=listener.serve_forever, daemon=True).start()
        self.fill_acls()
        self.fill_data()
        self.fill_catalog()

    def fill_acls(self):
        def put(path, body):
            return self.old.call("PUT", f"acl/{path}", body)

        read = 'node_prefix "" { policy = "read" } service_prefix "" { policy = "read" }'
        write = 'key_prefix "app/" { policy = "write" } service_prefix "" { policy = "write" }'
        put("policy", {"Name": "discover", "Rules": read})
        put("policy", {"Name": "app", "Rules": write, "Datacenters": ["dc1"]})
        put(f"token/{ANONYMOUS}", {"Policies": [{"Name": "discover"}]})
        put("role", {"Name": "apps", "Policies": [{"Name": "app"}, {"Name": "discover"}]})
        self.token = put("token", {"Roles": [{"Name": "apps"}], "ExpirationTTL": "2h"})
        # Nobody logs in, so the host is never asked.
        authority = (self.machine.folder / "consul-agent-ca.pem").read_text()
        config = {"Host": f"https://{NETWORK}.21:6443", "CACert": authority, "ServiceAccountJWT": "e30.e30.e30"}
        put("auth-method", {"Name": "ci", "Type": "kubernetes", "Config": config})
        put("binding-rule", {"AuthMethod": "ci", "BindType": "role", "BindName": "apps"})

    def fill_data(self):
        call = self.old.call
        for number in range(100):
            call("PUT", f"kv/app/{number}?flags={2**64 - 1 - number}", bytes([number, 255]))
        call("PUT", "kv/folder/", b"")
        call("PUT", "kv/large", b"x" * 500_000)
        session = call("PUT", "session/create", {})["ID"]
        call("PUT", f"kv/leader?acquire={session}", b"me")
        call("POST", "query", {"Name": "any-web", "Service": {"Service": "web"}, "DNS": {"TTL": "3s"}})
        call("POST", "query", {"Name": "pay", "Service": {"Service": "billing"}})
        call("PUT", "config", {"Kind": "service-defaults", "Name": "web", "Protocol": "http"})
        call("PUT", "config", {"Kind": "service-splitter", "Name": "web", "Splits": [{"Weight": 100}]})

    def fill_catalog(self):
        service = {"Service": "billing", "Port": 443, "Tags": ["eu"], "Weights": {"Passing": 7, "Warning": 0}}
        definition = {"TCP": f"{NETWORK}.30:443", "Interval": "30s"}
        check = {"CheckID": "up", "Name": "up", "ServiceID": "billing", "Status": "passing"}
        node = {"Node": "saas", "Address": f"{NETWORK}.30", "NodeMeta": {"external-node": "true"}}
        body = {**node, "Service": service, "Check": {**check, "Definition": definition}}
        self.old.call("PUT", "catalog/register", body)

        def register(agent, **service):
            secret = self.token["SecretID"]
            eventually("a registration", lambda: agent.call("PUT", "agent/service/register", service, secret) == "")

        def tcp(port):
            return {"TCP": f"{LISTENER[0]}:{port}", "Interval": "1s"}

        for agent in self.clients:
            register(agent.wait(), Name="web", Port=80, Weights={"Passing": 3, "Warning": 1}, Check=tcp(7000))
        first, second = self.clients
        register(first, ID="dead", Name="web", Address=f"{NETWORK}.98", Check=tcp(7001))
        register(second, ID="resting", Name="web", Address=f"{NETWORK}.99", Check=tcp(7000))
        second.call("PUT", "agent/service/maintenance/resting?enable=true&reason=repair")
        register(first, Name="db", Port=5432, Check={"TTL": "1h"})
        first.call("PUT", "agent/check/pass/service:db")
        register(self.old, Name="stays", Check={"TTL": "1h", "Status": "passing"})
        eventually("Consul's answers", lambda: self.answers(self.old) == WANTED)

    def answers(self, server):
        return {name: addresses(server, name) for name in WANTED}

    def command(self, *flags, agent=None):
        target = [f"-http-addr={(agent or self.new).address}", *self.new_cluster.tls_flags("-")]
        return [MUSTER, "migrate", *target, *flags]

    def migrate(self, *flags, agent=None, code=0):
        """Runs the command, checks its exit code, and returns all that it has printed."""
        command = self.command(*flags, agent=agent)
        done = subprocess.run(command, env={}, capture_output=True, text=True, timeout=PATIENCE)
        said = done.stdout + done.stderr
        assert done.returncode == code, f"exit code {done.returncode}:\n{said}"
        assert not any(secret in said for secret in (OLD_ROOT, NEW_ROOT, self.token["SecretID"])), said
        return said

    def test_weak_token_and_swapped_clusters_are_refused(self):
        said = self.migrate(*self.source, f"-from-token={self.token['SecretID']}", code=1)
        assert "global-management" in said, said
        said = self.migrate(*self.source, f"-token={OLD_ROOT}", agent=self.old, code=1)
        assert "is not Muster" in said, said

    def test_dry_run_prints_the_plan_and_changes_nothing(self):
        before = self.migrate(*self.source, "-compare", code=1)
        said = self.migrate(*self.source, "-dry-run")
        for line in ('create policy "app"', 'create key "app/7"', 'create node "saas"', 'the lock on key "leader"'):
            assert line in said, said
        assert self.migrate(*self.source, "-compare", code=1) == before

    def test_secret_is_never_changed(self):
        path = f"acl/token/{self.token['AccessorID']}"
        other = self.new.call("PUT", "acl/token", {"AccessorID": self.token["AccessorID"]})
        assert "another secret" in self.migrate(*self.source, code=1)
        assert self.new.call("GET", path)["SecretID"] == other["SecretID"]
        self.new.call("DELETE", path)

    def test_copy_keeps_secrets_and_fields_and_can_be_repeated(self):
        self.migrate(*self.source)
        secret = self.token["SecretID"]
        assert self.new.call("GET", "acl/token/self", token=secret)["AccessorID"] == self.token["AccessorID"]
        [key] = self.new.call("GET", "kv/app/7", token=secret)
        assert (key["Flags"], value(self.new, "app/7")) == (2**64 - 8, b"\7\xff")
        assert self.new.request("GET", "kv/large", token=secret)[0] == 403
        [instance] = self.new.call("GET", "query/pay/execute")["Nodes"]
        assert instance["Service"]["Weights"] == {"Passing": 7, "Warning": 0}
        assert instance["Checks"][0]["Definition"]["Interval"] == "30s"
        assert self.new.call("GET", "acl/binding-rules")[0]["BindName"] == "apps"
        assert self.new.call("GET", "config/service-splitter/web")["Splits"][0]["Weight"] == 100
        said = self.migrate(*self.source)
        assert said.count(", 0 written") == 3, said
        said = self.migrate(*self.source, "-compare", code=1)
        assert all(line.startswith("only in Consul: instance") for line in said.splitlines()), said

    def test_follow_mirrors_health_and_keys_within_five_seconds(self):
        self.follower = Program(self.machine, "follow", self.command(*self.source, "-follow"))
        eventually("no differences", lambda: self.migrate(*self.source, "-compare"))
        eventually("Muster's answers", lambda: self.answers(self.new) == WANTED)
        self.askers = [DnsClient(server, WANTED) for server in (self.old, self.new)]
        assert addresses(self.new, "app1.node.consul") == {f"{NETWORK}.11"}
        self.new.call("PUT", "agent/service/register", {"Name": "fresh", "Check": {"TTL": "1h"}})
        for origin, other, name in ((self.old, self.new, "stays"), (self.new, self.old, "fresh")):
            for verb, wanted in (("pass", {origin.ip}), ("fail", set()), ("pass", {origin.ip})):
                origin.call("PUT", f"agent/check/{verb}/service:{name}")
                within_five_seconds(f"{verb} {name}", lambda: addresses(other, f"{name}.service.consul") == wanted)
            assert len(origin.call("GET", f"health/service/{name}")) == 1, "mirrored back"
        self.old.call("PUT", "kv/app/1", b"new")
        within_five_seconds("a changed key", lambda: value(self.new, "app/1") == b"new")

    def test_restarted_follower_catches_up_and_keeps_musters_keys(self):
        self.follower.kill()
        self.old.call("DELETE", "kv/app/2")
        self.new.call("PUT", "kv/app/3", b"changed in Muster")
        self.new.call("PUT", "kv/app/own", b"made in Muster")
        self.follower.start()
        eventually("a deleted key", lambda: value(self.new, "app/2") is None)
        assert [value(self.new, key) for key in ("app/3", "app/own")] == [b"changed in Muster", b"made in Muster"]

    def test_machines_move_one_by_one(self):
        for number, old in enumerate(self.clients, 11):
            new = SecureAgent(self.new_cluster, old.node, number, https=9501, dns=9600).wait()
            self.migrate(f"-from-data-dir={old.data}", agent=new)

            def statuses(agent, node):
                checks = agent.call("GET", f"health/node/{node}")
                return {check["CheckID"]: check["Status"] for check in checks if check["ServiceID"]}

            wanted = statuses(self.old, old.node)
            eventually("the mirror in Consul", lambda: statuses(self.old, f"{old.node}-via-muster") == wanted)
            old.call("PUT", "agent/leave")
            old.process.wait(PATIENCE)
            new.restart(https=8501, dns=8600)
            eventually("the moved agent's answers", lambda: self.answers(new) == WANTED)
            eventually("the old mirror is gone", lambda: not statuses(self.new, f"{old.node}-via-consul"))
            assert statuses(self.new, old.node) == wanted and new.is_member()
            assert new.call("GET", "agent/service/web")["Weights"]["Passing"] == 3
            eventually("the node's name", lambda: addresses(self.old, f"{old.node}.node.consul") == {old.ip})

    def test_mirrors_outlast_the_reconciliation_of_consuls_leader(self):
        # Once a minute, the leader removes the nodes of members that have left.
        def removals():
            return self.old.log.read_text().count("deregistering member")

        before = removals()
        eventually("the leader's next pass", lambda: removals() > before)
        eventually("the node's name", lambda: addresses(self.old, "app1.node.consul"))

    def test_no_dns_answer_was_wrong_or_empty(self):
        for asker in self.askers:
            asker.stop()
            print(f"        {asker.server.cluster.name}: {asker.count} answers, {len(asker.wrong)} wrong")
            assert asker.count > 100 and not asker.wrong, asker.wrong[:10]

    def test_mirrors_stay_while_consul_is_down_until_the_cleanup(self):
        self.old.kill()
        eventually("the errors", lambda: self.follower.log.read_text().count("cannot follow") >= 2)
        assert self.follower.process.poll() is None
        assert addresses(self.new, "stays.service.consul") == {self.old.ip}
        assert value(self.new, "app/1") == b"new"
        self.follower.kill()
        self.migrate("-cleanup")
        nodes = self.new.call("GET", "catalog/nodes")
        assert {node["Node"] for node in nodes} == {"app1", "app2", "new-server", "saas"}, nodes
        assert self.new.request("GET", "kv/muster-migrate/?keys")[0] == 404
        assert self.answers(self.new) == WANTED


folder = Path(sys.argv[1])
shutil.rmtree(folder, ignore_errors=True)
# Exit through the `with` below, which stops the programs.
signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
print(f"Logs: {folder}", flush=True)
with Machine(folder) as programs:
    migration = Migration(programs)
    for step in (name for name in vars(Migration) if name.startswith("test_")):
        getattr(migration, step)()
        print(f"ok      {step}", flush=True)

"""Moves real Consul clusters to Muster with the commands of docs/migrating-from-consul.md.

`scripts/test migration` starts this with a folder for logs. Further arguments name the clusters to
move. The steps run in the order of their source, and each relies on those before it.
"""

import shutil
import signal
import sys
import time
from functools import partial
from pathlib import Path

from migration_clients import DnsCaller, KeyWatcher, KeyWriter, LockUser, addresses, value
from migration_data import ConsulCluster, listen_for_checks
from secure_agents import Site, manual
from support import NETWORK, Machine, eventually

[[REPORT]] = manual("1. Read the report")
START_SERVER, [BOOTSTRAP] = manual("2. Start Muster's servers")
[[EXPORT, FOLLOW]] = manual("3. Copy and follow")
START_CLIENT, SWITCH = manual("4. Move each client")
[KEEP_ROOT] = manual("Keep the service mesh's root")
COMPARE = FOLLOW.replace("-follow", "-compare")


def is_gone(api, path):
    return api.request("GET", path)[0] in (403, 404)


def within_five_seconds(what, look, wanted):
    start = time.monotonic()
    eventually(what, lambda: look() == wanted)
    assert time.monotonic() - start < 5, f"{what}: only after {time.monotonic() - start:.1f} s"


class Migration:
    def __init__(self, machine, has_mesh, has_secondary):
        self.site = Site(machine, has_mesh)
        self.consul = ConsulCluster(self.site, has_secondary)
        self.primary = self.consul.primary
        self.old, self.new = self.primary.usual, self.primary.next
        self.hosts = self.consul.servers + self.consul.clients
        for host in self.hosts:
            self.wait_for_answers(host)

        self.callers = {host: DnsCaller(host.ip, self.consul.wanted) for host in self.hosts}
        self.writer = KeyWriter(self.old, "shop/colour")
        self.watcher = KeyWatcher(self.consul.clients[0].usual, "shop/colour")
        self.fencing_tokens = []
        self.start_lock_users()

    def wait_for_answers(self, host):
        wanted = self.consul.wanted
        eventually(f"the answers of {host.node}", lambda: {name: addresses(host.ip, name) for name in wanted} == wanted)

    def start_lock_users(self):
        self.lock_users = [LockUser(host.usual, "jobs/lock", self.fencing_tokens) for host in self.consul.clients[:2]]
        eventually("each program has had the lock", lambda: all(user.count for user in self.lock_users))

    def wait_until_equal(self, host):
        assert eventually("no differences", lambda: host.run(EXPORT, COMPARE), pause=1) == "No differences\n"

    def test_report_needs_only_consul(self):
        said = self.primary.run(REPORT)
        wanted = ['create policy "app"', 'create key "app/7"', 'create node "saas"', 'not copied: key "leader"']
        wanted += ['the lock on key "owner"', '(till) cannot read the mirrors of "app1"']
        wanted += ['changed: policy "twice"'] * self.consul.has_repeated_rule
        assert all(line in said for line in wanted) and "stores other values" not in said, said
        assert self.site.token not in said and self.consul.token["SecretID"] not in said

        self.primary.run(KEEP_ROOT[0])
        said = self.primary.run("muster migrate -from=backup.snap -dry-run")
        assert all(line in said for line in wanted) and "stores other values" not in said, said

    def test_musters_servers_start_in_all_datacenters(self):
        if self.site.has_mesh:
            self.primary.run(*KEEP_ROOT)
        for host in self.consul.servers:
            host.run(*START_SERVER)
        self.primary.run(BOOTSTRAP)

    def test_weak_token_and_swapped_clusters_are_refused(self):
        command = "muster migrate -from=10.0.0.1:8500 -token-file=consul.token"
        said = self.primary.run(f"{command} -from-token={self.consul.token['SecretID']}", code=1)
        assert "global-management" in said, said
        said = self.primary.run(f"{command} -from-token-file=consul.token", code=1)
        assert "is not Muster" in said, said

    def test_follow_copies_secrets_fields_and_settings(self):
        self.followers = []
        for host in self.consul.servers:
            eventually(f"the token works on {host.node}", partial(host.next.call, "GET", "acl/token/self"))
            host.run(EXPORT)
            self.followers.append(host.start("follow", FOLLOW))
            self.wait_until_equal(host)

        call, secret = self.new.call, self.consul.token["SecretID"]
        assert call("GET", "acl/token/self", token=secret)["AccessorID"] == self.consul.token["AccessorID"]
        [key] = call("GET", "kv/app/7", token=secret)
        assert (key["Flags"], value(self.new, "app/7")) == (2**64 - 8, b"\7\xff")
        assert self.new.request("GET", "kv/large", token=secret)[0] == 403
        [instance] = call("GET", "query/pay/execute")["Nodes"]
        assert instance["Service"]["Weights"] == {"Passing": 7, "Warning": 0}
        assert instance["Checks"][0]["Definition"]["Interval"] == "30s"
        assert call("GET", "acl/binding-rules")[0]["BindName"] == "apps"
        assert call("GET", "config/service-splitter/web")["Splits"][0]["Weight"] == 100
        assert call("GET", "operator/autopilot/configuration")["MinQuorum"] == 3
        if self.consul.has_repeated_rule:
            assert call("GET", "acl/policy/name/twice")["Rules"] == 'operator = "read"\n'
        if self.site.has_mesh:
            assert call("GET", "connect/intentions")[0]["Meta"] == {"owner": "shop"}
            assert call("GET", "connect/ca/configuration")["Config"]["LeafCertTTL"] == "24h"
            roots = [api.call("GET", "connect/ca/roots")["Roots"] for api in (self.old, self.new)]
            assert [len(it) for it in roots] == [1, 1] and len({it[0]["RootCert"].strip() for it in roots}) == 1

    def test_health_keys_and_revocations_follow_within_five_seconds(self):
        ip = self.primary.ip
        self.new.call("PUT", "agent/service/register", {"Name": "fresh", "Check": {"TTL": "1h"}})
        self.old.call("PUT", "agent/service/register", {"Name": "stale", "Check": {"TTL": "1h"}})
        for origin, other_port, name in ((self.old, 9600, "stale"), (self.new, 8600, "fresh")):
            for verb, wanted in (("pass", {ip}), ("fail", set()), ("pass", {ip})):
                origin.call("PUT", f"agent/check/{verb}/service:{name}")
                within_five_seconds(verb, partial(addresses, ip, f"{name}.service.consul", other_port), wanted)
            assert len(origin.call("GET", f"health/service/{name}")) == 1, "mirrored back"
            said = self.primary.run(COMPARE, code=1)
            assert f'instance "{name}" of node "s1"' in said, said
            origin.call("PUT", f"agent/service/deregister/{name}")

        self.old.call("PUT", "kv/app/1", b"new")
        within_five_seconds("a changed key", partial(value, self.new, "app/1"), b"new")
        for host in self.consul.servers:
            for is_local in (False, True):
                path = f"acl/token/{host.usual.call('PUT', 'acl/token', {'Local': is_local})['AccessorID']}"
                eventually("a new token", partial(host.next.call, "GET", path))
                host.usual.call("DELETE", path)
                within_five_seconds("a revocation", partial(is_gone, host.next, path), True)
        for follower in self.followers[1:]:
            said = follower.log.read_text()
            assert said.count("create token") == 1 and "create policy" not in said, said

    def test_restarted_follower_catches_up_and_keeps_musters_changes(self):
        token = self.old.call("PUT", "acl/token", {})
        path = f"acl/token/{token['AccessorID']}"
        eventually("a new token", lambda: self.new.call("GET", path))
        self.wait_until_equal(self.primary)

        self.followers[0].kill()
        self.old.call("DELETE", "kv/app/2")
        self.old.call("PUT", path, {**token, "Description": "changed"})
        self.old.call("PUT", "acl/policy", {"Name": "later"})
        self.new.call("DELETE", path)
        self.new.call("PUT", "kv/app/own", b"made in Muster")
        self.followers[0].start()
        eventually("a deleted key", lambda: value(self.new, "app/2") is None)
        eventually("a new policy", lambda: self.new.call("GET", "acl/policy/name/later"))
        said = self.primary.run(COMPARE, code=1)
        assert f'only in Consul: token "{token["AccessorID"]}"' in said, said
        assert 'only in Muster: key "app/own"' in said, said

        self.old.call("DELETE", path)
        self.new.call("DELETE", "kv/app/own")

    def test_clients_move_and_the_fencing_token_rises(self):
        for user in self.lock_users:
            user.stop()
        in_consul = self.fencing_tokens[-1]
        reads = ("catalog/services", "health/service/web", "health/service/unwritten", "kv/unwritten")
        indexes = {path: self.old.request("GET", path)[2] for path in reads}

        self.moved = {}
        for host in self.consul.clients:
            host.run(*START_CLIENT)
            eventually("the new agent", partial(host.server.next.call, "GET", f"health/node/{host.node}"))
            self.wait_until_equal(host)
            with self.callers[host].has_agent:
                host.run(*SWITCH)
            self.moved[host] = time.monotonic()
            assert "MusterVersion" in host.usual.call("GET", "agent/self")["Config"]
            assert host.usual.call("GET", "agent/service/web")["Weights"]["Passing"] == 3
            self.wait_until_equal(host.server)

        first = self.consul.clients[0].usual
        assert all(first.request("GET", path)[2] > index for path, index in indexes.items())
        self.start_lock_users()
        print(f"        fencing token: {in_consul} in Consul, {self.fencing_tokens[-1]} in Muster")
        assert self.fencing_tokens == sorted(set(self.fencing_tokens)), self.fencing_tokens
        for user in self.lock_users:
            user.stop()

    def test_mirrors_outlast_the_reconciliation_of_consuls_leader(self):
        # Once a minute, the leader removes the nodes of members that have left.
        def removals():
            return self.primary.consul.log.read_text().count("deregistering member")

        before = removals()
        eventually("the leader's next pass", lambda: removals() > before)
        eventually("the node's name", lambda: addresses(self.primary.ip, "app1.node.consul"))

    def test_watcher_has_seen_each_change_within_five_seconds(self):
        moved = self.moved[self.consul.clients[0]]
        eventually("ten changes since the move", lambda: sum(at > moved for at in self.writer.times) >= 10)
        self.writer.stop()
        eventually("the last change", lambda: len(self.watcher.times) == len(self.writer.times))
        times = zip(self.writer.times, self.watcher.times, strict=True)
        delays = [seen - max(written, moved) for written, seen in times if seen > moved]
        print(f"        watcher: {len(delays)} changes since its move, the slowest after {max(delays):.1f} s")
        assert max(delays) < 5

    def test_servers_move_last(self):
        for host, follower in zip(self.consul.servers, self.followers, strict=True):
            follower.kill()
            host.run("muster migrate -cleanup")
        # As the manual says, the remaining servers of Consul fail once the first has stopped.
        for host in self.consul.servers:
            self.callers[host].has_agent.acquire()
        for host in self.consul.servers:
            host.run(*(line for line in SWITCH if not line.startswith("consul leave")))
            self.callers[host].has_agent.release()

        api = self.primary.usual
        assert {node["Node"] for node in api.call("GET", "catalog/nodes")} == {"app1", "app2", "s1", "saas"}
        assert api.request("GET", "kv/muster-migrate/?keys")[0] == 404
        assert [value(api, key) for key in ("owner", "leader")] == [b"me", None]
        assert addresses(self.primary.ip, "stays.service.consul") == {f"{NETWORK}.1"}
        for host in self.hosts:
            self.wait_for_answers(host)

    def test_no_dns_answer_was_wrong_or_empty(self):
        self.watcher.stop()
        for caller in self.callers.values():
            caller.stop()
        wrong = [answer for caller in self.callers.values() for answer in caller.wrong]
        print(f"        DNS: {sum(caller.count for caller in self.callers.values())} answers, {len(wrong)} wrong")
        assert all(caller.count > 100 for caller in self.callers.values()) and not wrong, "\n".join(wrong[:20])


folder = Path(sys.argv[1])
shutil.rmtree(folder, ignore_errors=True)
# Exit through the `with` below, which stops the programs.
signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
print(f"Logs: {folder}", flush=True)
listen_for_checks()
for name, has_mesh, has_secondary in (("without-mesh", False, False), ("two-datacenters", True, True)):
    if sys.argv[2:] and name not in sys.argv[2:]:
        continue
    with Machine(folder / name) as programs:
        migration = Migration(programs, has_mesh, has_secondary)
        for step in (name for name in vars(Migration) if name.startswith("test_")):
            getattr(migration, step)()
            print(f"ok      {name}: {step}", flush=True)

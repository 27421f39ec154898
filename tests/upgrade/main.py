#!/usr/bin/env python3
"""Upgrades clusters from the previous release, one agent at a time, while clients use them.

`scripts/test upgrade [SCENARIO...]` starts this as: main.py OLD_PROGRAM NEW_PROGRAM [SCENARIO...]

The real programs of both releases run together: three servers and two client agents on loopback
addresses. No request may fail, and no acknowledged write or healthy service may be missing from an
answer. The scenario `outages` also keeps clients of Nacos and Eureka connected, and kills servers in the
middle of the upgrade. It installs Nacos's client for Python.

MUSTER_PROGRAMS_NETWORK sets the first three numbers of the addresses.

On a machine that is busy with other work, requests may fail because elections take too long.
"""

import base64
import http.client
import json
import math
import os
import re
import shutil
import signal
import subprocess
import sys
import tempfile
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

sys.dont_write_bytecode = True
sys.path.append(str(Path(__file__).resolve().parents[1] / "programs"))
from connected_clients import ConnectedClients, NacosOverGrpc  # noqa: E402
from support import NETWORK, AgentProgram, Machine, ask_dns, eventually  # noqa: E402
from zookeeper_session import EPHEMERAL, SEQUENTIAL, Session  # noqa: E402

# Number of instances of the service `shop`. Their nodes have no agent, so they are always healthy.
SHOPS = 3
# Pause between two rounds of requests of a client, in seconds.
PAUSE = 0.1
# Time limit of a request, in seconds. An agent waits at most 7 s for a leader.
REQUEST_MAX = 15
# Ports of the other protocols. The old release opens only those in the settings of a scenario.
PORTS = {"etcd": 2379, "nacos": 8848, "eureka": 8761, "zookeeper": 2181}
# Number of ZooKeeper sessions that write at the same time, and the number of writes of each.
WRITERS, WRITES = 8, 10
# Seconds after which an instance of Nacos or Eureka is gone unless it is renewed. The longest lease
# has 45 s, and a new leader adds up to 10 s.
LEASE_TIME = 60
GOSSIP_KEY = base64.b64encode(os.urandom(32)).decode()
# DNS types.
A, PTR = 1, 12

START = time.monotonic()


def say(*parts):
    text = " ".join(str(part) for part in parts)
    print(f"{time.monotonic() - START:6.1f} s  {text}", flush=True)


def exchange(ip, method, path, body=None):
    """Sends an HTTP request to the port of the protocol that has this path. Returns status, body
    and headers. Of a stream, it returns the first line."""
    headers = {}
    if isinstance(body, (dict, list)):
        body, headers = json.dumps(body), {"Content-Type": "application/json"}
    port = PORTS.get(path.replace("/v3/", "/etcd/").split("/")[1], 8500)
    connection = http.client.HTTPConnection(ip, port, timeout=REQUEST_MAX)
    try:
        connection.request(method, path, body, headers)
        response = connection.getresponse()
        answer = response.readline() if path.startswith("/v1/stream") else response.read()
        return response.status, answer, response.headers
    finally:
        connection.close()


def ask(ip, method, path, body=None):
    """Sends a request that must succeed, and returns the text of the response."""
    status, answer, _ = exchange(ip, method, path, body)
    assert status == 200, f"{method} {path}: {status} {answer}"
    return answer.decode()


def get(ip, path):
    return json.loads(ask(ip, "GET", path))


def write(ip, path, body=""):
    """Sends a write to which the response must be `true`."""
    text = ask(ip, "PUT", path, body)
    assert text.strip() == "true", f"{path}: {text}"


class Client:
    """An HTTP and DNS client of one agent. Each method in `WORKS` performs one round of requests.

    `n` is the number of the round, from 1. `name` keeps the data of several clients apart, and
    `nodes` are the nodes on which the service `app` must always be healthy."""

    WORKS = ["keys", "compare", "transaction", "lock", "catalog", "services", "discover", "watch",
             "resolve", "rows"]

    def __init__(self, ip, name, nodes=()):
        self.ip, self.name, self.nodes = ip, f"{name}-{ip}".replace(".", "-"), nodes
        self.index = 1
        self.folder = f"/v1/kv/clients/{self.name}"
        write(ip, f"{self.folder}/compare", "0")

    def keys(self, n):
        path = f"{self.folder}/key?raw"
        write(self.ip, path, str(n))
        for mode in ["", "&consistent"]:
            found = ask(self.ip, "GET", path + mode)
            assert found == str(n), f"{found} was read after {n} was written"
        # A follower may not have the new key yet.
        status, answer, _ = exchange(self.ip, "GET", f"{path}&stale")
        assert status in (200, 404), f"a stale read: {status} {answer}"

    def compare(self, n):
        """Fails if a retried write is applied twice."""
        path = f"{self.folder}/compare"
        index = get(self.ip, path)[0]["ModifyIndex"]
        write(self.ip, f"{path}?cas={index}", str(n))

    def transaction(self, n):
        key, value = f"clients/{self.name}/txn", base64.b64encode(str(n).encode()).decode()
        operations = [{"KV": {"Verb": "set", "Key": key, "Value": value}},
                      {"KV": {"Verb": "get", "Key": key}}]
        done = json.loads(ask(self.ip, "PUT", "/v1/txn", operations))
        assert done["Results"][1]["KV"]["Value"] == value, done

    def lock(self, _):
        session = {"TTL": "60s", "LockDelay": "0s"}
        session = json.loads(ask(self.ip, "PUT", "/v1/session/create", session))["ID"]
        write(self.ip, f"{self.folder}/lock?acquire={session}")
        ask(self.ip, "PUT", f"/v1/session/renew/{session}")
        write(self.ip, f"{self.folder}/lock?release={session}")
        write(self.ip, f"/v1/session/destroy/{session}")

    def catalog(self, n):
        service = {"Service": self.name, "Tags": [f"t{n}"]}
        node = {"Node": self.name, "Address": "10.9.9.9", "Service": service}
        write(self.ip, "/v1/catalog/register", node)
        found = get(self.ip, f"/v1/health/service/{self.name}")
        assert found[0]["Service"]["Tags"] == [f"t{n}"], f"{found} after round {n}"
        for path in ["catalog/services", "catalog/nodes", "health/state/any", "status/leader"]:
            get(self.ip, f"/v1/{path}")

    def services(self, n):
        service = {"Name": "own", "Port": n % 60_000, "Check": {"TTL": "60s"}}
        ask(self.ip, "PUT", "/v1/agent/service/register", service)
        ask(self.ip, "PUT", "/v1/agent/check/pass/service:own")

    def discover(self, n):
        mode = ["", "&stale", "&consistent"][n % 3]
        found = get(self.ip, f"/v1/health/service/shop?passing{mode}")
        assert len(found) == SHOPS, f"{mode}: {found}"
        found = get(self.ip, f"/v1/health/service/app?passing{mode}")
        missing = set(self.nodes) - {instance["Node"]["Node"] for instance in found}
        assert not missing, f"{mode}: app is missing on {missing}"

    def watch(self, _):
        """Sends a blocking query."""
        path = f"/v1/health/service/shop?passing&index={self.index}&wait=1s"
        status, answer, headers = exchange(self.ip, "GET", path)
        assert status == 200, f"{path}: {status} {answer}"
        index = int(headers["X-Consul-Index"])
        assert index >= self.index, f"index {index} after {self.index}"
        self.index = index
        assert len(json.loads(answer)) == SHOPS, answer

    def resolve(self, _):
        for name, kind, count in [("shop.service.consul", A, SHOPS),
                                  ("1.0.0.10.in-addr.arpa", PTR, 1)]:
            status, records = ask_dns(self.ip, name, kind, timeout=5)
            found = status, len(records)
            assert found == (0, count), f"{name}: status and number of answers are {found}"

    def rows(self, n):
        """Writes a new key. From time to time, checks that all keys written so far exist."""
        write(self.ip, f"/v1/kv/rows/{self.name}/{n}")
        if n % 20 == 0:
            count = len(get(self.ip, f"/v1/kv/rows/{self.name}/?keys"))
            assert count == n, f"{count} keys after {n} writes"


class Load:
    """Clients of several agents, each with one thread for every kind of request."""

    def __init__(self, cluster, agents):
        self.cluster, self.stop = cluster, threading.Event()
        self.rounds, self.longest = 0, 0
        nodes, name = [agent.name for agent in agents], f"load{time.monotonic_ns()}"
        self.threads = []
        for agent in agents:
            for work in Client.WORKS:
                client = Client(agent.ip, f"{name}-{work}", nodes)
                self.threads.append(threading.Thread(target=self.run, args=(client, work)))
        for thread in self.threads:
            thread.start()

    def run(self, client, work):
        n = 0
        while not self.stop.wait(PAUSE):
            n += 1
            began = time.monotonic()
            self.cluster.attempt(f"{work} at {client.ip}", lambda: getattr(client, work)(n))
            self.longest = max(self.longest, time.monotonic() - began)
        self.rounds += n

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.stop.set()
        for thread in self.threads:
            thread.join()
        say(f"{self.rounds} rounds of requests, the longest took {self.longest:.1f} s")


class Agent(AgentProgram):
    """An agent of the old or the new release."""

    # The time since which it must answer; infinite while it is down or starting.
    up_since = 0.0

    def end(self, signal: int) -> None:
        self.up_since = math.inf
        super().end(signal)

    @property
    def program(self) -> str:
        return self.command[0]

    def wait_for_leader(self):
        eventually(f"{self.name} knows a leader", lambda: get(self.ip, "/v1/status/leader"))
        self.up_since = min(self.up_since, time.monotonic())


class Cluster(Machine):
    """Three servers and two client agents, which all start with the old program."""

    def __init__(self, old, new, settings):
        super().__init__(Path(tempfile.mkdtemp(prefix="muster-upgrade.")) / "agents")
        self.old, self.new, self.errors, self.checks = old, new, [], 0
        (self.folder / "settings.json").write_text(json.dumps(settings))

    def __enter__(self):
        flags = [f"-config-file={self.folder}/settings.json", f"-retry-join={NETWORK}.1",
                 f"-retry-join={NETWORK}.2", "-retry-interval=2s"]
        server = [*flags, "-server", "-bootstrap-expect=3"]
        try:
            self.servers = [Agent(self, f"s{n}", f"{NETWORK}.{n}", server, self.old) for n in [1, 2, 3]]
            self.clients = [Agent(self, f"c{n}", f"{NETWORK}.{n}", flags, self.old) for n in [11, 12]]
            self.all = self.servers + self.clients
            for agent in self.all:
                agent.wait_for_leader()
            self.wait_for_health()
            self.write_data()
        except BaseException:
            super().__exit__()
            raise
        return self

    def __exit__(self, *_):
        for agent in self.all:
            if agent.process.poll() is not None:
                self.fail(f"{agent.name} has stopped")
            with open(agent.log, errors="replace") as log:
                for line in log:
                    if "[ERROR]" in line or line.startswith("error:"):
                        self.fail(f"log of {agent.name}: {line.strip()}")
        super().__exit__()

    def fail(self, text):
        self.errors.append(text)
        say("ERROR:", text[:600])

    def attempt(self, what, work):
        try:
            work()
        except Exception as error:  # any failure is a result of the test
            self.fail(f"{what}: {error!r}")

    def write_data(self):
        """Writes data that must survive the upgrade."""
        ip = self.clients[0].ip
        for n in range(1, SHOPS + 1):
            check = {"Name": "open", "ServiceID": "shop", "Status": "passing"}
            write(ip, "/v1/catalog/register", {"Node": f"shop{n}", "Address": f"10.0.0.{n}",
                                               "Service": {"Service": "shop"}, "Check": check})
        for n in range(50):
            write(ip, f"/v1/kv/kept/{n}", str(n))
        session = {"Node": "shop1", "NodeChecks": [], "LockDelay": "0s"}
        self.session = json.loads(ask(ip, "PUT", "/v1/session/create", session))["ID"]
        write(ip, f"/v1/kv/held?acquire={self.session}")
        for agent in self.clients:
            ask(agent.ip, "PUT", "/v1/agent/service/register", {"Name": "app", "Port": 80})
        self.wait_for_apps()

    def check_data(self):
        for agent in self.all:
            assert len(get(agent.ip, "/v1/kv/kept/?recurse")) == 50, agent.name
            held = get(agent.ip, "/v1/kv/held")[0]
            assert (held["Session"], held["LockIndex"]) == (self.session, 1), held
            assert get(agent.ip, f"/v1/session/info/{self.session}"), agent.name

    def wait_for_apps(self):
        """Waits until each agent finds the service `app` on both client agents."""
        for agent in self.all:
            eventually(f"{agent.name} finds both instances",
                       lambda: len(get(agent.ip, "/v1/health/service/app?passing")) == 2)

    def wait_for_health(self):
        """Waits until all servers are healthy voters, as docs/operating/servers.md says."""
        def healthy(ip):
            health = json.loads(exchange(ip, "GET", "/v1/operator/autopilot/health")[1])
            return health["Healthy"] and sum(server["Voter"] for server in health["Servers"]) == 3
        for server in self.servers:
            eventually(f"{server.name} sees three healthy voters", lambda: healthy(server.ip))

    def upgrade(self, agent):
        say("upgrading", agent.name)
        agent.end(signal.SIGTERM)
        agent.command[0] = self.new
        agent.command += [f"-{name}-port={port}" for name, port in PORTS.items()]
        agent.start()
        agent.wait_for_leader()
        self.wait_for_health()
        self.wait_for_apps()

    def kill(self, servers: list[Agent]) -> None:
        say("killing", *(server.name for server in servers))
        for server in servers:
            server.end(signal.SIGKILL)

    def bring_back(self, servers: list[Agent]) -> None:
        say("starting", *(server.name for server in servers))
        for server in servers:
            server.start()
        for server in servers:
            server.wait_for_leader()
        self.wait_for_health()
        self.wait_for_apps()

    def lead(self, server):
        """Makes this server the leader."""
        address = f"{server.ip}:8300"

        def leads():
            leader = get(server.ip, "/v1/status/leader")
            if leader == address:
                return True
            ip = leader.split(":")[0]
            peers = get(ip, "/v1/operator/raft/configuration")["Servers"]
            peer = next(peer["ID"] for peer in peers if peer["Address"] == address)
            exchange(ip, "POST", f"/v1/operator/raft/transfer-leader?id={peer}")
            return False
        eventually(f"{server.name} leads", leads)

    def check(self, leaders):
        """Lets these servers lead, one after the other. In each of these terms, every agent must
        answer every kind of request."""
        for leader in leaders:
            self.lead(leader)
            self.checks += 1
            release = "new" if leader.program == self.new else "old"
            say(f"checking all requests while {leader.name} leads with the {release} release")
            for agent in self.all:
                client = Client(agent.ip, f"check{self.checks}")
                for work in Client.WORKS:
                    what = f"{work} at {agent.name} while {leader.name} leads"
                    self.attempt(what, lambda: getattr(client, work)(1))
            self.attempt("agents", self.check_agents)
            for agent in self.all:
                self.attempt(f"a namespace at {agent.name}", lambda: self.check_namespace(agent))
                if agent.program == self.new:
                    self.attempt(f"queries at {agent.name}", lambda: self.check_queries(agent))
                    self.attempt(f"new writes at {agent.name}", lambda: self.check_writes(agent))
                    self.attempt(f"files at {agent.name}", lambda: self.check_files(agent))
                    self.attempt(f"protocols at {agent.name}", lambda: self.check_protocols(agent))
                    self.attempt(f"znodes at {agent.name}", lambda: self.check_znodes(agent))
        self.attempt("data", self.check_data)

    def check_agents(self):
        """Checks what agents do by themselves: they copy their services to the catalog, and deliver
        events."""
        port = 1_000 + self.checks
        for agent in self.clients:
            ask(agent.ip, "PUT", "/v1/agent/service/register", {"Name": "copied", "Port": port})
        ask(self.clients[port % 2].ip, "PUT", f"/v1/event/fire/event{port}")

        def ports(ip):
            return [row["ServicePort"] for row in get(ip, "/v1/catalog/service/copied")]
        for agent in self.all:
            eventually(f"{agent.name} finds the services", lambda: ports(agent.ip) == [port, port])
            eventually(f"{agent.name} receives the event",
                       lambda: len(get(agent.ip, f"/v1/event/list?name=event{port}")) == 1)

    def check_queries(self, agent):
        """Checks prepared queries, which the first release does not have. They must work once all
        servers are upgraded. Until then, the error must mention the upgrade."""
        name = f"query{self.checks}-{agent.name}"
        query = {"Name": name, "Service": {"Service": "shop"}}
        if all(server.program == self.new for server in self.servers):
            eventually("the cluster accepts prepared queries",
                       lambda: exchange(agent.ip, "POST", "/v1/query", query)[0] == 200)
            found = get(agent.ip, f"/v1/query/{name}/execute")
            assert len(found["Nodes"]) == SHOPS, found
            return
        for method, body in [("POST", query), ("GET", None)]:
            status, answer, _ = exchange(agent.ip, method, "/v1/query", body)
            if (status, method) == (200, "POST"):
                return  # The old release has prepared queries too.
            # A leader with the new release can already list the queries. There are none yet.
            clear = (status, method, answer) == (200, "GET", b"[]") or b"upgrade" in answer
            assert clear, f"{method}: {status} {answer}"

    def check_writes(self, agent):
        """Checks config entries, leases and deregistrations at all agents."""
        name = f"new{self.checks}-{agent.name}"
        node = {"Node": name, "Address": "10.9.9.9", "Service": {"Service": name}}
        writes = {
            "/v1/config": {"Kind": "service-defaults", "Name": name},
            "/v1/catalog/register?lease=1h": node,
            "/v1/catalog/deregister?everywhere": {"Node": agent.name, "ServiceID": name},
        }
        for path, body in writes.items():
            eventually(f"the cluster accepts {path}",
                       lambda: exchange(agent.ip, "PUT", path, body)[0] == 200)

    def check_files(self, agent):
        """Checks namespaces and configuration files, and keys that are bound to files."""
        name = f"files{self.checks}-{agent.name}"
        file = f"/v1/appconfig/file/{name}/db.yml"
        batch = {"Files": [{"App": name, "Name": "db.yml", "Content": "url: b"}]}
        writes = {
            f"/v1/namespace/{name}": {"Name": name},
            file: "url: a",
            "/v1/appconfig/batch?dry-run": batch,
            f"/v1/appconfig/policy/{name}": {"Prefix": f"{name}/"},
        }
        for path, body in writes.items():
            eventually(f"the cluster accepts {path}",
                       lambda: exchange(agent.ip, "PUT", path, body)[0] == 200)
        ask(agent.ip, "PUT", f"{file}?ns={name}", "url: own")
        for other in self.all:
            write(other.ip, f"/v1/kv/{name}/db.yml", f"url: {other.name}")
            assert ask(agent.ip, "GET", file) == f"url: {other.name}", other.name
        assert ask(agent.ip, "GET", f"{file}?release=1") == "url: a"
        assert ask(agent.ip, "GET", f"{file}?ns={name}") == "url: own"

    def check_namespace(self, agent):
        """Checks sessions, prepared queries and services of agents in a namespace. None may end up in `default`."""
        name = f"team{self.checks}-{agent.name}"
        ask(agent.ip, "PUT", f"/v1/namespace/{name}", {"Name": name})
        requests = [
            ("PUT", f"/v1/session/create?ns={name}", {"Name": name}),
            ("POST", f"/v1/query?ns={name}", {"Name": name, "Service": {"Service": name}}),
            ("PUT", f"/v1/agent/service/register?ns={name}", {"Name": name}),
        ]

        for method, path, body in requests:
            eventually(f"the cluster accepts {path}",
                       lambda: exchange(agent.ip, method, path, body)[0] == 200)
        eventually("the query finds the service",
                   lambda: get(agent.ip, f"/v1/query/{name}/execute?ns={name}")["Nodes"])
        for other in self.all:
            assert get(other.ip, f"/v1/health/service/{name}?passing&ns={name}"), other.name

        for path in ["/v1/session/list", "/v1/query", "/v1/agent/services"]:
            assert name not in ask(agent.ip, "GET", path), f"{path} of default has {name}"

    def check_protocols(self, agent):
        """Checks streams, the lock queue, traffic rules and the other protocols."""
        name, lease = f"other{self.checks}-{agent.name}", time.monotonic_ns()
        key = base64.b64encode(name.encode()).decode()
        session = {"Node": "shop1", "NodeChecks": []}
        session = json.loads(ask(agent.ip, "PUT", "/v1/session/create", session))["ID"]
        instance = {"instanceId": name, "app": name, "hostName": "h", "ipAddr": "10.9.9.8",
                    "status": "UP", "dataCenterInfo": {"name": "MyOwn"}}
        requests = [
            ("GET", "/v1/stream?topic=kv", None),
            ("PUT", f"/v1/kv/held?acquire={session}&queue", ""),
            ("PUT", f"/v1/traffic/rules/{name}", {"Limits": [{"Name": "all", "Rate": 50}]}),
            ("PUT", "/v1/connect/ca/configuration",
             {"Provider": "consul", "Config": {"LeafCertTTL": f"{48 + self.checks}h"}}),
            ("POST", "/v3/lease/grant", {"ID": lease, "TTL": 3600}),
            ("POST", "/v3/kv/put", {"key": key, "value": key, "lease": lease}),
            ("POST", "/v3/auth/user/add", {"name": name, "password": name}),
            ("POST", f"/eureka/apps/{name}", {"instance": instance}),
            # The leader checks a persistent instance, so this one has a port that is open.
            ("POST", f"/nacos/v1/ns/instance?serviceName={name}&ip={agent.ip}&port=8848"
                     "&ephemeral=false", None),
        ]
        for method, path, body in requests:
            eventually(f"the cluster accepts {path}",
                       lambda: exchange(agent.ip, method, path, body)[0] in (200, 204))
        assert session in get(agent.ip, "/v1/lock/queue/held")["Waiters"]
        assert get(agent.ip, f"/v1/traffic/rules/{name}")["Limits"][0]["Rate"] == 50
        assert "CertPEM" in get(agent.ip, f"/v1/agent/connect/ca/leaf/{name}")
        pair = f"source=web&destination={name}"
        ask(agent.ip, "PUT", f"/v1/connect/intentions/exact?{pair}", {"Action": "deny"})
        assert not get(agent.ip, f"/v1/connect/intentions/check?{pair}")["Allowed"]
        index = get(agent.ip, f"/v1/kv/{name}")[0]["ModifyIndex"]
        for other in self.all:
            assert ask(other.ip, "GET", f"/v1/kv/{name}?raw") == name, other.name
            assert len(get(other.ip, f"/v1/health/service/{name}?passing")) == 2, other.name
        ask(agent.ip, "POST", "/v3/lease/revoke", {"ID": lease})
        assert exchange(agent.ip, "GET", f"/v1/kv/{name}")[0] == 404, "the key outlasts its lease"
        assert ask(agent.ip, "GET", f"/v1/kv/{name}?raw&at-index={index}") == name

    def check_znodes(self, agent):
        """Checks ZooKeeper's protocol."""
        name = f"znode{self.checks}-{agent.name}"
        session = eventually("the cluster opens a session", lambda: Session(agent.ip))
        session.create(f"/{name}")
        session.create(f"/{name}/lock", kind=EPHEMERAL)
        assert get(agent.ip, f"/v1/znodes/{name}")["Children"][0]["Kind"] == "ephemeral"
        session.close()
        assert not get(agent.ip, f"/v1/znodes/{name}")["Children"], "a znode outlasts its session"
        check_concurrent_writes(agent.ip, f"/{name}")


def check_concurrent_writes(ip: str, parent: str) -> None:
    """Creates znodes with several sessions at once. The agent combines their writes into one request.
    Each write must still be applied exactly once."""
    def create_all(session: Session) -> None:
        for _ in range(WRITES):
            session.create(f"{parent}/item-", kind=SEQUENTIAL)
        session.close()
    with ThreadPoolExecutor(WRITERS) as threads:
        list(threads.map(create_all, [Session(ip) for _ in range(WRITERS)]))
    count = len(get(ip, f"/v1/znodes{parent}")["Children"])
    assert count == WRITERS * WRITES, f"{count} znodes after {WRITERS * WRITES} writes"


def servers_first(cluster):
    """Upgrades the servers, then the agents, and restores a snapshot of the old release."""
    status, archive, _ = exchange(cluster.servers[0].ip, "GET", "/v1/snapshot")
    assert status == 200, archive
    with Load(cluster, cluster.clients):
        for server in cluster.servers:
            cluster.upgrade(server)
            cluster.check(cluster.servers)
    agents_only(cluster)
    ip = cluster.clients[0].ip
    write(ip, "/v1/kv/later")
    ask(ip, "PUT", "/v1/snapshot", archive)
    assert exchange(ip, "GET", "/v1/kv/later")[0] == 404, "the snapshot was not restored"
    cluster.check(cluster.servers[:1])


def agents_first(cluster):
    """Upgrades the agents, then the servers in another order."""
    agents_only(cluster)
    first, last, upgraded = cluster.servers
    with Load(cluster, cluster.clients):
        cluster.upgrade(upgraded)
        cluster.upgrade(first)
        cluster.upgrade(last)
        cluster.check(cluster.servers)


def agents_only(cluster):
    """Upgrades the two client agents one after the other. Clients always use the agent that is not
    being upgraded."""
    for agent, other in [cluster.clients, cluster.clients[::-1]]:
        with Load(cluster, [other]):
            cluster.upgrade(agent)
            cluster.check(cluster.servers[:1])


def snapshots(cluster):
    """Sends snapshots from each release to a server with the other release.

    Each of the two servers is stopped until it has missed so many writes that it needs a snapshot."""
    new, _, old = cluster.servers
    cluster.upgrade(new)
    for leader, behind in [(new, old), (old, new)]:
        cluster.lead(leader)
        behind.end(signal.SIGKILL)
        for n in range(300):
            write(leader.ip, f"/v1/kv/from-{leader.name}/{n}")
        behind.start()
        behind.wait_for_leader()
        cluster.wait_for_health()
        found = get(behind.ip, f"/v1/kv/from-{leader.name}/?keys&stale")
        assert len(found) == 300, f"{behind.name} has {len(found)} keys"
        say(f"{behind.name} has caught up with {leader.name}")
    cluster.check([new, old])


def outages(cluster: Cluster) -> None:
    """Upgrades under clients of Nacos and Eureka, with two outages while the releases are mixed.

    Applications use one client agent each, or all three servers. In each phase, some of them are
    replaced, and all must follow."""
    (s1, s2, s3), (c1, c2) = cluster.servers, cluster.clients
    places = [[c1], [c2], [s3, s2, s1]]
    with ConnectedClients(cluster.folder, cluster.fail) as clients:
        def replace(*old: list) -> list[list]:
            say("replacing applications")
            new = [clients.start(applications[0].agents) for applications in old]
            clients.stop([application for applications in old for application in applications])
            return new

        def outlast_leases() -> None:
            time.sleep(LEASE_TIME)
            clients.wait_until_seen(clients.applications)

        def excuse_moves() -> None:
            """Nacos's client for Python can connect twice as it moves to another server. It then
            closes the connection that has its instance, and registers again up to 30 s later."""
            clients.excuse([it for it in clients.applications
                            if isinstance(it, NacosOverGrpc) and len(it.agents) > 1])

        clients.start(*places)
        at_c1, at_c2, at_servers = (clients.start(agents) for agents in places)
        excuse_moves()
        cluster.upgrade(s1)
        cluster.upgrade(c1)
        outlast_leases()

        # No agent hears the applications that use the servers, so their instances may be missing.
        clients.excuse([it for it in clients.applications if len(it.agents) > 1])
        cluster.kill(cluster.servers)
        at_c1, at_c2 = replace(at_c1, at_c2)
        outlast_leases()
        cluster.bring_back(cluster.servers)
        outlast_leases()

        excuse_moves()
        cluster.upgrade(s2)
        cluster.lead(s3)
        cluster.kill([s2, s3])
        outlast_leases()
        at_c1, at_c2, at_servers = replace(at_c1, at_c2, at_servers)
        cluster.bring_back([s2, s3])
        outlast_leases()

        excuse_moves()
        cluster.upgrade(s3)
        cluster.upgrade(c2)
        outlast_leases()
        replace(at_c1, at_c2, at_servers)
        say(sum(it.answers for it in clients.applications), "answers to the remaining applications")
    cluster.check([s1])


# Each scenario with the settings of its agents.
SCENARIOS = {
    "servers_first": (servers_first, {}),
    "servers_first_with_key": (servers_first, {"encrypt": GOSSIP_KEY}),
    "agents_first": (agents_first, {"encrypt": GOSSIP_KEY}),
    "snapshots": (snapshots, {"raft_snapshot_threshold": 50, "raft_trailing_logs": 10}),
    "outages": (outages, {"ports": {name: PORTS[name] for name in ["nacos", "eureka"]}}),
}


def main():
    old, new = (sys.argv[1:3] + ["target/debug/muster"])[:2] if sys.argv[1:] else ("", "")
    names = sys.argv[3:] or list(SCENARIOS)
    executable = all(os.path.isfile(path) and os.access(path, os.X_OK) for path in [old, new])
    if not executable or not set(names) <= set(SCENARIOS):
        print(f"{__doc__}\nSCENARIO is one of: {', '.join(SCENARIOS)}", file=sys.stderr)
        return 2
    if "outages" in names:
        NacosOverGrpc.install()
    # Exit in the usual way when terminated, so that the agents are stopped.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
    errors = 0
    for name in names:
        scenario, settings = SCENARIOS[name]
        cluster = Cluster(os.path.abspath(old), os.path.abspath(new), settings)
        say(f"{name}: {scenario.__doc__.splitlines()[0]} Logs are in {cluster.folder}")
        with cluster:
            cluster.attempt(name, lambda: scenario(cluster))
        say(f"{name}: {len(cluster.errors)} errors")
        errors += len(cluster.errors)
        if not cluster.errors:
            shutil.rmtree(cluster.folder.parent)
    return 1 if errors else 0


if __name__ == "__main__":
    sys.exit(main())

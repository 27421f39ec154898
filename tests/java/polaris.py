"""polaris-java, and the shop's application with Spring Cloud Tencent. Both apply Muster's traffic rules themselves."""

import ast
import itertools
import json
import threading
import time
from collections import Counter
from http.server import BaseHTTPRequestHandler, HTTPServer

from init_cluster import InitCluster
from jvm import ADDRESS, PORTS, ClientJvm
from shop import SHOP, Application
from support import Machine, call, eventually, request

RULES = 'namespace "dev" { service_prefix "" { policy = "write" } appconfig_prefix "shop/" { policy = "write" } }'
CANARY = '{ Name = "canary", To = [{ Meta = { version = "1" }, Weight = 95 }, { Meta = { version = "2" }, Weight = 5 }] }'
# The libraries' own breaker would need ten errors, and pause for 30 s.
BREAKER = 'Breaker = { Consecutive = 3, Pause = "5s" }'


def settings(host: str, token: str, cache: str) -> str:
    """Returns the settings of a client in the zone `a` that reports nothing."""
    # The library wants the name of a collector even if it sends nothing.
    collector = {"namespace": "Polaris", "service": "polaris.pushgateway"}
    common = {
        "serverConnector": {"addresses": [f"{host}:8091"], "token": token},
        "statReporter": {"enable": False, "plugin": {"prometheus": collector}},
        # Without any reporter of events, the library fails when it refuses a call.
        "eventReporter": {"reporters": ["logger"]},
        "location": {"providers": [{"type": "local", "options": {"region": "eu", "zone": "a", "campus": ""}}]},
    }
    files = {"serverConnector": {"addresses": [f"{host}:8093"], "token": token, "persistDir": f"{cache}/files"}}
    return json.dumps({"global": common, "consumer": {"localCache": {"persistDir": cache}}, "config": files})


class PolarisScenarios:
    def __init__(self, machine: Machine) -> None:
        self.cluster = cluster = InitCluster(machine)
        self.agents = agents = [cluster.add_client(name, "ports { polaris = 8091 }") for name in ("a", "b")]
        cluster.muster("namespace", "create", "-name=dev")
        token = cluster.create_token("shop", RULES)["SecretID"]
        cluster.environment["MUSTER_NAMESPACE"] = "dev"
        self.jvm = ClientJvm(machine, "polaris", "PolarisClient")
        self.provider, self.caller = (self.jvm.new(settings(it.ip, token, f"{machine.folder}/cache-{it.name}")) for it in agents)

    def test_a_canary_gets_its_share(self) -> None:
        testers = '{ Name = "testers", When = { user = ["ann", "bob"] }, To = [{ Meta = { version = "2" } }] }'
        self.start_service("web", f"Routes = [{testers}, {CANARY}]")
        self.caller.expect([2], "ports", "web", "bob", 0)
        counts = ast.literal_eval(self.caller.call("web", 10_000, "cy", 0).replace("=", ":"))
        assert 400 < counts[2] < 600, counts

    def test_calls_leave_their_zone_only_without_an_instance_there(self) -> None:
        self.start_service("near", "Nearby = {}")
        self.caller.expect([1], "ports", "near", "cy", 0)
        self.provider.deregister("near", 1)
        self.caller.expect([2], "ports", "near", "cy", 0)

    def test_a_global_limit_is_divided_among_the_instances(self) -> None:
        limit = 'Name = "a", When = { path = ["/a"] }, Per = "user", Rate = 6, Period = "24h", Scope = "global"'
        self.start_service("limited", f"Limits = [{{ {limit} }}]")
        users = itertools.count()
        allowed = lambda: [self.provider.allowed("limited", path, next(users)) for path in ("/a", "/a", "/b")]
        eventually("three calls of each user", lambda: allowed() == ["3", "3", "10"])

    def test_a_breaker_opens_and_closes(self) -> None:
        self.start_service("fragile", BREAKER)
        self.caller.expect([1, 2], "ports", "fragile", "cy", 0)
        self.caller.expect([1], "ports", "fragile", "cy", 2)
        opened = time.monotonic()
        self.caller.expect([1, 2], "ports", "fragile", "cy", 0)
        assert time.monotonic() - opened < 20

    def test_a_long_list_arrives_compressed(self) -> None:
        ports = list(range(1, 16))
        for port in ports:
            self.provider.register("long", port, "a")
        self.caller.expect(ports, "ports", "long", "cy", 0)
        assert self.agents[1].compressed_lists() > 0

    def test_files_are_published_and_followed(self) -> None:
        self.provider.createAndRelease("db.yml", "名称: one")
        self.caller.expect("名称: one", "read", "db.yml")
        self.provider.publish("db.yml", "two")
        self.caller.expect("two", "read", "db.yml")
        self.cluster.muster("appconfig", "grey", "set", "-node=b", "shop/db.yml", "grey")
        self.caller.expect("grey", "read", "db.yml")
        self.provider.expect("two", "read", "db.yml")
        self.cluster.muster("appconfig", "grey", "end", "shop/db.yml")
        self.caller.expect("two", "read", "db.yml")
        self.caller.expect("[db.yml]", "names")

    def test_an_instance_is_replaced_without_servers(self) -> None:
        with self.cluster.without(*self.cluster.servers):
            self.provider.register("web", 3, "a")
            self.provider.deregister("web", 1)
            self.provider.deregister("web", 2)
            self.caller.expect([3], "ports", "web", "cy", 0)
            assert self.caller.read("db.yml") == "two"
        listed = lambda: self.cluster.servers[0].get("/v1/health/service/web?ns=dev&passing&consistent")
        eventually("the catalog has the new instance", lambda: [row["Service"]["Port"] for row in listed()] == [3])

    def start_service(self, service: str, rules: str) -> None:
        """Registers the ports 1 and 2, in the caller's zone and in another one."""
        self.cluster.muster("traffic", "write", service, "-", stdin=rules)
        for port, zone in ((1, "a"), (2, "b")):
            self.provider.register(service, port, zone)


class PriceServer(HTTPServer):
    """Stands for an instance of the shop's `prices`, and can be made to fail."""

    def __init__(self, version: int) -> None:
        self.status = 200
        server = self

        class Handler(BaseHTTPRequestHandler):
            def do_GET(self) -> None:
                self.send_response_only(server.status)
                self.send_header("Content-Type", "application/json")
                self.end_headers()
                self.wfile.write(json.dumps({"version": version}).encode())

        super().__init__(("127.0.0.1", next(PORTS)), Handler)
        threading.Thread(target=self.serve_forever, daemon=True).start()


class TencentScenarios:
    def __init__(self, machine: Machine) -> None:
        self.cluster = cluster = InitCluster(machine)
        agent = cluster.add_client("a", (SHOP / "ports.hcl").read_text())
        cluster.run(SHOP / "setup")
        self.prices = [PriceServer(version) for version in (1, 2)]
        for version, server in enumerate(self.prices, 1):
            flags = [f"-id=prices-{version}", "-address=127.0.0.1", f"-port={server.server_port}", f"-meta=version={version}"]
            cluster.muster("services", "register", "-name=prices", *flags)
        self.offers = Application("offers", agent)

    def test_the_application_is_in_the_catalog(self) -> None:
        rows = eventually("an instance", lambda: self.cluster.servers[0].get("/v1/health/service/offers?passing"))
        assert [(row["Service"]["Address"], row["Service"]["Port"]) for row in rows] == [(ADDRESS, self.offers.port)]

    def test_a_canary_gets_its_share(self) -> None:
        self.cluster.muster("traffic", "write", "prices", "-", stdin=f"Routes = [{CANARY}]")
        eventually("the route applies", lambda: self.versions(50)[2] < 10)
        counts = self.versions(1000)
        assert 20 < counts[2] < 80, counts

    def test_a_breaker_opens_and_closes(self) -> None:
        self.cluster.muster("traffic", "write", "prices", "-", stdin=BREAKER)
        eventually("the route has ended", lambda: self.versions(50)[2] > 15)
        self.prices[1].status = 503
        eventually("the breaker opens", lambda: self.versions(30) == {1: 30})
        self.prices[1].status, opened = 200, time.monotonic()
        eventually("the breaker closes", lambda: self.versions(50)[2] > 15)
        assert time.monotonic() - opened < 20

    def test_a_setting_changes(self) -> None:
        self.cluster.muster("appconfig", "publish", "offers/application.properties", "discount=25")
        eventually("the new discount", lambda: call(self.offers.address, "GET", "/offers/tea")["discount"] == 25)

    def test_a_limit_refuses_calls(self) -> None:
        limit = 'Limits = [{ Name = "tea", When = { path = ["/offers/tea"] }, Rate = 5, Period = "24h" }]'
        self.cluster.muster("traffic", "write", "offers", "-", stdin=limit)
        eventually("a refusal", lambda: request(self.offers.address, "GET", "/offers/tea")[0] == 429)
        call(self.offers.address, "GET", "/offers/coffee")

    def versions(self, calls: int) -> Counter[int | None]:
        """Counts the versions of `prices` that answer. None stands for an error."""
        responses = (request(self.offers.address, "GET", "/offers/tea") for _ in range(calls))
        return Counter(body["prices"]["version"] if status == 200 else None for status, body in responses)

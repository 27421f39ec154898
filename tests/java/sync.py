"""`muster sync services` and `muster migrate` with the real servers of Eureka and Nacos, and their stock clients."""

import subprocess
from typing import Any

from jvm import ADDRESS, PORTS, ClientJvm, JavaObject, Jvm, wait_for_start
from nacos_server import NacosServer
from support import NETWORK, AgentProgram, Machine, Program, call, eventually
from sync_scenarios import SyncScenarios

JSON = {"Accept": "application/json"}
# The class path has two loggers.
SPRING = ["-Dorg.springframework.boot.logging.LoggingSystem=none"]
EUREKA = "127.0.0.1:8761"


def is_open(address: str, path: str) -> bool:
    return call(address, "GET", path) is not None


class Partner(Jvm):
    """Partner.java, registered with the server at `registry`."""

    def __init__(self, machine: Machine, name: str, partner: str, registry: str) -> None:
        self.port = str(next(PORTS))
        self.address = f"{ADDRESS}:{self.port}"
        settings = {
            "spring.application.name": name,
            "partner": partner,
            "server.port": self.port,
            "eureka.client.service-url.defaultZone": f"http://{registry}/eureka/",
            "eureka.client.registry-fetch-interval-seconds": 2,
            "eureka.client.jersey.enabled": "false",
            "eureka.instance.prefer-ip-address": "true",
            "eureka.instance.ip-address": ADDRESS,
            "spring.cloud.loadbalancer.cache.ttl": "1s",
        }
        arguments = [*SPRING, "Partner", *(f"--{key}={value}" for key, value in settings.items())]
        super().__init__(machine, f"{name}-{self.port}", "test-java/eureka", arguments)
        wait_for_start(self, lambda: is_open(self.address, "/port"))

    def begin(self) -> None:
        eventually("the partner is known", lambda: call(self.address, "GET", "/state")["knowsPartner"])
        call(self.address, "POST", "/begin")

    def results(self) -> list[str]:
        return call(self.address, "GET", "/state")["results"]


class EurekaSyncScenarios(SyncScenarios):
    def __init__(self, machine: Machine) -> None:
        settings = [
            "--server.address=127.0.0.1",
            "--server.port=8761",
            "--eureka.client.register-with-eureka=false",
            "--eureka.client.fetch-registry=false",
            # As its own peer, it would register an instance again whose last heartbeat is copied after its end.
            "--eureka.server.my-url=http://localhost:8761/eureka/",
            # Its lists still lag behind, but not for 30 s.
            "--eureka.server.response-cache-update-interval-ms=4000",
        ]
        self.server = Jvm(machine, "eureka", "test-java/eureka", [*SPRING, "EurekaServer", *settings])
        wait_for_start(self.server, lambda: is_open(EUREKA, "/eureka/apps"))
        super().__init__(machine, ["-eureka-port=8761"], [f"eureka://{EUREKA}"])

    def callable_there(self) -> list[tuple[int, float, str]]:
        apps = call(EUREKA, "GET", "/eureka/apps/", headers=JSON)["applications"]["application"]
        found = [it for app in apps if app["name"] == "WEB" for it in app["instance"] if it["status"] == "UP"]
        return sorted((it["port"]["$"], int(it["metadata"]["weight"]), it["metadata"]["zone"]) for it in found)

    def test_two_applications_move_one_at_a_time_and_back_without_a_failed_call(self) -> None:
        partners = {"left": "right", "right": "left"}
        running = {name: Partner(self.machine, name, other, EUREKA) for name, other in partners.items()}
        for application in running.values():
            application.begin()
        results = []
        for registry in (f"{self.agent.ip}:8761", EUREKA):
            for name, other in partners.items():
                old, new, caller = running[name], Partner(self.machine, name, other, registry), running[other]
                new.begin()
                eventually(f"{other} calls the new {name}", lambda: new.port in caller.results())
                call(old.address, "POST", "/leave")
                eventually(f"{other} calls only that", lambda: set(caller.results()[-30:]) == {new.port})
                results += old.results()
                old.kill()
                running[name] = new
        for application in running.values():
            results += application.results()
        failures = [result for result in results if not result.isdigit()]
        assert not failures, f"{len(failures)} of {len(results)} calls have failed: {failures[:3]}"
        print(f"        {len(results)} calls")
        self.running = running

    def test_an_export_keeps_the_names_and_urls_that_callers_use(self) -> None:
        wanted = {"hostName": "pay.example.com", "vipAddress": "pay-vip", "healthCheckUrl": "http://pay.example.com/health"}
        wanted["securePort"] = {"$": 8443, "@enabled": "true"}
        instance = {"instanceId": "pay", "app": "PAY", "ipAddr": "10.0.0.9", "status": "UP", "dataCenterInfo": {"name": "MyOwn"}}
        call(f"{self.agent.ip}:8761", "POST", "/eureka/apps/PAY", {"instance": instance | wanted}, {"Content-Type": "application/json"})
        read = lambda: call(EUREKA, "GET", "/eureka/vips/pay-vip", headers=JSON)["applications"]["application"]
        (copy,) = eventually("the copy has the virtual address", read)[0]["instance"]
        assert {key: copy.get(key) for key in wanted} == wanted, copy

    def test_restart_of_eureka_removes_nothing_and_brings_the_exports_back(self) -> None:
        self.register(1)
        for application in self.running.values():
            application.kill()
        self.server.kill()
        eventually("the sync fails", lambda: self.status()["State"] == "failing")
        self.server.start()
        eventually("the sync waits", lambda: "their copies stay" in str(self.status()["Details"]), 600)
        assert self.ports_here("left") and self.ports_here("right")
        self.expect_there([1])


class NacosSyncScenarios(SyncScenarios):
    """The server asks for logins. The sync serves its namespace `dev`."""

    def __init__(self, machine: Machine) -> None:
        self.server = NacosServer(machine)
        super().__init__(machine, ["-nacos-port=18848"], ["-from-namespace=dev", self.server.url])

    def callable_there(self) -> list[tuple[int, float, str]]:
        return sorted((it["port"], it["weight"], it["metadata"]["zone"]) for it in self.server.hosts("dev", "web"))

    def test_stock_clients_on_both_sides_find_each_other(self) -> None:
        jvm = ClientJvm(self.machine, "nacos2", "NacosClient")
        old = jvm.new(f"serverAddr={self.server.address}\nnamespace=dev\nusername=nacos\npassword=hunter2")
        new = jvm.new(f"serverAddr={self.agent.ip}:18848")
        clients: list[JavaObject] = [old, new]
        for port, client in enumerate(clients, 1):
            client.expect("UP UP", "status")
            client.register("pay", port)
        for client in clients:
            client.expect([1, 2], "instances", "pay")
        old.deregister("pay", 1)
        new.expect([2], "instances", "pay")
        new.deregister("pay", 2)
        old.expect([], "instances", "pay")

    def test_groups_clusters_fractions_and_dotted_keys_arrive_on_both_sides(self) -> None:
        here = f"{self.agent.ip}:18848"
        fields = "serviceName=G@@rpc&ip=10.0.0.1&weight=0.25&clusterName=east&metadata=a.b%3D1"
        self.server.instance("POST", "dev", "G@@rpc", 1, weight=0.25, clusterName="east", metadata="a.b=1")
        call(here, "POST", f"/nacos/v1/ns/instance?{fields}&port=2")
        wanted = [(port, 0.25, "east", "1") for port in (1, 2)]
        for read in (
            lambda: self.server.hosts("dev", "G@@rpc", "east"),
            lambda: call(here, "GET", "/nacos/v1/ns/instance/list?serviceName=G@@rpc")["hosts"],
        ):
            found = lambda: [(it["port"], it["weight"], it["clusterName"], it["metadata"]["a.b"]) for it in read()]
            eventually("both instances", lambda: sorted(found()) == wanted)
        assert "hunter2" not in self.sync.log.read_text()

    def test_migrate_copies_all_pages_of_all_namespaces_and_follows(self) -> None:
        nacos, agent = self.server, AgentProgram(self.machine, "target", f"{NETWORK}.2", ["-server", "-bootstrap"])
        address = f"{agent.ip}:8500"
        # A page has 50 files, or 500 services or instances.
        for namespace in ("red", "blue"):
            nacos.add_namespace(namespace)
        for number in range(60):
            nacos.file("POST", "red", f"{number}.yml", content=f"a: {number}", type="yaml", desc="stock")
        nacos.file("POST", "", "public.txt", content="商")
        for number in range(1, 511):
            nacos.instance("POST", "blue", f"service-{number}", 1, ephemeral="false")
            nacos.instance("POST", "red", "G@@db", number, ephemeral="false", enabled=str(number > 1).lower())

        def read(path: str) -> Any:
            return call(address, "GET", f"/v1/{path}")

        def run(*words: str) -> None:
            done = subprocess.run([self.command[0], *words], env={"MUSTER_HTTP_ADDR": address}, capture_output=True, text=True)
            assert done.returncode == 0, done

        run("migrate", f"-from={nacos.url}")
        assert len(read("appconfig/files/G?ns=red")) == 60
        file = read("appconfig/file/G/59.yml?ns=red&meta")
        assert (file["Format"], file["Description"]) == ("yaml", "stock"), file
        assert read("appconfig/file/G/public.txt?meta")["Release"] == 1
        assert len(read("catalog/services?ns=blue")) == 510
        (name,) = read("catalog/services?ns=red")
        assert len(read(f"catalog/service/{name}?ns=red")) == 510
        run("migrate", "-compare", f"-from={nacos.url}")

        command = [self.command[0], "migrate", "-follow", "-from-nacos-namespace=red", f"-from={nacos.url}"]
        follower = Program(self.machine, "follower", command, {"MUSTER_HTTP_ADDR": address})
        nacos.file("POST", "red", "0.yml", content="a: new", type="yaml")
        nacos.file("POST", "red", "new.yml", content="a: new", type="yaml")
        eventually("the change", lambda: read("appconfig/file/G/0.yml?ns=red&meta")["Release"] == 2)
        eventually("the new file", lambda: len(read("appconfig/files/G?ns=red")) == 61)
        follower.kill()

        run("sync", "services", "-once", "-import=*", "-from-namespace=blue", nacos.url)
        assert sum(name.startswith("service-") for name in read("catalog/services")) == 510

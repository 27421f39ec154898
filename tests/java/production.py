"""Spring Cloud Alibaba, Dubbo 3 and Apollo's client on the manual's own path, while each server stops in turn."""

import signal
import time

from customers import Customers
from init_cluster import InitAgent
from jvm import ADDRESS, PORTS, Jvm, wait_for_start
from production_cluster import DOCS, NETWORK, ProductionCluster
from samples import APOLLO, DUBBO, SPRING_NACOS
from support import PATIENCE, Machine, Program, call, eventually

# The page's access key is for the app `orders`, so the shop's warehouse runs under that name.
PROVIDER = "orders"
# Seconds in which a stopped provider must be gone, and in which a client must have a release.
PROMISED = 10
# Apollo's client backs off after an error, and may draw the stopped server again.
PROMISED_FOR_APOLLO = 60
# Seconds between the end of a server and that of a provider. Its client has not registered again by then.
SHORTLY = 0.5
# Shows every failed call, and leaves only Dubbo 3's own discovery, which needs the metadata.
OWN_OPTIONS = [
    "-Ddubbo.application.qos-enable=false",
    "-Ddubbo.application.register-mode=instance",
    "-Ddubbo.consumer.check=false",
    "-Ddubbo.consumer.retries=0",
    "-Ddubbo.provider.timeout=10000",
]


class TeamApplication(Jvm):
    """One of the shop's applications, with the settings of the page instead of its own."""

    def __init__(self, cluster: ProductionCluster, module: str, balancer: str) -> None:
        self.port, self.title = next(PORTS), module.title()
        self.service, client, setting = {
            "stock": ("stock", SPRING_NACOS, "server.port"),
            "warehouse": (PROVIDER, APOLLO, "dubbo.protocol.port"),
        }[module]

        name = f"{module}-{self.port}"
        options = cluster.prepare(name, self.service, [client, DUBBO], balancer)
        options += [*OWN_OPTIONS, f"-D{setting}={self.port}", f"shop.{self.title}"]
        options += ["--spring.config.location=file:application.properties"]
        super().__init__(cluster.machine, name, f"shop/{module}", options, MUSTER_TOKEN=cluster.token)

    def wait(self) -> None:
        wait_for_start(self, lambda: f"Started {self.title} in" in self.log.read_text())


class ProductionScenarios:
    """The applications have the addresses of all three servers."""

    balancer = ""

    def __init__(self, machine: Machine) -> None:
        self.cluster, self.value = ProductionCluster(machine), 0
        self.start_balancer(machine)
        self.publish()

        self.warehouses = [self.start("warehouse") for _ in range(2)]
        caller, self.spare_stock = self.start("stock"), self.start("stock")
        for app in [*self.warehouses, caller, self.spare_stock]:
            app.wait()

        eventually("the first call", lambda: call(f"{ADDRESS}:{caller.port}", "GET", "/stock/tea"))
        self.customers = Customers(f"{ADDRESS}:{caller.port}", ["/stock/tea"])
        machine.programs.append(self.customers)

    def start_balancer(self, machine: Machine) -> None:
        """Does nothing in this group."""

    def start(self, module: str) -> TeamApplication:
        return TeamApplication(self.cluster, module, self.balancer)

    def publish(self) -> None:
        self.value += 1
        for file, key in [("stock/stock.properties", "limit"), (f"{PROVIDER}/application.properties", "pieces.tea")]:
            self.cluster.muster("appconfig", "publish", "-namespace=shop", file, f"{key}={self.value}")

    def checks_of(self, app: TeamApplication) -> list[dict]:
        """Returns the checks of an application's instance, as a running server has them."""
        server = next(server for server in self.cluster.servers if server.process.poll() is None)
        rows = server.get(f"/v1/health/service/{app.service}?ns=shop&stale")
        return [check for row in rows if row["Service"]["Port"] == app.port for check in row["Checks"]]

    def expect(self, field: str, values: set[int], patience: float) -> None:
        eventually(f"answers have the {field} {values}", lambda: self.customers.values(field) == values, patience)

    def deploy_without(self, server: InitAgent, stop: signal.Signals, leaving: list[TeamApplication]) -> None:
        server.process.send_signal(stop)
        server.process.wait(PATIENCE)
        time.sleep(SHORTLY)

        began = time.monotonic()
        for app in leaving:
            app.process.terminate()
        eventually("the stopped providers are gone", lambda: not any(map(self.checks_of, leaving)), PROMISED)
        gone = time.monotonic()

        self.publish()
        published = time.monotonic()
        self.expect("limit", {self.value}, PROMISED)
        by_nacos = time.monotonic() - published
        self.expect("pieces", {self.value}, PROMISED_FOR_APOLLO - by_nacos)
        times = f"{gone - began:.1f} s for the providers, {by_nacos:.1f} s for Nacos"
        print(f"        {stop.name} for {server.name}: {times}, {time.monotonic() - published:.1f} s for Apollo")

        self.warehouses.append(self.start("warehouse"))
        self.warehouses[-1].wait()
        eventually("the new provider gets calls", lambda: self.warehouses[-1].port in self.customers.values("port"))
        self.cluster.start(server)

    def test_each_server_stops_while_providers_are_deployed_and_files_are_published(self) -> None:
        # The server of the spare instance comes first, so that this deregisters at another one.
        owners = " ".join(check["Notes"] for check in eventually("its checks", lambda: self.checks_of(self.spare_stock)))
        servers = sorted(self.cluster.servers, key=lambda server: server.name not in owners)
        stops = [signal.SIGKILL, signal.SIGTERM, signal.SIGKILL]

        with self.customers.without_failures():
            for server, stop, others in zip(servers, stops, [[self.spare_stock], [], []], strict=True):
                self.deploy_without(server, stop, [self.warehouses.pop(0), *others])


class ProductionBehindBalancerScenarios(ProductionScenarios):
    """The applications know only the manual's HAProxy."""

    balancer = f"{NETWORK}.9"

    def start_balancer(self, machine: Machine) -> None:
        settings = machine.folder / "haproxy.cfg"
        text = (DOCS / "examples/haproxy.cfg").read_text()
        settings.write_text(text.replace("/etc/haproxy", str(self.cluster.authority.parent)))
        Program(machine, "haproxy", ["/usr/sbin/haproxy", "-db", "-n", "400", "-f", str(settings)])

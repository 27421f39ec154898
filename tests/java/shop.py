"""The shop of docs/examples under steady calls, none of which may fail: with client agents, and with only servers."""

import subprocess
import time
from collections.abc import Sequence
from pathlib import Path

from customers import PATHS, Customers
from init_cluster import InitAgent, InitCluster
from jvm import ADDRESS, PORTS, Jvm, wait_for_start
from support import PATIENCE, Machine, call, eventually

SHOP = Path(__file__).resolve().parents[2] / "docs/examples/shop"
ADAPTER_PORTS = (SHOP / "ports.hcl").read_text()
APPLICATIONS = ["warehouse", "stock", "prices", "orders", "offers", "gateway"]
JSON = {"Content-Type": "application/json"}
# Seconds for which calls are observed after an event. In this time, each application sends a heartbeat, and the
# leases of a stopped agent's connections end.
LEASE_TIME = 50
# Seconds for which agents correct the answers of servers that have returned.
RETURN_TIME = 90
# Drops gossip and RPC to some servers, and new connections of Polaris. Other clients find the adapters' ports closed,
# and move on at once. Each such refusal could set off the race in polaris-java that docs/protocols/polaris.md describes.
SILENCE = """\
table ip silence {{
    chain input {{
        type filter hook input priority 0
        ip daddr {{ {ips} }} meta l4proto {{ tcp, udp }} th dport 8300-8302 drop
        ip daddr {{ {ips} }} tcp dport 8091 tcp flags syn drop
    }}
}}
"""
DUBBO_RULE = """\
configVersion: v3.0
scope: service
key: shop.Shelves
configs:
  - side: provider
    parameters:
      timeout: {timeout}
"""


def registry_options(hosts: Sequence[str]) -> list[str]:
    """Returns the options with which the clients of Nacos, Eureka and Polaris use these hosts."""

    def addresses(form: str) -> list[str]:
        return [form.replace("HOST", host) for host in hosts]

    nacos, login = addresses("HOST:8848"), "username=any&password=${MUSTER_TOKEN}"
    backup = f"backup={','.join(nacos[1:])}&" if nacos[1:] else ""
    return [
        f"-Dspring.cloud.nacos.server-addr={','.join(nacos)}",
        f"-Ddubbo.registry.address=nacos://{nacos[0]}?{backup}{login}",
        "-Deureka.client.service-url.defaultZone=" + ",".join(addresses("http://any:${MUSTER_TOKEN}@HOST:8761/eureka/")),
        "-Dspring.cloud.polaris.address=" + ",".join(addresses("grpc://HOST:8091")),
    ]


class Application(Jvm):
    """An instance of one of the shop's applications. Its answers contain its port."""

    def __init__(self, name: str, agent: InitAgent, *options: str) -> None:
        self.name, self.agent, self.port = name, agent, next(PORTS)
        self.address, machine = f"{ADDRESS}:{self.port}", agent.cluster.machine
        token = (machine.folder / f"{name}.token").read_text().strip()
        variables = {"MUSTER_HOST": agent.ip, "MUSTER_TOKEN": token, "PORT": str(self.port)}
        super().__init__(machine, f"{name}-{self.port}", f"shop/{name}", [*options, f"shop.{name.title()}"], **variables)
        wait_for_start(self, lambda: f"Started {name.title()} in" in self.log.read_text())

    def actuator(self, endpoint: str, **body: str) -> None:
        call(self.address, "POST", f"/actuator/{endpoint}", body, JSON)

    def stop(self) -> None:
        self.process.terminate()
        self.process.wait(PATIENCE)


class Shop:
    """The running applications and their customers. `agents` has the agent of each, and `options` further settings."""

    def __init__(self, cluster: InitCluster, agents: dict[str, InitAgent], options: Sequence[str] = ()) -> None:
        self.cluster, self.options = cluster, options
        self.killed: list[InitAgent] = []
        cluster.run(SHOP / "setup")
        self.apps = {name: Application(name, agent, *options) for name, agent in agents.items()}
        # Dubbo 3 finds providers by their application. This instance finds them by interface, as Dubbo 2 does.
        by_interface = "-Ddubbo.application.service-discovery.migration=FORCE_INTERFACE"
        self.apps["stock by interface"] = Application("stock", agents["stock"], *options, by_interface)
        gateway = self.apps.pop("gateway").address
        eventually("the shop is open", lambda: all(call(gateway, "GET", path) for path in PATHS * 4))
        self.customers = Customers(gateway)
        cluster.machine.programs.append(self.customers)

    def kill_servers(self, servers: list[InitAgent]) -> None:
        self.killed = servers
        self.cluster.kill(*servers)

    def expect(self, field: str, *values: int) -> None:
        eventually(f"answers have the {field} {values}", lambda: self.customers.values(field) == set(values))

    def expect_settings(self, shipping: int, **pushed: int) -> None:
        for field, value in pushed.items():
            self.expect(field, value)
        # Spring Cloud Config has no push.
        self.apps["orders"].actuator("refresh")
        self.expect("shipping", shipping)

    def start_successor(self, name: str) -> Application:
        """Starts another instance, waits until it gets calls, and returns the old one."""
        old = self.apps[name]
        new = self.apps[name] = Application(name, old.agent, *self.options)
        eventually(f"the new {name} gets calls", lambda: new.port in self.customers.values("port"))
        return old

    def drain_and_stop(self, app: Application, status: str) -> None:
        app.actuator("serviceregistry", status=status)
        eventually(f"the old {app.name} gets no calls", lambda: app.port not in self.customers.values("port", 20))
        app.stop()

    def catalog(self, service: str) -> list[dict]:
        return [row["Service"] for row in self.cluster.servers[0].get(f"/v1/health/service/{service}?passing&consistent")]

    def catalog_ports(self) -> set[int]:
        return {service["Port"] for app in self.apps.values() for service in self.catalog(app.name)}

    def catalog_timeouts(self) -> list[int]:
        return [int(service["Meta"]["timeout"]) for service in self.catalog("providers:shop.Shelves::")]


class ShopScenarios(Shop):
    """Three servers and three client agents. Each call between applications crosses agents."""

    def __init__(self, machine: Machine) -> None:
        cluster = InitCluster(machine)
        front, a, b = (cluster.add_client(name, ADAPTER_PORTS) for name in ("front", "a", "b"))
        super().__init__(cluster, {"warehouse": a, "stock": b, "prices": b, "orders": a, "offers": a, "gateway": front})

    def test_calls_reach_every_instance(self) -> None:
        with self.customers.without_failures():
            self.expect("port", *(app.port for app in self.apps.values()))

    def test_settings_change_and_roll_back(self) -> None:
        muster = self.cluster.muster
        files = {
            "offers/application.properties": "discount=25",
            "orders/orders.properties": "shipping=0",
            "stock/stock.properties": "limit=2",
            "warehouse/application.properties": "pieces.tea=7",
        }
        with self.customers.without_failures():
            muster("kv", "put", "config/prices/cents.tea", "299")
            for file, content in files.items():
                muster("appconfig", "publish", file, content)
            self.expect_settings(cents=299, limit=2, pieces=7, discount=25, shipping=0)
            muster("kv", "rollback", "config/prices/cents.tea")
            for file in files:
                muster("appconfig", "rollback", file)
            self.expect_settings(cents=350, limit=5, pieces=120, discount=10, shipping=490)

    def test_a_rule_changes_dubbos_timeout(self) -> None:
        # If a call fails with "This invoker has been destroyed" in the log of stock, it has hit a rare race in Dubbo.
        with self.customers.without_failures():
            for timeout in range(10_001, 10_004):
                rule = DUBBO_RULE.format(timeout=timeout)
                self.cluster.muster("appconfig", "publish", "dubbo/shop.Shelves::.configurators", rule)
                eventually("the provider has the new timeout", lambda: self.catalog_timeouts() == [timeout])
                self.customers.sample(4)
            # An empty list can last for less than the pause between two calls.
            assert "Received empty url address list" not in self.apps["stock by interface"].log.read_text()

    def test_the_leader_is_killed(self) -> None:
        with self.customers.without_failures(), self.cluster.without(self.cluster.leader()):
            self.customers.sample(40)

    def test_the_providers_agents_restart(self) -> None:
        with self.customers.without_failures():
            for agent in self.cluster.clients[1:]:
                agent.restart()
                self.customers.sample(20)
            time.sleep(LEASE_TIME)

    def test_all_servers_are_killed(self) -> None:
        with self.customers.without_failures():
            self.kill_servers(self.cluster.servers)
            time.sleep(LEASE_TIME)
            self.apps["prices"].actuator("refresh")
            self.expect_settings(cents=350, limit=5, pieces=120, discount=10, shipping=490)

    def test_the_providers_agents_restart_without_servers(self) -> None:
        self.test_the_providers_agents_restart()

    def test_the_dubbo_provider_is_replaced_without_servers(self) -> None:
        with self.customers.without_failures():
            # Dubbo deregisters by itself, and waits before it closes its port.
            self.start_successor("warehouse").stop()

    def test_the_consul_application_is_replaced_without_servers(self) -> None:
        with self.customers.without_failures():
            self.drain_and_stop(self.start_successor("prices"), "OUT_OF_SERVICE")

    def test_applications_of_nacos_and_eureka_start_without_servers(self) -> None:
        # Their clients take an instance out with an override, which needs a leader. So the old ones keep running.
        with self.customers.without_failures():
            self.apps["old stock"] = self.start_successor("stock")
            self.apps["old orders"] = self.start_successor("orders")

    def test_the_servers_return(self) -> None:
        with self.customers.without_failures():
            self.cluster.start(*self.killed)
            time.sleep(RETURN_TIME)
            ports = {app.port for app in self.apps.values()}
            eventually("the catalog has the running instances", lambda: self.catalog_ports() == ports)
            self.expect("port", *ports)

    def test_the_old_instances_of_nacos_and_eureka_are_taken_out(self) -> None:
        with self.customers.without_failures():
            self.drain_and_stop(self.apps.pop("old stock"), "DOWN")
            self.drain_and_stop(self.apps.pop("old orders"), "OUT_OF_SERVICE")

    def test_the_new_instances_follow_their_settings(self) -> None:
        self.test_settings_change_and_roll_back()


class ShopOnServersScenarios(Shop):
    """Three servers and no client agents. The clients of Nacos, Eureka and Polaris have the addresses of all servers.

    Spring Cloud Consul takes only one address, so it gets that of the server that stays, as do Apollo and Spring's files.
    """

    def __init__(self, machine: Machine) -> None:
        cluster = InitCluster(machine, ADAPTER_PORTS)
        leader = cluster.leader()
        follower, self.last = (server for server in cluster.servers if server is not leader)
        self.others = [leader, follower]
        options = registry_options([server.ip for server in (*self.others, self.last)])
        super().__init__(cluster, dict.fromkeys(APPLICATIONS, self.last), options)

    test_calls_reach_every_instance = ShopScenarios.test_calls_reach_every_instance

    def test_two_servers_are_killed(self) -> None:
        with self.customers.without_failures():
            # As if their machines were off, the last server cannot tell whether they still run.
            rules = SILENCE.format(ips=", ".join(server.ip for server in self.others))
            subprocess.run(["nft", "--file", "-"], input=rules, text=True, check=True)
            self.kill_servers(self.others)
            time.sleep(LEASE_TIME)
            self.expect("port", *(app.port for app in self.apps.values()))

    def test_the_last_server_is_ready_for_a_load_balancer(self) -> None:
        with self.customers.without_failures():
            path = "/nacos/v1/console/health/readiness"
            eventually("the last server is ready", lambda: call(f"{self.last.ip}:8848", "GET", path))

    test_the_dubbo_provider_is_replaced = ShopScenarios.test_the_dubbo_provider_is_replaced_without_servers
    test_the_consul_application_is_replaced = ShopScenarios.test_the_consul_application_is_replaced_without_servers
    test_applications_of_nacos_and_eureka_start = ShopScenarios.test_applications_of_nacos_and_eureka_start_without_servers

    def test_the_servers_return(self) -> None:
        subprocess.run(["nft", "delete", "table", "ip", "silence"], check=True)
        ShopScenarios.test_the_servers_return(self)

    test_the_old_instances_are_taken_out = ShopScenarios.test_the_old_instances_of_nacos_and_eureka_are_taken_out
    test_settings_change_and_roll_back = ShopScenarios.test_settings_change_and_roll_back

"""Rollouts of a file to three instances of Spring Cloud Alibaba 2023.0, each with its own address and client agent."""

from addresses import AddedAddress
from init_cluster import MUSTER, InitAgent, InitCluster
from jvm import PORTS, Jvm, wait_for_start
from shop import ADAPTER_PORTS
from support import Machine, Program, eventually, request

FILE = "shop/cart.yml"
ADDRESSES = ["192.0.2.11", "192.0.2.12", "192.0.2.13"]
CART_RULES = 'service "cart" { policy = "write" } appconfig_prefix "shop/" { policy = "read" }'
PUBLISHER_RULES = """
service "cart" { policy = "read" }
node_prefix "" { policy = "read" }
appconfig_prefix "shop/" { policy = "write" }
"""
# Maximum time for a rollout, in seconds.
ROLLOUT_PATIENCE = 300


class Cart(Jvm):
    """An instance of Cart.java."""

    def __init__(self, agent: InitAgent, ip: str, token: str) -> None:
        port = next(PORTS)
        self.address = f"{ip}:{port}"
        settings = {
            "spring.application.name": "cart",
            "server.address": ip,
            "server.port": port,
            "spring.config.import": "nacos:cart.yml?group=shop",
            "spring.cloud.nacos.server-addr": f"{agent.ip}:8848",
            "spring.cloud.nacos.username": "cart",
            "spring.cloud.nacos.password": token,
            "spring.cloud.nacos.discovery.ip": ip,
            "com.alibaba.nacos.client.local.ip": ip,
            # The class path also has the simple logger of the other clients.
            "slf4j.provider": "ch.qos.logback.classic.spi.LogbackServiceProvider",
        }
        options = [f"-D{name}={value}" for name, value in settings.items()]
        super().__init__(agent.cluster.machine, f"cart-{port}", "test-java/alibaba2023", [*options, "Cart"])
        wait_for_start(self, lambda: "Started Cart in" in self.log.read_text())

    def price(self) -> int | None:
        status, answer = request(self.address, "GET", "/cart/ping")
        return int(answer) if status == 200 else None

    def has_failed(self) -> bool:
        return "ArithmeticException" in self.log.read_text()


class ShopRolloutScenarios:
    """Three servers and three client agents. The publisher may only write the file and read the service."""

    def __init__(self, machine: Machine) -> None:
        self.machine, self.cluster = machine, InitCluster(machine)
        self.cluster.muster("appconfig", "publish", FILE, "instalments: 3")
        self.publisher = self.cluster.create_token("publisher", PUBLISHER_RULES)["SecretID"]
        token = self.cluster.create_token("cart", CART_RULES)["SecretID"]

        self.carts = []
        for number, ip in enumerate(ADDRESSES):
            AddedAddress(machine, f"{ip}/32", "apps")
            self.carts.append(Cart(self.cluster.add_client(f"c{number}", ADAPTER_PORTS), ip, token))
        self.expect_price(400)

    def expect_price(self, price: int) -> None:
        def states() -> list[str]:
            return [it["State"] for it in self.cluster.clients[0].get(f"/v1/appconfig/subscribers/{FILE}")]

        eventually(f"all carts answer {price}", lambda: all(cart.price() == price for cart in self.carts))
        eventually("all carts are listed", lambda: states() == ["current"] * len(self.carts))

    def roll_out(self, name: str, content: str) -> Program:
        flags = ["-rollout=1,50%,100%", "-hold=10s", "-service=cart", "-probe=/cart/ping"]
        environment = {"MUSTER_HTTP_ADDR": f"{self.cluster.clients[0].ip}:8500", "MUSTER_HTTP_TOKEN": self.publisher}
        return Program(self.machine, name, [MUSTER, "appconfig", "publish", *flags, FILE, content], environment)

    def test_a_broken_release_reaches_one_instance_and_is_taken_back(self) -> None:
        rollout = self.roll_out("broken-rollout", "instalments: 0")
        code, output = rollout.process.wait(ROLLOUT_PATIENCE), rollout.log.read_text()
        assert code == 1 and f"taken back from {ADDRESSES[0]}: GET" in output and "status 500" in output, output
        self.expect_price(400)
        assert [cart.has_failed() for cart in self.carts] == [True, False, False]

    def test_a_good_release_reaches_all_although_the_leader_is_killed(self) -> None:
        rollout = self.roll_out("good-rollout", "instalments: 4")
        eventually("the second step", lambda: self.carts[1].price() == 300, ROLLOUT_PATIENCE)
        with self.cluster.without(self.cluster.leader()):
            assert self.carts[2].price() == 400
            code, output = rollout.process.wait(ROLLOUT_PATIENCE), rollout.log.read_text()
            assert code == 0 and "paused:" in output, output
            self.expect_price(300)
            assert self.cluster.clients[0].get(f"/v1/appconfig/grey/{FILE}") == []

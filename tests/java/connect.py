"""Starts Spring applications with exactly the settings that the web UI of a cluster from `muster init` shows."""

import json
from pathlib import Path

from init_cluster import InitCluster
from jvm import ADDRESS, PORTS, Jvm, wait_for_start
from samples import sample_files
from shop import Application
from support import Machine, call, eventually, request

MANUAL = Path(__file__).parents[2] / "docs/protocols/nacos.md"


class ConnectScenarios:
    def __init__(self, machine: Machine) -> None:
        self.machine, self.cluster = machine, InitCluster(machine, "", "-ui", "-adapter=nacos,spring-config")
        self.cluster.add_client("app", 'addresses { nacos = "127.0.0.1", spring_config = "127.0.0.1" }')
        self.cluster.muster("team", "create", "shop", "-user=ann", "-password-file=-", stdin="battery-staple")
        self.token = json.loads(self.cluster.muster("acl", "token", "create", "-role-name=shop-app", "-format=json"))["SecretID"]

    def start(self, title: str, app: str, *options: str) -> int:
        """Starts one of the shop's applications without its own settings. Returns the port that its file in Muster names."""
        port, file = next(PORTS), self.machine.folder / f"{app}.properties"
        self.cluster.muster("appconfig", "publish", "-namespace=shop", f"{app}/{app}.properties", f"server.port={port}")
        file.write_text(sample_files(self.cluster, title, app)["application.properties"])
        arguments = [*options, f"shop.{app.title()}", f"--spring.config.location=file:{file}"]
        program = Jvm(self.machine, f"{app}-{port}", f"shop/{app}", arguments, MUSTER_TOKEN=self.token)
        wait_for_start(program, lambda: f"Started {app.title()} in" in program.log.read_text())
        assert request(f"{ADDRESS}:{port}", "GET", "/actuator")[0] == 200
        return port

    def test_the_settings_for_nacos_read_a_file_and_register(self) -> None:
        port = self.start("Spring Cloud Alibaba (Nacos)", "stock", "-Ddubbo.enabled=false")
        instances = lambda: self.cluster.servers[0].get("/v1/health/service/stock?ns=shop&passing")
        assert eventually("the instance", instances)[0]["Service"]["Port"] == port

    def test_the_settings_for_spring_cloud_config_read_the_file_of_the_team(self) -> None:
        self.start("Spring Cloud Config", "orders", "-Deureka.client.enabled=false")

    def test_spring_cloud_consul_needs_only_the_token_of_the_team(self) -> None:
        """These two applications keep their own settings, which name no namespace."""
        agent = self.cluster.clients[0]
        self.cluster.muster("kv", "put", "config/prices/cents.tea", "1")
        self.cluster.muster("kv", "put", "-namespace=shop", "config/prices/cents.tea", "350")
        for name in ["prices", "gateway"]:
            (self.machine.folder / f"{name}.token").write_text(self.token)
        options = ["discovery.ip-address=127.0.0.1", "config.watch.wait-time=2"]
        prices = Application("prices", agent, *(f"-Dspring.cloud.consul.{option}" for option in options))
        gateway = Application("gateway", agent)

        price = lambda: call(f"127.0.0.1:{gateway.port}", "GET", "/prices/tea")
        assert eventually("the gateway finds the instance", price) == {"port": prices.port, "cents": 350}
        assert agent.get("/v1/health/checks/prices?ns=shop")[0]["Status"] == "passing"
        assert not agent.get("/v1/catalog/service/prices")

        self.cluster.muster("kv", "put", "-namespace=shop", "config/prices/cents.tea", "400")
        eventually("the new price", lambda: price()["cents"] == 400)

        gateway.stop()
        prices.stop()
        eventually("the instance leaves", lambda: not agent.get("/v1/catalog/service/prices?ns=shop"))

    def test_the_manual_has_the_same_options_for_tls(self) -> None:
        """The group `production` runs them."""
        network = self.cluster.servers[0].ip.removesuffix("1")
        options = sample_files(self.cluster, "Spring Cloud Alibaba (Nacos)", "stock")["tls.options"]
        assert options.replace(network, "10.0.0.") in MANUAL.read_text(), options

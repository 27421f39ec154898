"""The shop behind the manual's load balancer, whose failure must not fail any call."""

import time

from addresses import AddedAddress
from init_cluster import InitCluster
from shop import ADAPTER_PORTS, APPLICATIONS, LEASE_TIME, SHOP, Shop, ShopScenarios, registry_options
from support import Machine, Program, eventually

# A leader on a loopback address would not probe the applications. These addresses exist only in the test's namespace.
NETWORK = "10.0.0"
BALANCER = f"{NETWORK}.9"


class ShopBehindBalancerScenarios(Shop):
    """Three servers and no client agents. The clients of Nacos, Eureka and Polaris know only HAProxy."""

    def __init__(self, machine: Machine) -> None:
        AddedAddress(machine, f"{NETWORK}.1/24", "lo")
        cluster = InitCluster(machine, ADAPTER_PORTS, network=NETWORK)

        settings = machine.folder / "haproxy.cfg"
        settings.write_text((SHOP.parent / "haproxy.cfg").read_text().replace("/etc/haproxy", str(cluster.authority.parent)))
        self.balancer = Program(machine, "haproxy", ["/usr/sbin/haproxy", "-db", "-n", "400", "-f", str(settings)])

        super().__init__(cluster, dict.fromkeys(APPLICATIONS, cluster.servers[0]), registry_options([BALANCER]))

    test_calls_reach_every_instance = ShopScenarios.test_calls_reach_every_instance

    def stop_balancer_for(self, seconds: int) -> None:
        ports = {app.port for app in self.apps.values()}
        with self.customers.without_failures():
            self.balancer.kill()
            time.sleep(seconds)
            assert self.catalog_ports() == ports
            self.balancer.start()
            time.sleep(LEASE_TIME)
            self.expect("port", *ports)

    def test_the_balancer_restarts(self) -> None:
        self.stop_balancer_for(0)

    def test_the_balancer_stops_for_a_minute(self) -> None:
        self.stop_balancer_for(60)

    def test_the_balancer_uses_the_last_server(self) -> None:
        no_leader = "backend 'with_leader' has no server available"
        assert no_leader not in self.balancer.log.read_text()
        with self.customers.without_failures():
            self.kill_servers(self.cluster.servers[1:])
            eventually("no server names a leader", lambda: no_leader in self.balancer.log.read_text())
            self.start_successor("warehouse").stop()

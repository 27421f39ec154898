"""Traefik in front of two instances of a service, with its providers for the catalog, etcd and ZooKeeper."""

import os
import sys
import time
from base64 import b64encode

from support import NETWORK, Agent, EtcdServers, Program, call, eventually, request
from zookeeper.servers import zookeeper_servers

TAGS = ["traefik.enable=true", "traefik.http.routers.shop.rule=Host(`shop.test`)"]


class Traefik:
    """Traefik and the two instances on one address. `provider` is a table of its settings."""

    def __init__(self, machine, ip, provider):
        self.address = f"{ip}:8000"
        self.ports = {"shop-1": 8001, "shop-2": 8002}
        self.instances = {}
        # Each instance answers with its id.
        for name, port in self.ports.items():
            pages = machine.folder / name
            pages.mkdir()
            (pages / "index.html").write_text(name)
            server = [sys.executable, "-m", "http.server", "--bind", ip, "--directory", pages, str(port)]
            self.instances[name] = Program(machine, name, server)
        # Without a file of its own, Traefik would prefer one in /etc/traefik to its flags.
        settings = machine.folder / "traefik.toml"
        settings.write_text(f"""
            global = {{ checkNewVersion = false, sendAnonymousUsage = false }}
            entryPoints.web.address = "{self.address}"

            [providers]
            providersThrottleDuration = "100ms"

            {provider}
        """)
        Program(machine, "traefik", ["traefik", f"--configFile={settings}"])
        self.expect(404)

    def expect(self, *wanted):
        """Waits until exactly these instances answer. A number stands for the status of an error."""

        def look():
            responses = [request(self.address, "GET", "/", headers={"Host": "shop.test"}) for _ in range(6)]
            seen = {body if status == 200 else status for status, body in responses}
            assert seen == set(wanted), seen
            return True

        eventually(f"the responses are {wanted}", look)


class TraefikScenarios(Traefik):
    def __init__(self, machine):
        Agent(machine, 1)
        self.agent = Agent(machine, 2)
        provider = f"""
            [providers.consulCatalog]
            endpoint.address = "{self.agent.address}"
            exposedByDefault = false
            watch = true
            # So only blocking queries can tell Traefik of a change in time.
            refreshInterval = "1h"
        """
        super().__init__(machine, self.agent.ip, provider)

    def test_route_appears_for_a_registered_service(self):
        for name, port in self.ports.items():
            check = {"HTTP": f"http://{self.agent.ip}:{port}/", "Interval": "1s", "Timeout": "10s"}
            service = {"ID": name, "Name": "shop", "Port": port, "Tags": TAGS, "Check": check}
            self.agent.put("/v1/agent/service/register", service)
        self.expect("shop-1", "shop-2")

    def test_route_follows_the_health_of_instances(self):
        self.instances["shop-1"].kill()
        self.expect("shop-2")
        self.instances["shop-1"].start()
        self.expect("shop-1", "shop-2")

    def test_route_leaves_out_an_instance_in_maintenance(self):
        self.agent.put("/v1/agent/service/maintenance/shop-2?enable=true")
        self.expect("shop-1")
        self.agent.put("/v1/agent/service/maintenance/shop-2?enable=false")
        self.expect("shop-1", "shop-2")

    def test_route_disappears_with_its_last_instance(self):
        for name in self.ports:
            self.agent.put(f"/v1/agent/service/deregister/{name}")
        self.expect(404)


class TraefikConnectScenarios(Traefik):
    """Traefik has the identity `traefik`, and reaches `shop-1` through its sidecar."""

    def __init__(self, machine):
        Agent(machine, 1)
        self.machine, self.agent = machine, Agent(machine, 2)
        provider = f"""
            [providers.consulCatalog]
            endpoint.address = "{self.agent.address}"
            exposedByDefault = false
            connectAware = true
            refreshInterval = "1s"
        """
        super().__init__(machine, self.agent.ip, provider)

    def test_route_appears_for_a_service_without_a_sidecar(self):
        self.agent.put("/v1/agent/service/register", {"Name": "plain", "Port": self.ports["shop-2"], "Tags": TAGS})
        self.expect("shop-2")
        self.agent.put("/v1/agent/service/deregister/plain")
        self.expect(404)

    def test_route_leads_through_a_sidecar(self):
        sidecar = {"Tags": [*TAGS, "traefik.consulcatalog.connect=true"], "Proxy": {"LocalServiceAddress": self.agent.ip}}
        service = {"Name": "shop", "Address": self.agent.ip, "Port": self.ports["shop-1"], "Tags": sidecar["Tags"]}
        self.agent.put("/v1/agent/service/register", {**service, "Connect": {"SidecarService": sidecar}})
        flags = [f"-http-addr={self.agent.address}", "-sidecar-for=shop"]
        self.proxy = Program(self.machine, "proxy", [os.environ["MUSTER_BINARY"], "connect", "proxy", *flags])
        self.expect("shop-1")

    def test_intention_denies_traefik(self):
        path = "/v1/connect/intentions/exact?source=traefik&destination=shop"
        self.agent.put(path, {"Action": "deny"})
        eventually("an error", lambda: request(self.address, "GET", "/", headers={"Host": "shop.test"})[0] >= 500)
        assert "default/traefik => default/shop" in self.proxy.log.read_text()
        self.agent.put(path, {"Action": "allow"})
        self.expect("shop-1")

    def test_no_request_fails_while_the_root_is_rotated(self):
        def serials():
            return {self.agent.get(f"/v1/agent/connect/ca/leaf/{name}")["SerialNumber"] for name in ("traefik", "shop")}

        def look():
            response = request(self.address, "GET", "/", headers={"Host": "shop.test"})
            if response != (200, "shop-1"):
                raise RuntimeError(response)
            return not old & serials()

        old = serials()
        self.agent.put("/v1/connect/ca/configuration?rotate", self.agent.get("/v1/connect/ca/configuration"))
        eventually("both have new certificates", look)
        # Traefik applies its new certificate with its next refresh.
        end = time.monotonic() + 3
        eventually("three more seconds", lambda: look() and time.monotonic() > end)


class TraefikOnEtcdScenarios(Traefik):
    def __init__(self, machine):
        self.servers = EtcdServers(machine)
        self.ip = f"{NETWORK}.4"
        self.write("routers/shop/rule", "Host(`shop.test`)")
        super().__init__(machine, self.ip, f"[providers.etcd]\nendpoints = {self.servers.endpoints}")

    def test_route_appears_for_keys_in_etcds_api(self):
        self.write("routers/shop/service", "shop")
        self.write("services/shop/loadbalancer/servers/0/url", f"http://{self.ip}:8001")
        self.expect("shop-1")

    def test_route_follows_a_deletion_through_consuls_api(self):
        self.write("services/shop/loadbalancer/servers/1/url", f"http://{self.ip}:8002")
        self.expect("shop-1", "shop-2")
        call(f"{self.servers.ips[0]}:8500", "DELETE", "/v1/kv/traefik/http/services/shop/loadbalancer/servers/0/url")
        self.expect("shop-2")

    def test_route_changes_after_the_leader_is_killed(self):
        with self.servers.without_leader():
            eventually("a write", lambda: self.write("services/shop/loadbalancer/servers/1/url", f"http://{self.ip}:8001"))
            self.expect("shop-1")

    def write(self, key, value):
        put = {"key": b64encode(f"traefik/http/{key}".encode()).decode(), "value": b64encode(value.encode()).decode()}
        return call(self.servers.running()[0], "POST", "/v3/kv/put", put)


class TraefikOnZooKeeperScenarios(Traefik):
    """Traefik watches only the children of its root, so each change ends with a new child."""

    def __init__(self, machine):
        self.servers = zookeeper_servers(machine)
        self.ip = f"{NETWORK}.4"
        self.servers.write("/traefik/http/routers/shop/rule", b"Host(`shop.test`)")
        super().__init__(machine, self.ip, f"[providers.zooKeeper]\nendpoints = {self.servers.endpoints}")

    def test_route_appears_for_znodes(self):
        self.servers.write("/traefik/http/routers/shop/service", b"shop")
        self.route_to(8001)
        self.expect("shop-1")

    def test_route_changes_after_the_leader_is_killed(self):
        with self.servers.without_leader():
            eventually("a write", lambda: self.route_to(8002) or True)
            self.expect("shop-2")

    def route_to(self, port):
        self.servers.write("/traefik/http/services/shop/loadbalancer/servers/0/url", f"http://{self.ip}:{port}".encode())
        self.servers.write(f"/traefik/change-{port}", b"")

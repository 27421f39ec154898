"""Programs that register an instance, keep it alive, and deregister it, as the clients of each protocol do."""

import json
import time
from abc import ABC, abstractmethod
from contextlib import suppress
from http.server import BaseHTTPRequestHandler, HTTPServer
from math import inf
from threading import Event, Thread
from urllib.parse import urlencode

import polaris
from run_history import LEASE, Instance
from network import PROGRAMS_IP
from wire import Client


class Provider(ABC):
    """Stays with one agent until a request fails, and then repeats it at the next one."""

    def __init__(self, instance: Instance, agents: list[Client]) -> None:
        self.instance, self.agents = instance, agents
        self.registered = Event()
        self.address, self.id = instance.value, f"{instance.subject}-{instance.value}"

    def run(self) -> None:
        failures = 0
        while not self.instance.crashed:
            agent = self.agents[failures % len(self.agents)]
            try:
                if self.instance.stopped < inf:
                    self.deregister(agent)
                    return
                if not (self.registered.is_set() and self.renew(agent)):
                    self.register(agent)
                    self.registered.set()
                time.sleep(2)
            except OSError as error:
                with open("providers.log", "a") as log:
                    print(time.strftime("%X"), self.id, "at", agent.ip, error, file=log)
                failures += 1
                time.sleep(1)

    @abstractmethod
    def register(self, agent: Client) -> None: ...

    @abstractmethod
    def renew(self, agent: Client) -> bool:
        """Sends a heartbeat. Returns false if the agent asks for a new registration."""

    @abstractmethod
    def deregister(self, agent: Client) -> None: ...


class TtlProvider(Provider):
    def check(self) -> dict[str, str]:
        return {"TTL": f"{LEASE}s"}

    def register(self, agent: Client) -> None:
        service = {"ID": self.id, "Name": self.instance.subject, "Address": self.address, "Port": 80}
        agent.send("PUT", "/v1/agent/service/register", {**service, "Check": {**self.check(), "Status": "passing"}})

    def renew(self, agent: Client) -> bool:
        return agent.send("PUT", f"/v1/agent/check/pass/service:{self.id}", accept=404).status != 404

    def deregister(self, agent: Client) -> None:
        agent.send("PUT", f"/v1/agent/service/deregister/{self.id}", accept=404)


class PageProvider(TtlProvider):
    """Has a health page that asks its agent for the leader, like that of Spring Cloud Consul."""

    def __init__(self, instance: Instance, agents: list[Client]) -> None:
        super().__init__(instance, agents)

        class HealthPage(BaseHTTPRequestHandler):
            def do_GET(self) -> None:
                status = 503
                with suppress(OSError):
                    if instance.stopped == inf:
                        status = Client(agents[0].ip, agents[0].token).send("GET", "/v1/status/leader").status
                with suppress(OSError):
                    self.send_response_only(status)
                    self.end_headers()

        self.server = HTTPServer((PROGRAMS_IP, 0), HealthPage, bind_and_activate=False)
        # The server's own method to bind would look up the host's name.
        self.server.socket.bind((PROGRAMS_IP, 0))
        self.server.server_activate()
        Thread(target=self.server.serve_forever, daemon=True).start()

    def check(self) -> dict[str, str]:
        return {
            "HTTP": f"http://{PROGRAMS_IP}:{self.server.socket.getsockname()[1]}/",
            "Interval": "3s",
            "Timeout": "10s",
        }

    def renew(self, agent: Client) -> bool:
        return True


class NacosProvider(Provider):
    def query(self, **more: str) -> str:
        return urlencode({"serviceName": "nacos", "ip": self.address, "port": "80", **more})

    def register(self, agent: Client) -> None:
        seconds = {"heart.beat.interval": 2, "heart.beat.timeout": LEASE, "ip.delete.timeout": LEASE + 3}
        metadata = json.dumps({f"preserved.{name}": str(value * 1000) for name, value in seconds.items()})
        agent.send("POST", f"/nacos/v1/ns/instance?{self.query(metadata=metadata)}")

    def renew(self, agent: Client) -> bool:
        not_found = 20404
        return bool(agent.send("PUT", f"/nacos/v1/ns/instance/beat?{self.query()}").json()["code"] != not_found)

    def deregister(self, agent: Client) -> None:
        agent.send("DELETE", f"/nacos/v1/ns/instance?{self.query()}")


class EurekaProvider(Provider):
    def register(self, agent: Client) -> None:
        instance = {
            "instanceId": self.id,
            "app": "EUREKA",
            "hostName": self.address,
            "ipAddr": self.address,
            "status": "UP",
            "port": {"$": 80, "@enabled": "true"},
            "dataCenterInfo": {"name": "MyOwn"},
            # Eureka doubles the duration.
            "leaseInfo": {"renewalIntervalInSecs": 2, "durationInSecs": LEASE // 2},
        }
        agent.send("POST", "/eureka/apps/EUREKA", {"instance": instance})

    def renew(self, agent: Client) -> bool:
        return agent.send("PUT", f"/eureka/apps/EUREKA/{self.id}", accept=404).status != 404

    def deregister(self, agent: Client) -> None:
        agent.send("DELETE", f"/eureka/apps/EUREKA/{self.id}", accept=404)


class PolarisProvider(Provider):
    def register(self, agent: Client) -> None:
        polaris.send_instance(agent, "RegisterInstance", self.address)

    def renew(self, agent: Client) -> bool:
        return polaris.send_instance(agent, "Heartbeat", self.address)

    def deregister(self, agent: Client) -> None:
        polaris.send_instance(agent, "DeregisterInstance", self.address)


PROGRAMS: dict[str, type[Provider]] = {
    "ttl": TtlProvider,
    "page": PageProvider,
    "nacos": NacosProvider,
    "eureka": EurekaProvider,
    "polaris": PolarisProvider,
}

"""Applications with clients of Nacos and Eureka, which run throughout an upgrade in main.py.

Each registers one instance of its protocol's service, and follows that service. An answer is wrong
if it lacks an instance that this application has seen running, or has one that it has seen stop.
"""

import itertools
import json
import os
import subprocess
import threading
import time
from collections.abc import Callable, Sequence
from http.client import HTTPConnection, HTTPException
from pathlib import Path
from typing import Protocol
from urllib.parse import quote

from support import NETWORK, eventually

ROOT = Path(__file__).resolve().parents[2]
# Seconds between two reads, and number of reads for each heartbeat.
PAUSE, READS_PER_HEARTBEAT = 0.5, 6
# Time limit of a request, in seconds.
REQUEST_MAX = 10
# Number of times that a request goes through all its agents, as stock clients retry.
ROUNDS = 3
ADDRESSES = (f"{NETWORK}.{number}" for number in itertools.count(100))


class Agent(Protocol):
    name: str
    ip: str
    # The time since which the agent must answer; infinite while it is down or starting.
    up_since: float


class Application:
    """What the applications of all protocols share. `report` gets the text of each failure."""

    service: str

    def __init__(self, agents: Sequence[Agent], report: Callable[[str], None]) -> None:
        self.agents, self.report, self.ip = list(agents), report, next(ADDRESSES)
        places = "+".join(agent.name for agent in agents)
        self.name = f"{type(self).__name__} {self.ip} at {places}"
        self.latest: set[str] = set()
        self.running: set[str] = set()
        self.stopped: set[str] = set()
        self.answers, self.problem, self.lock = 0, "", threading.Lock()

    def stop(self) -> None:
        """Removes the instance, and ends the application."""
        raise NotImplementedError

    def kill(self) -> None:
        raise NotImplementedError

    def judge(self, found: set[str]) -> None:
        with self.lock:
            self.latest, self.answers = found, self.answers + 1
            missing, returned = sorted(self.running - found), sorted(self.stopped & found)
        self.note(f"missing {missing}, returned {returned}" if missing or returned else "")

    def note(self, problem: str) -> None:
        """Reports a problem once for as long as it lasts."""
        if problem and problem != self.problem:
            self.report(f"{self.name}: {problem}")
        self.problem = problem

    def follow(self, ip: str, runs: bool) -> bool:
        """Returns whether the latest answer is right about an instance. If so, all later ones must be."""
        with self.lock:
            if (ip in self.latest) != runs:
                return False
            (self.running if runs else self.stopped).add(ip)
            return True

    def excuse(self, ip: str) -> None:
        with self.lock:
            self.running.discard(ip)


class HttpApplication(Application):
    """Sends heartbeats and reads over HTTP. It stays with one agent until a request fails there."""

    port: int

    def start(self, _folder: Path) -> None:
        self.register()
        self.ending = threading.Event()
        self.thread = threading.Thread(target=self.run)
        self.thread.start()

    def register(self) -> None:
        raise NotImplementedError

    def renew(self) -> bool:
        """Sends a heartbeat. Returns false if the agent asks for a new registration."""
        raise NotImplementedError

    def deregister(self) -> None:
        raise NotImplementedError

    def read(self) -> set[str]:
        raise NotImplementedError

    def stop(self) -> None:
        self.kill()
        self.deregister()

    def kill(self) -> None:
        self.ending.set()
        self.thread.join()

    def run(self) -> None:
        for number in itertools.count():
            if self.ending.wait(PAUSE):
                return
            began = time.monotonic()
            try:
                if number % READS_PER_HEARTBEAT == 0 and not self.renew():
                    self.register()
                self.judge(self.read())
            except (OSError, ValueError, KeyError) as error:
                if any(agent.up_since < began for agent in self.agents):
                    self.note(repr(error))

    def send(self, method: str, path: str, body: object = None) -> tuple[int, bytes]:
        """Returns a success, or the status 404. Raises OSError if no agent gives either."""
        headers, errors = {"Accept": "application/json", "Content-Type": "application/json"}, set()
        for _ in range(ROUNDS * len(self.agents)):
            agent = self.agents[0]
            connection = HTTPConnection(agent.ip, self.port, timeout=REQUEST_MAX)
            try:
                connection.request(method, path, body and json.dumps(body), headers)
                response = connection.getresponse()
                if response.status < 300 or response.status == 404:
                    return response.status, response.read()
                errors.add(f"{agent.name}: {response.status} {response.read()[:120]!r}")
            except (OSError, HTTPException) as error:
                errors.add(f"{agent.name}: {error!r}")
            finally:
                connection.close()
            self.agents = [*self.agents[1:], agent]
        raise OSError(f"{method} {path.split('?')[0]}: {sorted(errors)}")


class NacosOverHttp(HttpApplication):
    service, port = "with-nacos", 8848

    def about_instance(self, method: str, path: str = "") -> bytes:
        query = f"serviceName={quote('DEFAULT_GROUP@@' + self.service)}&ip={self.ip}&port=80"
        return self.send(method, f"/nacos/v1/ns/instance{path}?{query}")[1]

    def register(self) -> None:
        self.about_instance("POST")

    def renew(self) -> bool:
        return json.loads(self.about_instance("PUT", "/beat"))["code"] != 20_404

    def deregister(self) -> None:
        self.about_instance("DELETE")

    def read(self) -> set[str]:
        hosts = json.loads(self.about_instance("GET", "/list"))["hosts"]
        return {host["ip"] for host in hosts if host["healthy"]}


class Eureka(HttpApplication):
    service, port = "with-eureka", 8761

    def register(self) -> None:
        instance = {"instanceId": self.ip, "app": self.service, "hostName": self.ip, "ipAddr": self.ip,
                    "status": "UP", "dataCenterInfo": {"name": "MyOwn"},
                    "leaseInfo": {"renewalIntervalInSecs": 3, "durationInSecs": 15}}
        self.send("POST", f"/eureka/apps/{self.service}", {"instance": instance})

    def renew(self) -> bool:
        return self.send("PUT", f"/eureka/apps/{self.service}/{self.ip}")[0] != 404

    def deregister(self) -> None:
        self.send("DELETE", f"/eureka/apps/{self.service}/{self.ip}")

    def read(self) -> set[str]:
        apps = json.loads(self.send("GET", "/eureka/apps/")[1])["applications"]["application"]
        own = [app for app in apps if app["name"] == self.service.upper()]
        return {it["ipAddr"] for app in own for it in app["instance"] if it["status"] == "UP"}


class NacosOverGrpc(Application):
    """The stock client for Python, in a process of its own. Each of its pushes is an answer."""

    service = NacosOverHttp.service

    @staticmethod
    def install() -> None:
        subprocess.run([ROOT / "tests/protocols/clients/run", "--install", "nacos"], check=True)

    def start(self, folder: Path) -> None:
        python = ROOT / os.environ.get("CARGO_TARGET_DIR", "target") / "test-protocols/nacos/venv/bin/python"
        agents = ",".join(f"{agent.ip}:8848" for agent in self.agents)
        command = [python, ROOT / "tests/protocols/clients/nacos/upgrade.py", agents, self.service, self.ip]
        # The client keeps its logs and its cache in its home folder.
        home = folder / f"nacos-{self.ip}"
        home.mkdir()
        with (home / "errors.log").open("w") as log:
            self.process = subprocess.Popen(command, env={"HOME": str(home)}, stdout=subprocess.PIPE, stderr=log)
        self.thread = threading.Thread(target=self.run)
        self.thread.start()

    def run(self) -> None:
        for line in self.process.stdout:
            self.judge(set(json.loads(line)))

    def kill(self) -> None:
        self.process.kill()
        self.process.wait()
        self.thread.join()

    # The instance ends with its connection.
    stop = kill


class ConnectedClients:
    """All applications. They end with the `with` block."""

    def __init__(self, folder: Path, report: Callable[[str], None]) -> None:
        self.folder, self.report = folder, report
        self.applications: list[Application] = []

    def __enter__(self) -> "ConnectedClients":
        return self

    def __exit__(self, *_: object) -> None:
        self.excuse(self.applications)
        for application in self.applications:
            application.kill()

    def start(self, *places: Sequence[Agent]) -> list[Application]:
        """Starts an application of each kind with each of these lists of agents."""
        new = [kind(agents, self.report) for agents in places for kind in (NacosOverHttp, NacosOverGrpc, Eureka)]
        for application in new:
            application.start(self.folder)
            self.applications.append(application)
        self.wait_until_seen(self.applications)
        return new

    def stop(self, old: list[Application]) -> None:
        self.excuse(old)
        for application in old:
            self.applications.remove(application)
            application.stop()
        self.wait_until_seen(old, runs=False)

    def excuse(self, providers: list[Application]) -> None:
        """Lets these instances be missing until `wait_until_seen` has found them again."""
        for caller, provider in itertools.product(self.applications, providers):
            caller.excuse(provider.ip)

    def wait_until_seen(self, providers: list[Application], runs: bool = True) -> None:
        """Waits until all applications with a running agent know that these run, or have stopped."""
        def has_agent(application: Application) -> bool:
            return any(agent.up_since < time.monotonic() for agent in application.agents)
        for caller, provider in itertools.product(filter(has_agent, self.applications), providers):
            if caller.service == provider.service and (has_agent(provider) or not runs):
                what = f"{caller.name} sees {provider.name} {'run' if runs else 'stop'}"
                eventually(what, lambda: caller.follow(provider.ip, runs))

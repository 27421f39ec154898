"""Consul's own proxy, which is built on its Go package `connect`, with Muster's agent and Muster's proxy."""

import os
import sys

from support import Agent, Program, eventually, request


class ConsulProxyScenarios:
    """Each of the two programs has a proxy in front of one service, and a proxy that calls both."""

    def __init__(self, machine):
        self.agent = Agent(machine, 1)
        ip = self.agent.ip
        (machine.folder / "pages").mkdir()
        (machine.folder / "pages" / "index.html").write_text("x" * 1_000_000)
        server = [sys.executable, "-m", "http.server", "--bind", ip, "--directory", machine.folder / "pages", "8000"]
        Program(machine, "service", server)
        self.addresses = []
        programs = {"muster": os.environ["MUSTER_BINARY"], "consul": os.environ["MUSTER_TEST_CONSUL"]}
        for number, (name, program) in enumerate(programs.items()):
            command = [program, "connect", "proxy", f"-http-addr={self.agent.address}"]
            flags = [f"-service=db-{name}", f"-listen={ip}:{8443 + number}", f"-service-addr={ip}:8000", "-register"]
            Program(machine, f"db-{name}", command + flags)
            upstreams = {f"{ip}:{9000 + number}": "db-muster", f"{ip}:{9100 + number}": "db-consul"}
            flags = [f"-upstream={service}:{address}" for address, service in upstreams.items()]
            Program(machine, f"web-{name}", [*command, f"-service=web-{name}", *flags])
            self.addresses += upstreams

    def answers(self):
        """Returns whether the call succeeds, for each pair of proxies."""

        def answers(address):
            try:
                return request(address, "GET", "/") == (200, "x" * 1_000_000)
            except OSError:
                return False

        return [answers(address) for address in self.addresses]

    def test_each_proxy_reaches_both(self):
        eventually("all calls succeed", lambda: all(self.answers()))

    def test_both_proxies_enforce_intentions(self):
        path = "/v1/connect/intentions/exact?source=*&destination=*"
        self.agent.put(path, {"Action": "deny"})
        eventually("all calls fail", lambda: not any(self.answers()))
        self.agent.put(path, {"Action": "allow"})
        eventually("all calls succeed", lambda: all(self.answers()))

    def test_no_call_fails_while_the_root_is_rotated(self):
        def serials():
            names = [f"{role}-{name}" for role in ("web", "db") for name in ("muster", "consul")]
            return {self.agent.get(f"/v1/agent/connect/ca/leaf/{name}")["SerialNumber"] for name in names}

        old, results = serials(), []
        self.agent.put("/v1/connect/ca/configuration?rotate", self.agent.get("/v1/connect/ca/configuration"))
        eventually("all have new certificates", lambda: results.extend(self.answers()) or not old & serials())
        assert all(results + self.answers()), results

"""Follows the manual's page on monitoring with a real Prometheus, then breaks and repairs the cluster."""

import json
import os
import re
import shutil
import signal
import subprocess
import sys
import time
from pathlib import Path
from urllib.parse import urlencode

from support import NETWORK, PATIENCE, Machine, Program, call, eventually

ROOT = Path(__file__).parents[2]
PROMETHEUS = f"{NETWORK}.9:9090"
CLIENT_IP = f"{NETWORK}.7"
# Elections and restarts are no faster in a test, so the shortest durations shrink less than the others.
SPEEDUP, SECONDS_MIN = 15, 10


def shortened(rules):
    """Shortens the durations after `for` and in ranges."""

    def shorter(found):
        seconds = int(found[2]) * {"s": 1, "m": 60, "h": 3600, "d": 86400}[found[3]]
        return f"{found[1]}{max(seconds // SPEEDUP, SECONDS_MIN)}s"

    return re.sub(r"(for: |\[)(\d+)([smhd])", shorter, rules)


def query(expression):
    answer = call(PROMETHEUS, "GET", "/api/v1/query?" + urlencode({"query": expression}))
    return [series["metric"] for series in answer["data"]["result"]]


def expect_alert(name, labels=""):
    eventually(name, lambda: query(f'ALERTS{{alertname="{name}", alertstate="firing", {labels}}}'))


def expect_quiet():
    def is_quiet():
        alerts = query("ALERTS")
        assert not alerts, alerts
        return len(query("up == 1")) == 4 and query("consul_autopilot_failure_tolerance == 1")

    eventually("all agents are scraped, and no alert is pending or fires", is_quiet, 2 * PATIENCE)


class MonitoredCluster:
    """Three servers and a client agent from `init`, and Prometheus."""

    def __init__(self, machine):
        self.machine, self.folder = machine, machine.folder
        page = (ROOT / "docs/operating/monitoring.md").read_text().replace("10.0.0.", f"{NETWORK}.")
        page = page.replace("/etc/prometheus", str(self.folder / "prometheus"))
        token, install, certificate = re.findall(r"\n\n((?:    .*\n)+)", page)
        settings, client_settings, client_target = re.findall(r"```\w+\n(.*?)```", page, re.DOTALL)

        self.shell(f"muster init {NETWORK}.1 {NETWORK}.2 {NETWORK}.3")
        self.servers = [self.start(f"server-{n}", f"{NETWORK}.{n}") for n in (1, 2, 3)]
        self.shell("muster init -finish")

        self.shell(certificate)
        clients = self.folder / "muster-cluster/clients"
        (clients / "own.hcl").write_text(client_settings)
        for file in self.folder.glob("dc1-client-*.pem"):
            shutil.copy(file, clients)
        self.client = self.start("clients", CLIENT_IP, "-node=app", f"-bind={CLIENT_IP}")

        self.shell(token)
        self.start_prometheus(install, settings + client_target)

    def shell(self, script):
        variables = {"PATH": f"{Path(os.environ['MUSTER_BINARY']).parent}:{os.environ['PATH']}"}
        command = ["sh", "-ec", script]
        done = subprocess.run(command, cwd=self.folder, env=variables, capture_output=True, text=True, check=False)
        assert done.returncode == 0, f"{script}: {done.stderr}"
        return done.stdout

    def admin(self, script):
        return self.shell(f". ./muster-cluster/admin/env\n{script}")

    def start(self, name, ip, *flags):
        """Installs a folder from `init` on a new machine, and starts its agent."""
        home = self.folder / ip
        shutil.copytree(self.folder / "muster-cluster" / name, home)
        for file in home.glob("*.hcl"):
            file.write_text(re.sub("/etc/muster.d|/var/lib/muster", str(home), file.read_text()))
        command = [os.environ["MUSTER_BINARY"], "agent", f"-config-dir={home}", f"-client={ip}", *flags]
        return Program(self.machine, ip, command)

    def start_prometheus(self, install, settings):
        home = self.folder / "prometheus"
        home.mkdir()
        (self.folder / "alerts.yaml").write_text(shortened((ROOT / "packaging/prometheus/alerts.yaml").read_text()))
        self.shell(install.replace("sudo ", "").replace("-o prometheus ", ""))

        self.settings = home / "prometheus.yml"
        self.settings.write_text(settings.replace("15s", "2s"))
        flags = [f"--config.file={self.settings}", f"--storage.tsdb.path={home}/data"]
        command = ["prometheus", *flags, f"--web.listen-address={PROMETHEUS}"]
        self.prometheus = Program(self.machine, "prometheus", command)


def rolling_restart_raises_no_critical_alert(cluster):
    def is_healthy(number):
        state = cluster.admin(f"muster operator autopilot state -format=json -http-addr=http://{NETWORK}.{number}:8500")
        return json.loads(state)["Healthy"] and json.loads(state)["FailureTolerance"] == 1

    began = time.monotonic()
    for number, server in enumerate(cluster.servers, 1):
        server.process.terminate()
        server.process.wait(PATIENCE)
        eventually("Prometheus sees the restart", lambda n=number: query(f'up{{instance="{NETWORK}.{n}:8501"}} == 0'))
        server.start()
        eventually("the servers are healthy", lambda n=number: is_healthy(n))

    expect_quiet()
    fired = query(f'ALERTS{{severity="critical", alertstate="firing"}}[{round(time.monotonic() - began)}s]')
    assert not fired, fired


def service_loses_its_last_instance(cluster):
    token = {"X-Consul-Token": (cluster.folder / "muster-cluster/admin/management.token").read_text().strip()}
    service = {"Name": "web", "Check": {"TTL": "1h", "Status": "passing"}}
    call(f"{CLIENT_IP}:8500", "PUT", "/v1/agent/service/register", service, token)
    call(f"{CLIENT_IP}:8500", "PUT", "/v1/agent/check/fail/service:web", None, token)
    expect_alert("MusterDoctorFailure", 'code="services-down"')
    call(f"{CLIENT_IP}:8500", "PUT", "/v1/agent/check/pass/service:web", None, token)


def client_agent_fails_to_reload_and_dies(cluster):
    mistake = cluster.folder / CLIENT_IP / "mistake.hcl"
    mistake.write_text("log_levl = 1")
    cluster.client.process.send_signal(signal.SIGHUP)
    expect_alert("MusterTaskFailing", 'muster="client", task="reload", severity="critical"')
    expect_alert("MusterAgentsHaveProblems", 'task="reload", severity="critical"')

    cluster.client.kill()
    expect_alert("MusterAgentDown", 'muster="client"')
    expect_alert("MusterMembersFailed")
    mistake.unlink()
    cluster.client.start()


def all_servers_die(cluster):
    for server in cluster.servers[:2]:
        server.kill()
    expect_alert("MusterNoLeader")

    cluster.servers[2].kill()
    expect_alert("MusterAgentDown", f'instance="{NETWORK}.3:8501"')
    assert query('ALERTS{alertname="MusterNoLeader", alertstate="firing", severity="critical"}')
    for server in cluster.servers:
        server.start()


def dead_server_is_replaced_under_its_name(cluster):
    cluster.servers[0].kill()
    expect_alert("MusterServerUnhealthy")

    cluster.admin(f"muster init -update server-1={NETWORK}.4\nmuster init -finish")
    cluster.servers[0] = cluster.start("server-1", f"{NETWORK}.4")
    cluster.settings.write_text(cluster.settings.read_text().replace(f"{NETWORK}.1:", f"{NETWORK}.4:"))
    cluster.prometheus.process.send_signal(signal.SIGHUP)


def main():
    with Machine(Path(sys.argv[1])) as machine:
        cluster = MonitoredCluster(machine)
        expect_quiet()
        for scenario in (
            rolling_restart_raises_no_critical_alert,
            service_loses_its_last_instance,
            client_agent_fails_to_reload_and_dies,
            all_servers_die,
            dead_server_is_replaced_under_its_name,
        ):
            scenario(cluster)
            expect_quiet()
            print(f"ok {scenario.__name__}", flush=True)


if __name__ == "__main__":
    main()

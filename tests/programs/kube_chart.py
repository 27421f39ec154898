"""Upgrades of the Helm chart with Helm 3 and 4, at a real API server. No pod runs."""

import json
import os
import subprocess
from pathlib import Path

from kube_cluster import ApiServer, start_etcd
from support import PATIENCE, Machine

CHART = Path(__file__).parents[2] / "packaging/helm/muster"
ADAPTERS = {"nacos": 8848, "eureka": 8761, "apollo": 8080, "spring_config": 8888, "zookeeper": 2181}
ADAPTERS |= {"xds": 8502, "etcd": 2379, "polaris": 8091}
RESTRICTED = {"pod-security.kubernetes.io/warn": "restricted"}


class ChartScenarios:
    def __init__(self, machine: Machine) -> None:
        self.api = ApiServer(machine, [start_etcd(machine)], {})
        self.environment = {"PATH": os.environ["PATH"], "HOME": str(machine.folder)}
        self.environment["KUBECONFIG"] = self.api.kubeconfig("administrator")

    def install(self, helm: str, namespace: str, values: dict, chart: Path = CHART) -> str:
        """Installs or upgrades a release, and returns the warnings. Its hook would wait for a pod."""
        command = [helm, "upgrade", "--install", "muster", str(chart), "--no-hooks", "--values=-"]
        command += [f"--namespace={namespace}", "--create-namespace"]
        done = subprocess.run(
            command, input=json.dumps(values), env=self.environment, text=True, capture_output=True, timeout=PATIENCE
        )
        assert done.returncode == 0, f"{values}: {done.stderr}"
        return done.stderr

    def ports(self, namespace: str) -> dict[str, dict[str, dict]]:
        """Returns the ports of each Service and of each kind of agent."""
        services = self.api.call("GET", f"/api/v1/namespaces/{namespace}/services")["items"]
        lists = {one["metadata"]["name"]: one["spec"]["ports"] for one in services}
        for kind in ("statefulsets", "daemonsets"):
            (one,) = self.api.call("GET", f"/apis/apps/v1/namespaces/{namespace}/{kind}")["items"]
            lists[kind] = one["spec"]["template"]["spec"]["containers"][0]["ports"]
        return {owner: {port["name"]: port for port in ports} for owner, ports in lists.items()}

    def check_upgrades(self, helm: str, name: str) -> None:
        """Each upgrade must lead to the same ports as a new installation."""
        steps = [(5, False), (6, False), (7, False), (8, False), (7, False), (0, False), (8, False), (8, True), (0, True)]
        for step, (count, separate_dns) in enumerate(steps):
            adapters = dict(list(ADAPTERS.items())[:count])
            values = {"adapters": adapters, "client": {"enabled": True}, "service": {"separateDns": separate_dns}}
            for namespace in (name, f"{name}-{step}"):
                self.install(helm, namespace, values)
            assert self.ports(name) == self.ports(f"{name}-{step}"), (values, self.ports(name))

    def test_helm_3_adds_and_removes_adapters(self) -> None:
        self.check_upgrades(os.environ["MUSTER_TEST_HELM3"], "three")

    def test_helm_4_adds_and_removes_adapters(self) -> None:
        self.check_upgrades("helm", "four")

    def test_only_client_agents_violate_the_restricted_pod_security(self) -> None:
        self.api.call("POST", "/api/v1/namespaces", {"metadata": {"name": "restricted", "labels": RESTRICTED}})
        assert "PodSecurity" not in self.install("helm", "restricted", {"sync": {"import": ["*"]}})
        assert "hostPort" in self.install("helm", "restricted", {"client": {"enabled": True, "dataHostPath": ""}})

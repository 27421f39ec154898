"""A release of the chart in a namespace of its own, with the commands of the manual."""

import json
import re
import shutil
from pathlib import Path

from cluster import APPLICATION_IMAGE, NODES, PATIENCE, REPOSITORY, Cluster, run
from support import call, eventually

CHART = Path("packaging/helm/muster").resolve()
MANUAL = Path("docs/operating/kubernetes.md")
# Each of the servers that a release can have gets a volume, and a second one for the case that it loses the first.
SERVERS_MAX = 5


def manual(heading: str, language: str = "sh") -> list[str]:
    """Returns the blocks of code in a section of the manual."""
    section = MANUAL.read_text().split(f"\n## {heading}\n")[1].split("\n## ")[0]
    return re.findall(rf"^```{language}\n(.*?)^```$", section, re.MULTILINE | re.DOTALL)


def wait(what: str, look, patience: int = PATIENCE // 2):
    """Like `eventually`, for a condition that starts a program each time."""
    return eventually(what, look, patience, pause=2)


class Release:
    """The `with` block creates the namespace, and removes it. After a failure, it saves the state of its pods."""

    def __init__(self, cluster: Cluster, namespace: str) -> None:
        self.cluster, self.namespace = cluster, namespace
        self.folder = cluster.data / namespace
        kubeconfig = cluster.write_kubeconfig(namespace)
        self.environment = cluster.environment | {"KUBECONFIG": str(kubeconfig), "NAMESPACE": namespace}

    def __enter__(self) -> Release:
        self.folder.mkdir()
        (self.folder / "packaging").symlink_to(CHART.parents[1])
        self.kubectl(f"create namespace {self.namespace}")
        self.create(*(self.volume(number) for number in range(2 * SERVERS_MAX)))
        return self

    def __exit__(self, failure, *_) -> None:
        if failure:
            state = "kubectl get pods,events --output=wide; "
            state += "for pod in $(kubectl get pods --output=name); do kubectl logs --prefix $pod; done"
            (self.cluster.machine.folder / f"{self.namespace}.log").write_text(self.shell(f"({state}) 2>&1 || true"))
        self.kubectl(f"uncordon {' '.join(NODES)}")
        self.kubectl("delete statefulsets,daemonsets,deployments,jobs --all --cascade=orphan")
        self.kubectl("delete pods --all --grace-period=1")
        self.kubectl(f"delete namespace {self.namespace}")
        self.kubectl(f"delete persistentvolumes --selector=namespace={self.namespace}")
        shutil.rmtree(self.folder)

    def volume(self, number: int) -> dict:
        """Returns an empty volume that every machine can mount, reserved for one server of this release."""
        folder = self.folder / f"volume{number}"
        folder.mkdir()
        anywhere = {"matchExpressions": [{"key": "kubernetes.io/hostname", "operator": "Exists"}]}
        spec = {
            "capacity": {"storage": "10Gi"},
            "accessModes": ["ReadWriteOnce"],
            "claimRef": {"namespace": self.namespace, "name": f"data-muster-{number % SERVERS_MAX}"},
            "local": {"path": str(folder)},
            "nodeAffinity": {"required": {"nodeSelectorTerms": [anywhere]}},
        }
        metadata = {"name": f"{self.namespace}-{number}", "labels": {"namespace": self.namespace}}
        return {"apiVersion": "v1", "kind": "PersistentVolume", "metadata": metadata, "spec": spec}

    def shell(self, script: str, **variables: object) -> str:
        environment = self.environment | {name: str(value) for name, value in variables.items()}
        return run(["bash", "-euo", "pipefail", "-c", script], environment, folder=self.folder)

    def follow(self, heading: str, **variables: object) -> str:
        """Runs all commands of a section of the manual."""
        return self.shell("".join(manual(heading)), **variables)

    def kubectl(self, words: str) -> str:
        return run(["kubectl", *words.split()], self.environment)

    def get(self, words: str) -> dict:
        return json.loads(self.kubectl(f"get {words} --output=json"))

    def create(self, *objects: dict) -> None:
        text = json.dumps({"apiVersion": "v1", "kind": "List", "items": objects})
        run(["kubectl", "create", "--filename=-"], self.environment, text)

    def execute(self, pod: str, script: str) -> str:
        return run(["kubectl", "exec", pod, "--", "bash", "-euc", script], self.environment)

    def install(self, values: str = "", chart: Path = CHART, flags: str = "") -> None:
        """Installs with values in the form of `--set`, and waits until all servers vote."""
        self.shell(f"helm install muster {chart} --wait --set image.repository={REPOSITORY} --set '{values}' {flags}")
        self.expect_voters(self.get("statefulset muster")["spec"]["replicas"])

    def upgrade(self, values: str, flags: str = "--wait --timeout=10m") -> None:
        self.shell(f"helm upgrade muster {CHART} --reuse-values --set '{values}' {flags}")

    def refusal(self, values: str) -> str:
        """Returns the message of an upgrade that must fail."""
        return self.shell(f"! helm upgrade muster {CHART} --reuse-values --set '{values}' 2>&1")

    def pods(self, component: str) -> dict[str, dict]:
        found = self.get(f"pods --selector=app.kubernetes.io/component={component}")["items"]
        return {pod["metadata"]["name"]: pod for pod in found}

    def containers(self, component: str) -> dict[str, str]:
        """Returns the id of the container of each pod that is ready. It changes with each restart."""
        states = {name: pod["status"].get("containerStatuses", [{}])[0] for name, pod in self.pods(component).items()}
        return {name: state["containerID"] for name, state in states.items() if state.get("ready")}

    def pod_ip(self, name: str) -> str:
        return self.get(f"pod {name}")["status"]["podIP"]

    def service_ip(self) -> str:
        return self.get("service muster")["spec"]["clusterIP"]

    def call(self, method: str, path: str, body: object = None):
        """Sends a request to the Service."""
        return call(f"{self.service_ip()}:8500", method, path, body)

    def expect_voters(self, count: int) -> None:
        """Waits until this many servers exist, are ready and vote, and Raft has no others."""
        names = [f"muster-{number}" for number in range(count)]
        token = self.environment.get("MUSTER_HTTP_TOKEN", "")
        ask = f"curl -fsS -H 'X-Consul-Token: {token}' 127.0.0.1:8500/v1/operator/autopilot/health"

        def is_met() -> bool:
            assert sorted(self.pods("server")) == sorted(self.containers("server")) == names
            servers = json.loads(self.execute("muster-0", ask))["Servers"]
            assert sorted(server["Name"] for server in servers) == names, servers
            return all(server["Voter"] and server["Healthy"] for server in servers)

        wait(f"{count} servers vote", is_met)

    def start_application(self, **spec: object) -> None:
        """Starts the pod `application`, which only waits, with the manual's variables and more fields of its `spec`."""
        container = "\n".join(f"      {line}" for line in manual("Where applications register", "yaml")[0].splitlines())
        more = "".join(f"\n  {name}: {json.dumps(value)}" for name, value in spec.items())
        pod = f"""
apiVersion: v1
kind: Pod
metadata: {{name: application}}
spec:{more}
  containers:
    - name: application
      image: {APPLICATION_IMAGE}
      args: [sleep, infinity]
{container}"""
        run(["kubectl", "create", "--filename=-"], self.environment, pod)
        self.kubectl(f"wait pod/application --for=condition=Ready --timeout={PATIENCE}s")

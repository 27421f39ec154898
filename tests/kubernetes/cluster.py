"""A real Kubernetes with three machines. The control plane and CoreDNS run in the network of this process.

That network reaches the machines, the pods and, through the first machine, the Services. It reaches nothing else.
"""

import ipaddress
import json
import os
import subprocess
import tomllib
from pathlib import Path

from support import Machine, Program, eventually

# The name of the image in the manual. The machines have it already, so they ask no registry.
REPOSITORY = "registry.example.com/muster"
VERSION = tomllib.loads(Path("Cargo.toml").read_text())["workspace"]["package"]["version"]
PREVIOUS_TAG = "previous"
APPLICATION_IMAGE = "localhost/application:1"
PAUSE_IMAGE = "localhost/pause:1"

CONTROL_PLANE = "10.200.0.1"
NODES = {f"node{number}": f"10.200.0.{10 + number}" for number in (1, 2, 3)}
POD_NETWORK, SERVICE_NETWORK = "10.201.0.0/16", "10.202.0.0/16"
POD_SUBNETS = {name: f"10.201.{number}.0/24" for number, name in enumerate(NODES, 1)}
# Maximum time for a command or a condition, in seconds. An update of all pods takes minutes on a busy machine.
PATIENCE = 600

CONTAINERD = """\
version = 2
[plugins."io.containerd.internal.v1.opt"]
  path = "/var/lib/containerd-opt"
[plugins."io.containerd.grpc.v1.cri"]
  sandbox_image = "{pause}"
  # Root may lack CAP_SYS_RESOURCE, as in a container.
  restrict_oom_score_adj = true
  disable_apparmor = true
[plugins."io.containerd.grpc.v1.cri".cni]
  bin_dir = "/usr/lib/cni"
  conf_dir = "{folder}/cni"
"""
KUBELET = {
    "apiVersion": "kubelet.config.k8s.io/v1beta1",
    "kind": "KubeletConfiguration",
    "containerRuntimeEndpoint": "unix:///run/containerd/containerd.sock",
    "authentication": {"anonymous": {"enabled": True}, "webhook": {"enabled": False}},
    "authorization": {"mode": "AlwaysAllow"},
    "clusterDNS": [CONTROL_PLANE],
    "clusterDomain": "cluster.local",
    "resolvConf": "",
    "volumePluginDir": "/var/lib/volume-plugins",
    # The machines share this machine's disk, memory and limits, and must not try to manage them.
    "evictionHard": {"memory.available": "1Mi"},
    "failSwapOn": False,
    "imageGCHighThresholdPercent": 100,
    "localStorageCapacityIsolation": False,
    "maxOpenFiles": 10000,
    "oomScoreAdj": 0,
}
COREFILE = """\
. {{
    hosts /dev/null {{
        {hosts}
        fallthrough
    }}
    kubernetes cluster.local {{
        kubeconfig {kubeconfig} test
    }}
}}
{zones}
"""


class Cluster:
    """Logs go to the folder of `machine`, and everything else to `data`."""

    def __init__(self, machine: Machine, data: Path, images: Path) -> None:
        self.machine, self.data = machine, data
        self.kubeconfig = self.write_kubeconfig("default")
        self.environment = {"PATH": os.environ["PATH"], "HOME": str(data), "KUBECONFIG": str(self.kubeconfig)}

        self.create_network()
        self.start_control_plane()
        self.coredns = Program(machine, "coredns", ["coredns", "-conf", self.write_corefile("", "")])
        nodes = [self.start_node(name, images) for name in NODES]

        def are_ready() -> bool:
            if ended := [node.log for node in nodes if node.process.poll() is not None]:
                raise RuntimeError(f"a machine has stopped; see {ended[0]}: {ended[0].read_text()[-500:]}")
            found = json.loads(self.run("kubectl", "get", "nodes", "--output=json"))["items"]
            return sum(not node["spec"].get("taints") for node in found) == len(NODES)

        eventually("all machines accept pods", are_ready, PATIENCE, pause=3)

    def run(self, *command: str) -> str:
        return run(command, self.environment)

    def write_kubeconfig(self, namespace: str) -> Path:
        server = {"server": f"https://{CONTROL_PLANE}:6443", "certificate-authority": f"{self.data}/apiserver.crt"}
        settings = {
            "clusters": [{"name": "test", "cluster": server}],
            "users": [{"name": "test", "user": {"token": "secret"}}],
            "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test", "namespace": namespace}}],
            "current-context": "test",
        }
        path = self.data / f"{namespace}.kubeconfig"
        path.write_text(json.dumps(settings))
        path.chmod(0o600)
        return path

    def create_network(self) -> None:
        commands = ["link set lo up", "link add lan up type bridge", f"address add {CONTROL_PLANE}/24 dev lan"]
        commands += [f"route add {POD_SUBNETS[name]} via {ip}" for name, ip in NODES.items()]
        commands += [f"route add {SERVICE_NETWORK} via {NODES['node1']}"]
        run(["ip", "-batch", "-"], self.environment, "\n".join(commands))

    def start_control_plane(self) -> None:
        key, tokens = self.data / "accounts.key", self.data / "tokens.csv"
        self.run("openssl", "genrsa", "-out", str(key), "2048")
        tokens.write_text("secret,admin,1,system:masters\n")

        Program(self.machine, "etcd", ["etcd", f"--data-dir={self.data}/etcd", "--unsafe-no-fsync"])
        flags = {
            "etcd-servers": "http://127.0.0.1:2379",
            "advertise-address": CONTROL_PLANE,
            "cert-dir": self.data,
            "token-auth-file": tokens,
            "authorization-mode": "RBAC",
            "service-account-issuer": "https://kubernetes.default.svc",
            "service-account-key-file": key,
            "service-account-signing-key-file": key,
            "service-cluster-ip-range": SERVICE_NETWORK,
            "kubelet-preferred-address-types": "InternalIP",
        }
        Program(self.machine, "kube-apiserver", ["kube-apiserver", *(f"--{name}={flags[name]}" for name in flags)])
        eventually("kube-apiserver is ready", lambda: self.run("kubectl", "get", "--raw=/readyz"), PATIENCE, pause=2)

        shared = [f"--kubeconfig={self.kubeconfig}", "--leader-elect=false", "--secure-port=0"]
        accounts = [f"--service-account-private-key-file={key}", f"--root-ca-file={self.data}/apiserver.crt"]
        Program(self.machine, "kube-controller-manager", ["kube-controller-manager", *shared, *accounts])
        Program(self.machine, "kube-scheduler", ["kube-scheduler", *shared])

    def start_node(self, name: str, images: Path) -> Program:
        folder = self.data / name
        (folder / "cni").mkdir(parents=True)
        (folder / "containerd.toml").write_text(CONTAINERD.format(pause=PAUSE_IMAGE, folder=folder))
        (folder / "kubelet.json").write_text(json.dumps(KUBELET))

        addresses = {"type": "host-local", "subnet": POD_SUBNETS[name]}
        bridge = {"type": "bridge", "isDefaultGateway": True, "hairpinMode": True, "ipam": addresses}
        host_ports = {"type": "portmap", "capabilities": {"portMappings": True}}
        pods = {"cniVersion": "1.0.0", "name": "pods", "plugins": [bridge, host_ports]}
        (folder / "cni/pods.conflist").write_text(json.dumps(pods))

        commands = ["link set lo up", "link set eth0 up", f"address add {NODES[name]}/24 dev eth0"]
        commands += [f"route add {POD_SUBNETS[other]} via {ip}" for other, ip in NODES.items() if other != name]
        commands += [f"route add default via {CONTROL_PLANE}"]
        (folder / "network").write_text("\n".join(commands))

        script = Path(__file__).with_name("node")
        command = ["unshare", "--net", "--mount", "--uts", script, name, folder, self.machine.folder / name, images]
        variables = {"CONTROL_GROUPS": os.environ["CONTROL_GROUPS"], "NODE_IP": NODES[name], "POD_NETWORK": POD_NETWORK}
        return Program(self.machine, name, command, self.environment | variables)

    def write_corefile(self, hosts: str, zones: str) -> Path:
        path = self.data / "Corefile"
        path.write_text(COREFILE.format(hosts=hosts, zones=zones, kubeconfig=self.kubeconfig))
        return path

    def configure_dns(self, hosts: str = "", zones: str = "") -> None:
        """Restarts CoreDNS with more zones. `hosts` has the form of /etc/hosts, and overrides the cluster's names."""
        self.write_corefile(hosts, zones)
        self.coredns.kill()
        self.coredns.start()
        ask = ["dig", "+short", f"@{CONTROL_PLANE}", "kubernetes.default.svc.cluster.local"]
        eventually("CoreDNS answers", lambda: self.run(*ask), PATIENCE)

    def give_next_pod(self, node: str, ip: str) -> None:
        """Makes a free address the next one that a machine gives to a pod."""
        before = ipaddress.ip_address(ip) - 1
        (self.data / node / "lib/cni/networks/pods/last_reserved_ip.0").write_text(str(before))


def run(command, environment: dict[str, str], text: str = "", folder: Path | None = None) -> str:
    """Runs a command that must succeed, with `text` as its input. Returns its output."""
    done = subprocess.run(
        command, env=environment, cwd=folder, input=text, capture_output=True, text=True, timeout=PATIENCE
    )
    assert done.returncode == 0, f"{' '.join(map(str, command))}: {done.stdout}{done.stderr}"
    return done.stdout

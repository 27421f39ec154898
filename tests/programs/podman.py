"""An agent that registers the containers of a real Podman. Both run in namespaces of their own, which needs root."""

import json
import os
import subprocess
import tarfile

from support import PATIENCE, Machine, Program, eventually

# These paths and this address exist only in the namespaces. The address is private, because the unprotected ports of a
# container refuse a public one.
HOME, SOCKET, HOST = "/run/test", "unix:///run/test/podman.sock", "10.200.0.1"
SETUP = f"""
for folder in /run /var/lib /dev/shm; do mount -t tmpfs none $folder; done
ip link set lo up
ip link add lan type veth peer name peer
ip address add {HOST}/24 dev lan
ip link set lan up
ip link set peer up
mkdir {HOME}
echo ready
sleep infinity & wait
"""
PODMAN = ["podman", *(f"--{name}={HOME}/{name}" for name in ("root", "runroot", "tmpdir", "network-config-dir"))]
PODMAN += ["--runtime=runc", "--storage-driver=vfs", "--cgroup-manager=cgroupfs", "--events-backend=file"]
PODMAN += ["--network-backend=netavark"]
LIMITS = "--pull=never --ulimit=nofile=1024:1024 --ulimit=nproc=1024:1024"
# Seconds within which an event must have its effect. The comparison of all containers comes later.
EVENT_PATIENCE = 20


class IsolatedPodman:
    """Runs Podman and other commands in new namespaces."""

    def __init__(self, machine: Machine) -> None:
        self.environment = {"PATH": f"{os.environ['PATH']}:/usr/sbin", "HOME": str(machine.folder)}
        unshare = ["unshare", "--net", "--pid", "--mount-proc", "--kill-child", "sh", "-ec", SETUP]
        holder = Program(machine, "namespaces", unshare, self.environment)
        eventually("the namespaces exist", lambda: "ready\n" in holder.log.read_text())
        spaces = f"/proc/{holder.process.pid}/ns"
        self.enter = ["nsenter", f"--net={spaces}/net", f"--mount={spaces}/mnt", f"--pid={spaces}/pid_for_children"]

    def run(self, *command: str) -> str:
        done = subprocess.run(
            [*self.enter, *command], env=self.environment, capture_output=True, text=True, timeout=PATIENCE
        )
        assert done.returncode == 0, f"{command}: {done.stdout}{done.stderr}"
        return done.stdout

    def podman(self, words: str) -> str:
        return self.run(*PODMAN, *words.split())


class PodmanScenarios(IsolatedPodman):
    def __init__(self, machine: Machine) -> None:
        super().__init__(machine)
        image = machine.folder / "image.tar"
        with tarfile.open(image, "w", dereference=True) as archive:
            archive.add("/bin/busybox", "busybox")
        self.podman(f"import {image} localhost/box")
        Program(machine, "podman", [*self.enter, *PODMAN, "system", "service", "--time=0", SOCKET], self.environment)
        settings = f'-hcl=containers {{ enabled = true, socket = "{SOCKET}" }}'
        Program(machine, "agent", [*self.enter, os.environ["MUSTER_BINARY"], "agent", "-dev", f"-bind={HOST}", settings])
        eventually("the agent reaches Podman", lambda: self.status() is not None)

    def status(self) -> str:
        return self.run(os.environ["MUSTER_BINARY"], "containers", "status")

    def start(self, name: str, options: str, port: int = 80) -> None:
        self.podman(f"run -d --name={name} {LIMITS} {options} localhost/box /busybox httpd -f -p {port}")

    def expect(self, service: str, *addresses: str) -> None:
        """Waits until the passing instances of a service have these addresses."""

        def is_met() -> bool:
            url = f"http://127.0.0.1:8500/v1/health/service/{service}?passing"
            rows = json.loads(self.run("/bin/busybox", "wget", "-qO-", url))
            found = tuple(f"{row['Service']['Address']}:{row['Service']['Port']}" for row in rows)
            assert found == addresses, f"{found}\n{self.status()}"
            return True

        eventually(f"{service} is at {addresses}", is_met, EVENT_PATIENCE)

    def test_podman_published_port_follows_its_container(self) -> None:
        self.start("web", "-p 8000:80 -l SERVICE_NAME=web -e SERVICE_CHECK_TCP=true -e SERVICE_CHECK_INTERVAL=1s")
        self.expect("web", f"{HOST}:8000")
        self.podman("stop --time=0 web")
        self.expect("web")
        self.podman("start web")
        self.expect("web", f"{HOST}:8000")

    def test_podman_name_alone_registers_a_port_in_the_network_of_the_host(self) -> None:
        self.start("admin", "--network=host -l SERVICE_8002_NAME=admin", 8002)
        self.expect("admin", f"{HOST}:8002")

    def test_podman_address_in_a_macvlan_follows_changes_of_networks(self) -> None:
        self.podman("network create --driver=macvlan -o parent=lan --subnet=198.51.100.0/24 direct")
        self.start("db", "--expose=80 -l SERVICE_NAME=db")
        eventually("a bridge is not enough", lambda: "it is not published" in self.status())
        self.podman("network connect --ip=198.51.100.7 direct db")
        self.expect("db", "198.51.100.7:80")
        self.podman("network disconnect direct db")
        self.expect("db")

    def test_podman_port_for_ipv6_gets_no_address_of_ipv4(self) -> None:
        self.start("six", "-p [::]:8001:80 -l SERVICE_NAME=six")
        eventually("the status has the reason", lambda: "only for IPv6" in self.status())
        self.expect("six")

    def test_podman_removed_containers_leave_no_service(self) -> None:
        self.podman("rm --all --force --time=0")
        eventually("nothing is registered", lambda: " at " not in self.status(), EVENT_PATIENCE)
        self.expect("admin")

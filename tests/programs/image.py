"""Builds and runs the container image. `scripts/test image` starts this with the folder that has `base.tar`."""

import json
import re
import sys
from pathlib import Path

from image_build import RECIPE, build_image
from image_consul import ConsulScenarios
from podman import HOST, LIMITS
from runner import run
from support import Machine, eventually

FOLDER = Path(sys.argv[1])
API, NACOS = f"http://{HOST}:8500", f"http://{HOST}:8848/nacos/v1"


class ImageScenarios(ConsulScenarios):
    def __init__(self, machine: Machine) -> None:
        super().__init__(machine)
        build_image(self, FOLDER / "base.tar", machine.folder / "context")
        self.use_no_outer_dns()
        # Use the settings that the comment of the recipe shows.
        self.settings = machine.folder / "more.hcl"
        self.settings.write_text("\n".join(re.findall(r"^#     (\w+ +\{.*\})$", RECIPE, re.MULTILINE)))
        self.settings.chmod(0o644)
        self.start()

    def start(self) -> None:
        ports = " ".join(f"-p {HOST}:{port}" for port in ("8500:8500", "8600:8600/udp", "8848:8848", "9848:9848"))
        volumes = f"-v muster:/var/lib/muster -v {self.settings}:/etc/muster.d/more.hcl:ro"
        self.podman(f"run -d --name=muster --log-driver=k8s-file {LIMITS} {ports} {volumes} localhost/muster")
        eventually("the agent takes writes", lambda: self.curl("-X", "PUT", f"{API}/v1/kv/ready") == "true")

    def curl(self, *arguments: str) -> str:
        return self.run("curl", "--silent", "--show-error", "--fail", "--max-time", "10", *arguments).strip()

    def expect_data(self) -> None:
        assert self.curl(f"{API}/v1/kv/colour?raw") == "blue"
        assert self.curl(f"{API}/v1/appconfig/file/shop/db.yml") == "pool: 10"
        ask = ["dig", "+short", f"@{HOST}", "-p", "8600", "web.service.consul", "SRV"]
        eventually("DNS has the service", lambda: " 8080 " in self.run(*ask))

    def test_image_serves_the_api_dns_the_ui_and_an_adapter(self) -> None:
        self.curl("-X", "PUT", "-d", "blue", f"{API}/v1/kv/colour")
        self.curl("-X", "PUT", "-d", '{"Name": "web", "Port": 8080}', f"{API}/v1/agent/service/register")
        file = "group=shop&dataId=db.yml&content=pool: 10"
        eventually("Nacos takes a file", lambda: self.curl("-d", file, f"{NACOS}/cs/configs") == "true")
        self.expect_data()
        assert "<title>" in self.curl(f"{API}/ui/")
        grpc = ["--http2-prior-knowledge", "--no-fail", "-o", "/dev/null", "-w", "%{http_version}"]
        assert self.curl(*grpc, f"http://{HOST}:9848/") == "2"

    def test_image_exposes_the_usual_port_of_each_adapter(self) -> None:
        exposed = json.loads(self.podman("image inspect localhost/muster"))[0]["Config"]["ExposedPorts"]
        usual = re.findall(r"usually (\d+)", self.podman("exec muster muster agent -help"))
        assert usual and not [port for port in usual if f"{port}/tcp" not in exposed], (usual, exposed)

    def test_image_runs_as_its_user_and_is_healthy(self) -> None:
        status = self.podman("exec muster cat /proc/1/status")
        assert re.search(r"^Uid:(\t10001){4}\nGid:(\t10001){4}$", status, re.MULTILINE), status
        assert self.podman("exec muster stat -c %U /var/lib/muster/node-id") == "muster\n"
        self.podman("healthcheck run muster")

    def test_image_stops_cleanly_and_a_new_container_has_the_data(self) -> None:
        self.podman("stop --time=60 muster")
        state = json.loads(self.podman("container inspect muster"))[0]["State"]
        # As in Consul, a server that stops and stays a member has the exit code 1. SIGKILL would give 137.
        log = self.podman("logs muster")
        assert state["ExitCode"] == 1 and "Exit code: code=1" in log and "did not stop in time" not in log, (state, log)
        self.podman("rm muster")
        self.start()
        self.expect_data()
        assert self.podman("exec muster ls -A /consul/data") == ""
        self.podman("rm --force --time=0 muster")


run([ImageScenarios], FOLDER)

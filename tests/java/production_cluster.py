"""Three servers and a team without client agents, made with the commands of the manual's page on production."""

import re
import shutil
import subprocess
from pathlib import Path

from addresses import AddedAddress
from init_cluster import MUSTER, InitCluster
from samples import sample_files
from support import Machine

DOCS = Path(__file__).parents[2] / "docs"
NETWORK = "10.0.0"


def commands_with(text: str) -> str:
    """Returns the only block of commands on the page that contains a text."""
    paragraphs = (DOCS / "operating/production.md").read_text().split("\n\n")
    (block,) = [one for one in paragraphs if one.startswith("    ") and text in one]
    return block


class ProductionCluster(InitCluster):
    def __init__(self, machine: Machine, server_settings: str = "") -> None:
        # These addresses exist only in the test's namespace.
        AddedAddress(machine, f"{NETWORK}.1/24", "lo")
        words = commands_with(f"-master-key {NETWORK}.1").split()
        super().__init__(machine, server_settings, *(word for word in words if word.startswith("-")), network=NETWORK)

        (machine.folder / "muster").symlink_to(Path(MUSTER).resolve())
        self.environment["PATH"] = f"{machine.folder}:{self.environment['PATH']}"
        self.environment["MUSTER_HTTP_ADDR"] = ",".join(f"https://{server.ip}:8501" for server in self.servers)
        for user in ("ann", "app"):
            (machine.folder / f"{user}.password").write_text("battery-staple")

        self.follow("-password-file=ann.password")
        (self.token,) = re.findall(r"SecretID: +(\S+)", self.follow("access-key:"))
        self.follow("-extra-name")
        for server in self.servers:
            server.install()
            server.restart()
            self.wait_for_voters()

    def follow(self, text: str) -> str:
        return self.run("sh", "-ec", commands_with(text))

    def prepare(self, name: str, app: str, titles: list[str], balancer: str = "") -> list[str]:
        """Puts the page's files for these clients into a program's folder, and returns its options for Java."""
        folder = self.machine.folder / name
        folder.mkdir()
        shutil.copy(self.authority, folder)
        for title in titles:
            for file, text in sample_files(self, title, app, balancer).items():
                with (folder / file).open("a") as target:
                    target.write(text)

        if (folder / "make-truststore.sh").exists():
            variables = {**self.environment, "JAVA_HOME": str(Path(shutil.which("java") or "").resolve().parents[1])}
            subprocess.run(["sh", "-e", "make-truststore.sh"], cwd=folder, env=variables, check=True, capture_output=True)
        return ["@tls.options", f"-Dapollo.cache-dir={folder}"]

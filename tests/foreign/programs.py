"""Starts the foreign program and the one for this machine."""

import json
import os
import shutil
import signal
import socket
import subprocess
import sys
import unittest
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
sys.path.append(str(ROOT / "tests/programs"))
from support import PATIENCE, call, eventually

WORK = Path(os.environ["MUSTER_FOREIGN_WORK"]).resolve()
NATIVE = [str(Path(os.environ["MUSTER_BINARY"]).resolve())]
EMULATOR = os.environ.get("MUSTER_FOREIGN_EMULATOR", "").split()
FOREIGN_FILE = Path(os.environ.get("MUSTER_FOREIGN_BINARY", NATIVE[0])).resolve()
FOREIGN = [*EMULATOR, str(FOREIGN_FILE)]
IS_WINDOWS = FOREIGN_FILE.suffix == ".exe"
IS_WINE = EMULATOR == ["wine"]
# The user's variables could name real servers, tokens or a proxy.
ENVIRONMENT = {
    name: value
    for name, value in os.environ.items()
    if not name.upper().startswith(("MUSTER_", "CONSUL_", "VAULT_", "DOCKER_")) and "PROXY" not in name.upper()
}
# The command that keeps a process busy, and the words before a line for the shell.
SLEEP = "ping -n 1000 127.0.0.1" if IS_WINDOWS else "sleep 1000"
SHELL = ["cmd", "/C"] if IS_WINDOWS else ["/bin/sh", "-c"]


def foreign_path(path):
    """Returns a path as the foreign program writes it. For Wine, the work folder is the drive D."""
    return "\\".join(["D:", *path.relative_to(WORK).parts]) if IS_WINE else str(path)


def start_wine():
    WORK.mkdir(parents=True, exist_ok=True)
    drive = Path(os.environ["WINEPREFIX"], "dosdevices/d:")
    drive.unlink(missing_ok=True)
    drive.symlink_to(WORK)
    # Start Wine's own processes now and keep them. Otherwise they would inherit the pipes of a test.
    for command in (["wineserver", "--persistent"], ["wineboot"]):
        subprocess.run(command, check=True, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)


def free_port_of_wine(port):
    """Restarts Wine if it still has the UDP port of a killed process, which happens now and then."""
    with socket.socket(type=socket.SOCK_DGRAM) as probe:
        try:
            return probe.bind(("127.0.0.1", port))
        except OSError:
            pass
    for option in ("--kill", "--wait"):
        subprocess.run(["wineserver", option], check=False)
    start_wine()


if IS_WINE:
    start_wine()


class Process:
    """A process with a log file, which can be started again."""

    def __init__(self, command, log):
        self.command, self.log = command, log
        self.start()

    def start(self):
        group = subprocess.CREATE_NEW_PROCESS_GROUP if os.name == "nt" else 0
        with self.log.open("ab") as log:
            self.process = subprocess.Popen(
                self.command, cwd=self.log.parent, env=ENVIRONMENT, creationflags=group,
                stdin=subprocess.DEVNULL, stdout=log, stderr=log,
            )

    def output(self):
        return self.log.read_text("utf-8", "replace")

    def interrupt(self):
        """Presses Ctrl-C, and returns the exit code. Windows can send only Ctrl-Break to one process."""
        self.process.send_signal(signal.CTRL_BREAK_EVENT if os.name == "nt" else signal.SIGINT)
        return self.process.wait(PATIENCE)

    def kill(self):
        self.process.kill()
        self.process.wait()


class Agent(Process):
    """An agent on 127.0.0.1. The one with the number 0 has the usual ports."""

    def __init__(self, program, folder, number, settings):
        self.name, self.folder = f"n{number}", folder
        path = foreign_path if program is FOREIGN else str
        usual = {"server": 8300, "serf_lan": 8301, "http": 8500, "dns": 8600}
        ports = {name: port + 1000 * number for name, port in usual.items()} | {"serf_wan": -1}
        self.address = f"127.0.0.1:{ports['http']}"
        self.gossip_port = ports["serf_lan"]
        own = {"node_name": self.name, "bind_addr": "127.0.0.1", "data_dir": path(folder / self.name)}
        file = folder / f"{self.name}.json"
        file.write_text(json.dumps(own | settings | {"ports": ports | settings.get("ports", {})}))
        super().__init__([*program, "agent", f"-config-file={path(file)}"], folder / f"{self.name}.log")

    def kill(self):
        runs_in_wine = self.command[0] == "wine" and self.process.poll() is None
        super().kill()
        if runs_in_wine:
            free_port_of_wine(self.gossip_port)

    def get(self, path):
        return call(self.address, "GET", path)

    def put(self, path, body=None):
        return call(self.address, "PUT", path, body)

    def wait_until_ready(self):
        eventually(f"{self.name} is in the catalog; see {self.log}", self.is_ready)

    def is_ready(self):
        if self.process.poll() is not None:
            raise RuntimeError(f"{self.name} has ended: {self.output()[-2000:]}")
        return self.get(f"/v1/health/node/{self.name}?consistent")


def fresh_folder(name):
    shutil.rmtree(WORK / name, ignore_errors=True)
    (WORK / name).mkdir(parents=True)
    return WORK / name


def run(command, folder, stdin=b"", code=0):
    """Runs a program that must end with this exit code, and returns both of its outputs."""
    done = subprocess.run(
        command, cwd=folder, env=ENVIRONMENT, input=stdin, timeout=PATIENCE,
        stdout=subprocess.PIPE, stderr=subprocess.STDOUT,
    )
    output = done.stdout.decode("utf-8", "replace")
    assert code in (None, done.returncode), f"{command} ended with {done.returncode}: {output}"
    return output


class ForeignTest(unittest.TestCase):
    """Gives each test a folder, and ends the processes that it starts."""

    def setUp(self):
        self.folder = fresh_folder(self.id().rsplit(".", 1)[-1])

    def muster(self, *arguments, **options):
        """Runs a command of the foreign program in the test's folder."""
        return run([*FOREIGN, *arguments], self.folder, **options)

    def keep(self, process):
        self.addCleanup(process.kill)
        return process

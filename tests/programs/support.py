"""Starts programs on loopback addresses, sends requests, and waits for conditions."""

import json
import os
import socket
import struct
import subprocess
import time
from contextlib import contextmanager
from http.client import HTTPConnection, HTTPException
from pathlib import Path

NETWORK = os.environ.get("MUSTER_PROGRAMS_NETWORK", f"127.253.{os.getpid() % 250}")
# Maximum time to wait for a condition, in seconds.
PATIENCE = 90


def request(address, method, path, body=None, headers=None):
    """Returns the status and the body of the response. JSON is parsed."""
    connection = HTTPConnection(address, timeout=30)
    try:
        connection.request(method, path, None if body is None else json.dumps(body), headers or {})
        response = connection.getresponse()
        text = response.read().decode()
        is_json = text and "json" in response.getheader("Content-Type", "")
        return response.status, json.loads(text) if is_json else text
    finally:
        connection.close()


def call(address, method, path, body=None, headers=None):
    """Returns the body of a response that must be a success."""
    status, answer = request(address, method, path, body, headers)
    assert status < 300, f"{method} {address}{path}: {status} {answer}"
    return answer


def put_keys(address: str, prefix: str, count: int, value: str, per_transaction: int) -> None:
    """Writes numbered keys below a prefix. `value` is in base64, and `count` a multiple of `per_transaction`."""
    for first in range(0, count, per_transaction):
        keys = (f"{prefix}/{number:06}" for number in range(first, first + per_transaction))
        call(address, "PUT", "/v1/txn", [{"KV": {"Verb": "set", "Key": key, "Value": value}} for key in keys])


def ask_dns(
    ip: str, name: str, kind: int, timeout: float = 10, port: int = 8600
) -> tuple[int, list[tuple[int, bytes]]]:
    """Asks an agent over UDP. Returns the status, and the type and data of each answer."""
    labels = b"".join(bytes([len(label)]) + label.encode() for label in name.split("."))
    question = os.urandom(2) + struct.pack(">5H", 0x0100, 1, 0, 0, 0) + labels + struct.pack(">B2H", 0, kind, 1)
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as client:
        client.settimeout(timeout)
        client.sendto(question, (ip, port))
        answer = client.recv(4096)
    records, at = [], len(question)
    for _ in range(struct.unpack_from(">H", answer, 6)[0]):
        while 0 < answer[at] < 0xC0:
            at += answer[at] + 1
        at += 2 if answer[at] else 1
        kind, _, _, length = struct.unpack_from(">HHIH", answer, at)
        at += 10 + length
        records.append((kind, answer[at - length : at]))
    return answer[3] & 15, records


def eventually(what, look, patience=PATIENCE, pause=0.2):
    """Waits until `look` returns a true value, and returns it."""
    end = time.monotonic() + patience
    while True:
        try:
            last = look()
            if last:
                return last
        except (AssertionError, OSError, HTTPException, KeyError, ValueError) as error:
            last = error
        assert time.monotonic() < end, f"not within {patience} s: {what}; last seen: {last}"
        time.sleep(pause)


class Program:
    """A process with a log file, which can be started again."""

    working_folder: Path | None = None

    def __init__(self, machine, name, command, environment=None):
        self.command = command
        self.log = machine.folder / f"{name}.log"
        # Pass on none of the user's variables. They could name real servers, tokens or a proxy.
        self.environment = {"PATH": os.environ["PATH"], "HOME": str(machine.folder)}
        self.environment |= {"AWS_EC2_METADATA_DISABLED": "true", **(environment or {})}
        self.start()
        machine.programs.append(self)

    def start(self):
        with self.log.open("a") as log:
            self.process = subprocess.Popen(
                self.command,
                cwd=self.working_folder,
                env=self.environment,
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
            )

    def kill(self):
        self.process.kill()
        self.process.wait()


def processor_seconds(program: Program) -> float:
    """Returns the processor time that a running program has used, in user and kernel mode."""
    fields = Path(f"/proc/{program.process.pid}/stat").read_text().rpartition(")")[2].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


class AgentProgram(Program):
    """An agent on its own address. `program` may be another release or Consul, and `name` names its files."""

    def __init__(
        self, machine: "Machine", node: str, ip: str, flags: list[str], program: str = "", name: str = ""
    ) -> None:
        self.node, self.name, self.ip = node, name or node, ip
        self.data = machine.folder / self.name
        own = [f"-node={node}", f"-bind={self.ip}", f"-client={self.ip}", f"-data-dir={self.data}"]
        super().__init__(machine, self.name, [program or os.environ["MUSTER_BINARY"], "agent", *own, *flags])

    def end(self, signal: int) -> None:
        """Sends a signal, and waits until the agent has stopped."""
        self.process.send_signal(signal)
        self.process.wait(PATIENCE)


class Agent(AgentProgram):
    """An agent of Muster. The one with the number 1 is the server, and the others join it."""

    def __init__(self, machine, number):
        role = ["-server", "-bootstrap"] if number == 1 else [f"-retry-join={NETWORK}.1"]
        super().__init__(machine, f"n{number}", f"{NETWORK}.{number}", role)
        self.address = f"{self.ip}:8500"
        eventually(f"{self.node} is healthy", self.is_healthy)

    def is_healthy(self):
        checks = self.get(f"/v1/health/node/{self.node}?consistent")
        return any(check["CheckID"] == "serfHealth" and check["Status"] == "passing" for check in checks)

    def get(self, path):
        return call(self.address, "GET", path)

    def put(self, path, body=None):
        return call(self.address, "PUT", path, body)


class Servers:
    """Three servers of Muster with an adapter. Subclasses name its `protocol` and `port`, and have `is_ready`."""

    def __init__(self, machine, *flags):
        self.machine, self.flags = machine, flags
        self.ips = [f"{NETWORK}.{number}" for number in (1, 2, 3)]
        self.endpoints = [f"{ip}:{self.port}" for ip in self.ips]
        self.programs = {ip: self.start(number, ip) for number, ip in enumerate(self.ips, 1)}
        self.wait_until_healthy()

    def start(self, number, ip, role=("-server", "-bootstrap-expect=3")):
        flags = [*role, f"-{self.protocol}-port={self.port}", f"-retry-join={self.ips[0]}", "-retry-interval=1s"]
        return AgentProgram(self.machine, f"s{number}", ip, [*flags, *self.flags])

    def wait_until_healthy(self):
        for endpoint in self.running():
            eventually(f"{endpoint} takes writes", lambda: self.is_ready(endpoint))

    def running(self):
        """Returns the endpoints of the programs that have not been killed."""
        return [f"{ip}:{self.port}" for ip, program in self.programs.items() if program.process.poll() is None]

    def get(self, path):
        return call(f"{self.ips[0]}:8500", "GET", path)

    def leader(self):
        """Returns the address of the leader, or an empty text."""
        return self.get("/v1/status/leader").split(":")[0]

    def without_leader(self):
        return self.without(eventually("a leader", self.leader))

    @contextmanager
    def without(self, ip):
        """Kills the program with this address, and starts it again at the end of the `with` block."""
        self.programs[ip].kill()
        try:
            yield
        finally:
            self.programs[ip].start()
            self.wait_until_healthy()


class EtcdServers(Servers):
    protocol, port = "etcd", 2379

    def is_ready(self, endpoint):
        return call(endpoint, "POST", "/v3/kv/put", {"key": "cmVhZHk="})


class Machine:
    """The programs of a group of scenarios. They are killed at the end of the `with` block."""

    def __init__(self, folder):
        self.folder = folder
        self.programs = []
        folder.mkdir(parents=True)

    def __enter__(self):
        return self

    def __exit__(self, *_):
        for program in reversed(self.programs):
            program.kill()

"""Counts the instructions that one server needs for a write, with valgrind's tool callgrind.

Unlike times, these counts depend little on the machine. They leave out the kernel, and include the server's periodic work,
so run nothing else meanwhile. The arguments select kinds of writes. If the variable PROFILES names a folder, it gets the
profile of each kind for callgrind_annotate.
"""

import json
import os
import shutil
import socket
import struct
import subprocess
import sys
import tempfile
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from http.client import HTTPConnection
from pathlib import Path
from urllib.parse import quote

sys.path.append(str(Path(__file__).resolve().parents[2] / "scenarios"))

import grpc_wire
from nacos_grpc import Session
from support import NETWORK, PATIENCE, Machine, Program, call, eventually
from wire import EUREKA, NACOS, Client

IP = f"{NETWORK}.1"
ETCD, ZOOKEEPER = 2379, 2181
# Each connection writes each of its objects once in a round. The first round creates them, and is not counted.
CONNECTIONS, OBJECTS = 32, 30
VALUE = b"x" * 256

# Writes an object of one connection. The arguments are the numbers of the object and of the round.
Writer = Callable[[int, int], None]


def post(connection: HTTPConnection, path: str, content_type: str, body: str) -> None:
    connection.request("POST", path, body.encode(), {"Content-Type": content_type})
    response = connection.getresponse()
    content = response.read()
    assert response.status in (200, 204), content


def nacos_grpc(client: int) -> Writer:
    session = Session(Client(IP, "", PATIENCE))

    def write(service: int, version: int) -> None:
        instance = {"ip": f"127.1.0.{client}", "port": 8080, "weight": version, "clusterName": "DEFAULT"}
        instance |= {"healthy": True, "enabled": True, "ephemeral": True}
        instance["metadata"] = {"preserved.register.source": "SPRING_CLOUD"}
        names = {"namespace": "public", "groupName": "DEFAULT_GROUP", "serviceName": f"web-{service}"}
        session.request("InstanceRequest", {**names, "type": "registerInstance", "instance": instance})

    return write


def nacos_http(client: int, more_fields: str = "") -> Writer:
    connection = HTTPConnection(IP, NACOS, timeout=PATIENCE)
    # Under valgrind, a round can take longer than the usual lease.
    long_lease = "preserved.heart.beat.timeout=900000,preserved.ip.delete.timeout=900000"

    def write(service: int, version: int) -> None:
        metadata = quote(f"n={version},{long_lease}")
        form = f"serviceName=web-{service}&ip=127.1.0.{client}&port=8080&metadata={metadata}"
        post(connection, "/nacos/v1/ns/instance", "application/x-www-form-urlencoded", form + more_fields)

    return write


def eureka(client: int) -> Writer:
    connection = HTTPConnection(IP, EUREKA, timeout=PATIENCE)

    def write(service: int, version: int) -> None:
        app, host = f"web-{service}", f"host-{client}"
        instance = {
            "instanceId": f"{host}:{app}:8080",
            "app": app.upper(),
            "hostName": host,
            "ipAddr": f"127.1.0.{client}",
            "port": {"$": 8080, "@enabled": "true"},
            "status": "UP",
            "dataCenterInfo": {"name": "MyOwn"},
            "leaseInfo": {"durationInSecs": 900},
            "metadata": {"management.port": "8080", "version": str(version)},
            "homePageUrl": f"http://{host}:8080/",
            "statusPageUrl": f"http://{host}:8080/actuator/info",
            "healthCheckUrl": f"http://{host}:8080/actuator/health",
            "vipAddress": app,
            "secureVipAddress": app,
            "lastDirtyTimestamp": "1",
        }
        post(connection, f"/eureka/apps/{app.upper()}", "application/json", json.dumps({"instance": instance}))

    return write


def etcd(client: int) -> Writer:
    connection = grpc_wire.Connection(Client(IP, "", PATIENCE), ETCD, "/etcdserverpb.KV/", {})

    def write(key: int, _version: int) -> None:
        connection.begin_call("Put", grpc_wire.field(1, f"key/{client}/{key}".encode()) + grpc_wire.field(2, VALUE))
        messages: list[bytes | None] = []
        while None not in messages:
            messages.extend(message for _, message in connection.receive())
        assert messages[0], "the put has failed"

    return write


def zookeeper(client: int) -> Writer:
    create, set_data, all_rights, any_version = 1, 5, 31, -1
    connection = socket.create_connection((IP, ZOOKEEPER), PATIENCE)
    responses = connection.makefile("rb")

    def sized(content: bytes) -> bytes:
        return struct.pack(">i", len(content)) + content

    def ask(request: bytes) -> bytes:
        connection.sendall(sized(request))
        return responses.read(int.from_bytes(responses.read(4), "big"))

    def write(znode: int, version: int) -> None:
        if version == 1:
            kind, rest = create, struct.pack(">ii", 1, all_rights) + sized(b"world") + sized(b"anyone") + bytes(4)
        else:
            kind, rest = set_data, struct.pack(">i", any_version)
        response = ask(struct.pack(">ii", 1, kind) + sized(f"/{client}-{znode}".encode()) + sized(VALUE) + rest)
        assert response[12:16] == bytes(4), f"the write has failed: {response!r}"

    ask(struct.pack(">iqiq", 0, 0, 40_000, 0) + sized(bytes(16)))
    return write


KINDS: dict[str, Callable[[int], Writer]] = {
    "nacos-grpc": nacos_grpc,
    "nacos-http": nacos_http,
    "nacos-persistent": lambda client: nacos_http(client, "&ephemeral=false"),
    "eureka": eureka,
    "etcd": etcd,
    "zookeeper": zookeeper,
}


def start_server(machine: Machine) -> Program:
    tool = ["valgrind", "--tool=callgrind", "--fair-sched=yes", "--instr-atstart=no"]
    tool.append(f"--callgrind-out-file={machine.folder}/profile")
    flags = ["-server", "-bootstrap", f"-bind={IP}", f"-client={IP}", f"-data-dir={machine.folder}/data"]
    flags.append(f"-hcl=ports {{ nacos = {NACOS}, eureka = {EUREKA}, etcd = {ETCD}, zookeeper = {ZOOKEEPER} }}")

    server = Program(machine, "server", [*tool, os.environ["MUSTER_BINARY"], "agent", *flags])
    eventually("files can be published", lambda: call(f"{IP}:8500", "PUT", "/v1/appconfig/file/jobs/first.json", {}))
    return server


def write_round(writers: list[Writer], version: int) -> None:
    with ThreadPoolExecutor(CONNECTIONS) as threads:
        list(threads.map(lambda write: [write(number, version) for number in range(OBJECTS)], writers))


def count_instructions(machine: Machine, kind: str) -> int:
    server = start_server(machine)

    def control(option: str) -> None:
        command = ["callgrind_control", option, str(server.process.pid)]
        subprocess.run(command, env=server.environment, check=True, capture_output=True)

    writers = list(map(KINDS[kind], range(CONNECTIONS)))
    write_round(writers, 1)
    control("--instr=on")
    write_round(writers, 2)
    control("--zero")
    write_round(writers, 3)
    control("--dump")

    profile = machine.folder / "profile.1"
    if folder := os.environ.get("PROFILES"):
        shutil.copy(profile, Path(folder, kind))
    return int(profile.read_text().rsplit("\ntotals: ", 1)[1]) // (CONNECTIONS * OBJECTS)


if __name__ == "__main__":
    for name in sys.argv[1:] or KINDS:
        with tempfile.TemporaryDirectory() as home, Machine(Path(home, "server")) as own_machine:
            print(f"{name}: {count_instructions(own_machine, name):,} instructions", flush=True)

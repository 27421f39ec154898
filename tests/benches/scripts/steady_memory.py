"""Checks that the memory of a server and a client agent levels off while instances come and go.

Each instance has a new id, and the names of services change too. Providers use Consul's API, Nacos and
Eureka; callers use these and DNS. The argument is the number of minutes.
"""

import itertools
import os
import socket
import statistics
import sys
import tempfile
import time
from pathlib import Path

from support import NETWORK, Machine, Program, call, eventually, request

CLIENT = f"{NETWORK}.2"
CONSUL, NACOS, EUREKA = f"{CLIENT}:8500", f"{CLIENT}:8848", f"{CLIENT}:8761"
JSON = {"Content-Type": "application/json", "Accept": "application/json"}
# A round adds and removes one instance of each protocol.
ROUNDS_PER_SECOND = 5
LIVE_ROUNDS = 100
# Growth that still counts as level, in MiB per minute.
GROWTH_MAX = 0.1
# The log and the caches grow up to their limits, which takes hours by default. With these, they get there early in
# the run. The server's history is full after an hour.
SERVER = ["-server", "-bootstrap", "-hcl=raft_snapshot_threshold=8192", "-hcl=raft_trailing_logs=8192"]
CACHES = ["-hcl=limits { cache_memory = 67108864 }", "-hcl=discovery { cache_max_answers = 256 }"]


def start(machine: Machine, name: str, ip: str, flags: list[str]) -> Program:
    flags = [*flags, f"-node={name}", f"-bind={ip}", f"-client={ip}", f"-data-dir={machine.folder / name}"]
    program = Program(machine, name, [os.environ["MUSTER_BINARY"], "agent", *flags])
    eventually(f"{name} has a leader", lambda: call(f"{ip}:8500", "GET", "/v1/status/leader"))
    return program


def instance(number: int) -> tuple[str, str]:
    """Returns the service and the address. Every other instance belongs to a service that lasts."""
    return f"s{number // 50 * (number % 2)}", f"127.1.{number >> 8 & 255}.{number & 255}"


def register(number: int) -> None:
    service, ip = instance(number)
    check = {"TTL": "10m", "Status": "passing"}
    call(CONSUL, "PUT", "/v1/agent/service/register", {"ID": f"c{number}", "Name": service, "Check": check})
    call(NACOS, "POST", f"/nacos/v1/ns/instance?serviceName={service}&ip={ip}&port=80")
    body = {"instanceId": f"e{number}", "app": service, "hostName": ip, "ipAddr": ip, "status": "UP"}
    call(EUREKA, "POST", f"/eureka/apps/{service}", {"instance": {**body, "dataCenterInfo": {"name": "MyOwn"}}}, JSON)


def remove(number: int) -> None:
    service, ip = instance(number)
    call(CONSUL, "PUT", f"/v1/agent/service/deregister/c{number}")
    call(NACOS, "DELETE", f"/nacos/v1/ns/instance?serviceName={service}&ip={ip}&port=80")
    request(EUREKA, "DELETE", f"/eureka/apps/{service}/e{number}")


def read(number: int) -> None:
    service, _ = instance(number)
    call(CONSUL, "GET", f"/v1/health/service/{service}?cached")
    call(NACOS, "GET", f"/nacos/v1/ns/instance/list?serviceName={service}")
    request(EUREKA, "GET", f"/eureka/apps/{service}", None, JSON)
    name = bytes([len(service)]) + service.encode() + b"\x07service\x06consul\0"
    with socket.socket(type=socket.SOCK_DGRAM) as client:
        client.settimeout(30)
        client.sendto(b"\0\1\1\0\0\1" + bytes(6) + name + b"\0\1\0\1", (CLIENT, 8600))
        client.recv(4096)


def mebibytes(program: Program) -> float:
    return int(Path(f"/proc/{program.process.pid}/status").read_text().split("RssAnon:")[1].split()[0]) / 1024


def measure(programs: dict[str, Program], minutes: int) -> dict[str, list[float]]:
    """Returns the memory of each program after each minute."""
    sizes: dict[str, list[float]] = {name: [] for name in programs}
    numbers, start_time = itertools.count(), time.monotonic()
    for minute in range(1, minutes + 1):
        for number in itertools.islice(numbers, 60 * ROUNDS_PER_SECOND):
            register(number)
            if number >= LIVE_ROUNDS:
                remove(number - LIVE_ROUNDS)
            if number % ROUNDS_PER_SECOND == 0:
                read(number)
            time.sleep(max(0, start_time + number / ROUNDS_PER_SECOND - time.monotonic()))
        for name, program in programs.items():
            sizes[name].append(mebibytes(program))
        print(f"minute {minute}:", *(f"{name} {values[-1]:.1f} MiB" for name, values in sizes.items()), flush=True)
    return sizes


def main(minutes: int = 90) -> int:
    with tempfile.TemporaryDirectory() as folder, Machine(Path(folder) / "agents") as machine:
        server = start(machine, "server", f"{NETWORK}.1", SERVER)
        ports = ["-nacos-port=8848", "-eureka-port=8761"]
        client = start(machine, "client", CLIENT, [f"-retry-join={NETWORK}.1", *ports, *CACHES])
        sizes = measure({"server": server, "client": client}, minutes)
    last = max(2, minutes // 4)
    growth = {name: statistics.linear_regression(range(last), values[-last:]).slope for name, values in sizes.items()}
    for name, slope in growth.items():
        print(f"{name}: {slope:+.3f} MiB per minute in the last {last} minutes")
    return int(max(growth.values()) > GROWTH_MAX)


if __name__ == "__main__":
    sys.exit(main(*map(int, sys.argv[1:])))

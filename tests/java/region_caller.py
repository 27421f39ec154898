"""Calls the service `stock` at a steady rate, however long calls take. No call is repeated.

Its arguments are the calls per second, a key of `KINDS`, and the arguments of that kind. For each call it prints
`call`, the time of its start, and the name of the instance or `failed` with a reason.
"""

import itertools
import random
import socket
import sys
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from functools import partial

import grpc
from support import ask_dns, call

# Seconds for which a caller waits for an instance, and for DNS. The latter is the default of glibc's resolver.
CALL_TIMEOUT, DNS_TIMEOUT = 3, 5

type Call = Callable[[], bytes]


def call_instance(ip: str, port: int | str) -> bytes:
    with socket.create_connection((ip, int(port)), CALL_TIMEOUT) as connection:
        connection.sendall(b"name\n")
        name = connection.recv(100)
    assert name, f"{ip} has closed the connection"
    return name


def over_dns(agent: str, port: str) -> Call:
    def once() -> bytes:
        status, records = ask_dns(agent, "stock.service.shop.ns.consul", 1, DNS_TIMEOUT)
        assert records, f"no address, and the status {status}"
        return call_instance(socket.inet_ntoa(records[0][1]), port)

    return once


def over_query(agent: str, token: str) -> Call:
    def once() -> bytes:
        found = call(f"{agent}:8500", "GET", "/v1/query/stock/execute?ns=shop", headers={"X-Consul-Token": token})
        service = random.choice(found["Nodes"])["Service"]
        return call_instance(service["Address"], service["Port"])

    return once


def over_nacos(jvm: str, client: str) -> Call:
    """Lets a NacosClient in an ObjectServer choose each instance."""
    return lambda: call_instance(*call(jvm, "POST", f"/?{client}&choose&stock").split(":"))


def over_xds() -> Call:
    return partial(grpc.insecure_channel("xds:///stock").unary_unary("/test.Backend/Name"), b"", timeout=CALL_TIMEOUT)


KINDS: dict[str, Callable[..., Call]] = {"dns": over_dns, "query": over_query, "nacos": over_nacos, "xds": over_xds}


def record(once: Call) -> None:
    start = time.monotonic()
    try:
        result = once().decode()
    except Exception as error:
        result = "failed " + " ".join(repr(error).split())
    sys.stdout.write(f"call {start} {result}\n")
    sys.stdout.flush()


def main(rate: str, kind: str, *arguments: str) -> None:
    once, pool = KINDS[kind](*arguments), ThreadPoolExecutor(100)
    for due in itertools.count(time.monotonic(), 1 / int(rate)):
        time.sleep(max(0, due - time.monotonic()))
        pool.submit(record, once)


if __name__ == "__main__":
    main(*sys.argv[1:])

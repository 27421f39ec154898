"""py-eureka-client registers, renews, follows deltas and leaves."""

import asyncio
import json
import logging
import time
import urllib.request

from py_eureka_client import eureka_basic
from py_eureka_client.eureka_client import EurekaClient

SERVER = "http://127.0.0.1:8761/eureka/"
errors = []
# The client logs each refused renewal with several stack traces.
logging.disable(logging.WARNING)


def consul(method, path, body=None):
    data = body and json.dumps(body).encode()
    request = urllib.request.Request(f"http://127.0.0.1:8500/v1/{path}", data, method=method)
    with urllib.request.urlopen(request) as response:
        return response.read()


def client(**options):
    return EurekaClient(eureka_server=SERVER, renewal_interval_in_secs=1,
                        on_error=lambda *error: errors.append(error), **options)


async def sees(watcher, app, wanted):
    end = time.monotonic() + 60
    while (found := [it.status for it in watcher.applications.get_application(app).instances]) != wanted:
        assert time.monotonic() < end, (app, found, wanted, errors)
        await asyncio.sleep(0.05)


async def main():
    orders = client(app_name="orders", instance_host="h1", instance_ip="10.0.0.1", instance_port=8080,
                    metadata={"a b": "<&>", "version": "1"})
    watcher = client(should_register=False)
    await orders.start()
    await watcher.start()
    [found] = watcher.applications.get_application("ORDERS").instances
    assert (found.hostName, found.port.port, found.metadata["a_b"]) == ("h1", 8080, "<&>"), vars(found)
    [entry] = json.loads(consul("GET", "health/service/orders?passing"))
    assert entry["Service"]["Meta"]["version"] == "1", entry
    assert len((await eureka_basic.get_vip(SERVER, "orders")).applications) == 1

    consul("PUT", "agent/service/register", {"Name": "web", "Address": "10.0.0.2", "Port": 80})
    await orders.status_update("OUT_OF_SERVICE")
    await sees(watcher, "ORDERS", ["OUT_OF_SERVICE"])
    await sees(watcher, "WEB", ["UP"])
    assert not errors, errors

    # The next renewal is refused, so the client registers again.
    await orders.delete_status_override()
    consul("PUT", "agent/service/deregister/web")
    await sees(watcher, "ORDERS", ["UP"])
    await sees(watcher, "WEB", [])

    leaving = EurekaClient(eureka_server=SERVER, app_name="batch", instance_host="h3", instance_ip="10.0.0.3")
    await leaving.start()
    assert len(leaving.applications.get_application("BATCH").instances) == 1
    await leaving.stop()
    assert json.loads(consul("GET", "catalog/service/batch")) == []


asyncio.run(main())

"""nacos-sdk-python 1.0, which uses version 1 of the HTTP API."""

import multiprocessing
import os
import queue
import time

import nacos

# The client starts a process for its watchers. By default, that process would run this script again.
multiprocessing.set_start_method("fork")


def eventually(look):
    end = time.monotonic() + 60
    while not look():
        assert time.monotonic() < end, "not in time"
        time.sleep(0.05)


def connect(**credentials):
    client = nacos.NacosClient("127.0.0.1:8848", namespace="python1", **credentials)
    client.set_options(no_snapshot=True, snapshot_base=os.environ["CLIENTS_WORK"])
    return client


def addresses(client):
    hosts = client.list_naming_instance("web", group_name="G")["hosts"]
    return [host["ip"] for host in hosts if host["healthy"]]


client, signing = connect(username="ann", password="correct horse"), connect(ak="shop", sk=os.environ["SECRET_KEY"])

assert client.get_config("app.yml", "shop") is None
assert client.publish_config("app.yml", "shop", "größe: 1 + 1", config_type="yaml")
assert signing.get_config("app.yml", "shop") == "größe: 1 + 1"
assert [item["dataId"] for item in client.get_configs()["pageItems"]] == ["app.yml"]
changes = queue.Queue()
client.add_config_watcher("app.yml", "shop", lambda change: changes.put(change["content"]))
assert signing.publish_config("app.yml", "shop", "second")
assert changes.get(timeout=60) == "second"
assert client.remove_config("app.yml", "shop")
assert changes.get(timeout=60) is None

assert signing.add_naming_instance("web", "192.0.2.1", 80, group_name="G", metadata={"a": 1})
assert addresses(client) == ["192.0.2.1"]
assert client.send_heartbeat("web", "192.0.2.1", 80, group_name="G")["code"] == 10200
assert client.modify_naming_instance("web", "192.0.2.1", 80, enable=False, group_name="G")
eventually(lambda: addresses(signing) == [])
assert client.remove_naming_instance("web", "192.0.2.1", 80, group_name="G")
# This client relies on its heartbeats to register again.
client.send_heartbeat("web", "192.0.2.2", 80, group_name="G")
eventually(lambda: addresses(client) == ["192.0.2.2"])
try:
    connect().get_config("app.yml", "shop")
    raise AssertionError("a client without credentials has read a file")
except nacos.NacosException as error:
    assert "privilege" in str(error), error
client.process_mgr.shutdown()
print("nacos-sdk-python 1.0: passed", flush=True)
# The client cannot stop its threads.
os._exit(0)

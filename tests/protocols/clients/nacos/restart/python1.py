"""An application with nacos-sdk-python 1.0."""

import multiprocessing
import os
import sys
import time

sys.path.insert(0, f"{os.environ['CLIENTS_HOME']}/python1")
import nacos

# The client starts a process for its watchers. By default, that process would run this script again.
multiprocessing.set_start_method("fork")


def show(subject, number):
    # One write for each line, because several threads print.
    sys.stdout.write(f"{subject} {number}\n")


def on_file(content):
    show("file", content.removeprefix("round="))


client = nacos.NacosClient(f"{os.environ['AGENT']}:8848", username="any", password=os.environ["TOKEN"])
client.set_options(no_snapshot=True, default_timeout=30)
client.add_naming_instance(os.environ["NAME"], "192.0.2.1", 80, heartbeat_interval=2)
content = client.get_config("application.properties", "shop")
client.add_config_watcher("application.properties", "shop", lambda change: on_file(change["content"]), content)
on_file(content)
# The client's `subscribe` is the same loop, but ends for ever at the first refused connection.
while True:
    try:
        for host in client.list_naming_instance("backend")["hosts"]:
            show("service", host["port"])
    # The client passes on the reset of a request that was open when the agent was killed.
    except (nacos.exception.NacosRequestException, ConnectionError) as error:
        show("error", error)
    time.sleep(1)

"""The clients for Python read a namespace and learn of a release."""

import os
import time
import urllib.request

import apollo.apollo_client
import apollo_python
import apollocfg

SERVER, SECRET, ADDRESS = "http://127.0.0.1:8080", os.environ["ACCESS_KEY"], "10.0.0.5"


def publish(value):
    request = urllib.request.Request(
        "http://127.0.0.1:8500/v1/appconfig/file/shop/application.properties", f"greeting={value}".encode(),
        {"X-Consul-Token": os.environ["CONSUL_HTTP_TOKEN"]}, method="PUT")
    urllib.request.urlopen(request).close()


publish("grüß")
# This client has no setting for its address, and would open a socket to a public one to find it.
apollo.apollo_client.init_ip = lambda: ADDRESS
clients = {
    "apollo-client-python": apollo.apollo_client.ApolloClient(
        config_url=SERVER, app_id="shop", secret=SECRET, enable_scheduled_updates=False,
        enable_long_pool_updates=True, auto_update_enabled=True, enable_dotenv=False),
    "apollo-python": apollo_python.ApolloClient(
        app_id="shop", config_url=SERVER, secret=SECRET, client_ip=ADDRESS, log_level="ERROR"),
    "apollocfg": apollocfg.ApolloClient(
        app_id="shop", meta_server=SERVER, access_key_secret=SECRET, client_ip=ADDRESS),
}
clients["apollocfg"].start()
for name, client in clients.items():
    assert client.get_value("greeting") == "grüß", name

publish("hello")
end = time.monotonic() + 50
for name, client in clients.items():
    while client.get_value("greeting") != "hello":
        assert time.monotonic() < end, name
        time.sleep(0.05)
# The threads of the clients wait in their polls.
os._exit(0)

"""The packages config-client and configserver-py."""

import os
from pathlib import Path

from config.spring import ConfigClient
from lib import ConfigLoader

auth = ("any", os.environ["CONSUL_HTTP_TOKEN"])

client = ConfigClient(address="http://127.0.0.1:8888", app_name="shop", profile="dev,eu", fail_fast=False)
client.get_config(auth=auth)
assert client.get("db") == {"pool": "20", "hosts": ["a", "b"], "password": "s3cret"}, client.config
assert [client.get(key) for key in ("region", "shared", "name")] == ["eu", True, "größe"], client.config
assert client.get_file("nginx.conf", auth=auth) == "workers 20;"
assert client.decrypt(client.encrypt("a=b+c=", auth=auth), auth=auth) == "a=b+c="
try:
    client.get_config()
    raise AssertionError("a request without credentials has succeeded")
except ConnectionError:
    pass

# This client sends no credentials, so it uses the listener that has a token.
work = Path(os.environ["CLIENTS_WORK"])
(work / "py-dev.yaml").write_text("application: {name: shop}\nconfig_server_url: http://127.0.0.1:8889\n")
os.environ["CONFIG_PROFILE"] = "dev"
loader = ConfigLoader(base_path=str(work))
loader.load_local_config()
remote = loader.fetch_remote_config()
assert (remote["db.password"], remote["db.hosts[1]"]) == ("s3cret", "b"), remote

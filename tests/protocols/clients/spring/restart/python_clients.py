"""An application with one of the clients for Python. The protocol has no subscription, so it reads again and again."""

import os
import time
from pathlib import Path

SERVER = f"http://{os.environ['AGENT']}:8888"

if os.environ["NAME"] == "config-client":
    from config.spring import ConfigClient

    client = ConfigClient(address=SERVER, app_name="shop", fail_fast=False)

    def read():
        client.get_config()
        return client.get("round")
else:
    from lib import ConfigLoader

    Path("py-dev.yaml").write_text(f"application: {{name: shop}}\nconfig_server_url: {SERVER}\n")
    os.environ["CONFIG_PROFILE"] = "dev"
    loader = ConfigLoader(base_path=os.getcwd())
    loader.load_local_config()

    def read():
        return loader.fetch_remote_config()["round"]

while True:
    try:
        print("file", read())
    except OSError as error:
        print(repr(error))
    time.sleep(0.5)

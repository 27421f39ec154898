"""An application with kazoo. It never creates its znode again, so its session must last."""

import os
import threading

from kazoo.client import KazooClient

client = KazooClient(os.environ["AGENT"], timeout=30)
client.start(60)
client.create(f"/applications/{os.environ['NAME']}", ephemeral=True, makepath=True)
client.ChildrenWatch("/rounds", lambda children: print(f"znode {max(children)}\n", end=""))
threading.Event().wait()

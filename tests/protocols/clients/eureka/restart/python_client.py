"""An application with py-eureka-client, which follows deltas."""

import asyncio
import logging
import os

from py_eureka_client.eureka_client import EurekaClient

# The client logs each failed request with several stack traces.
logging.disable(logging.ERROR)


async def main():
    client = EurekaClient(
        eureka_server=f"http://{os.environ['AGENT']}:8761/eureka/", app_name=os.environ["NAME"], instance_host="h1",
        instance_ip="192.0.2.1", renewal_interval_in_secs=3, duration_in_secs=10)
    await client.start()
    while True:
        for instance in client.applications.get_application("BACKEND").instances:
            print("service", instance.port.port)
        await asyncio.sleep(0.5)


asyncio.run(main())

"""An application with nacos-sdk-python 3.2."""

import asyncio
import os
import sys
from unittest.mock import Mock

# The client imports these libraries, but needs them only for the key service of Alibaba's cloud.
for library in ["alibabacloud_kms20160120", "alibabacloud_kms20160120.client", "alibabacloud_tea_openapi"]:
    sys.modules[library] = Mock()

from v2.nacos import (
    ClientConfigBuilder,
    ConfigParam,
    NacosConfigService,
    NacosNamingService,
    RegisterInstanceParam,
    SubscribeServiceParam,
)


async def on_instances(instances):
    for instance in instances:
        print("service", instance.port)


async def on_file(_tenant, _group, _data_id, content):
    print("file", content.removeprefix("round="))


async def main():
    builder = ClientConfigBuilder().server_address(f"{os.environ['AGENT']}:8848")
    settings = builder.username("any").password(os.environ["TOKEN"]).build()
    settings.grpc_config.grpc_timeout = 30_000
    naming = await NacosNamingService.create_naming_service(settings)
    await naming.register_instance(RegisterInstanceParam(service_name=os.environ["NAME"], ip="192.0.2.1", port=80))
    await naming.subscribe(SubscribeServiceParam(service_name="backend", subscribe_callback=on_instances))
    files = await NacosConfigService.create_config_service(settings)
    await on_file("", "", "", await files.get_config(ConfigParam(data_id="application.properties", group="shop")))
    await files.add_listener("application.properties", "shop", on_file)
    await asyncio.Event().wait()


asyncio.run(main())

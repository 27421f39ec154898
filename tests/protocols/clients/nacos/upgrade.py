"""A provider and subscriber with nacos-sdk-python 3.2, for `scripts/test upgrade`.

The arguments are the addresses of its agents, the service and its own address. It prints the healthy addresses of each push.
"""

import asyncio
import json
import sys
from unittest.mock import Mock

# The client imports these libraries, but needs them only for the key service of Alibaba's cloud.
for library in ["alibabacloud_kms20160120", "alibabacloud_kms20160120.client", "alibabacloud_tea_openapi"]:
    sys.modules[library] = Mock()

from v2.nacos import ClientConfigBuilder, NacosNamingService, RegisterInstanceParam, SubscribeServiceParam


async def on_instances(instances):
    print(json.dumps([instance.ip for instance in instances if instance.healthy]), flush=True)


async def main(agents, service, ip):
    settings = ClientConfigBuilder().server_address(agents).build()
    settings.update_cache_when_empty = True
    settings.grpc_config.grpc_timeout = 5_000
    naming = await NacosNamingService.create_naming_service(settings)
    await naming.subscribe(SubscribeServiceParam(service_name=service, subscribe_callback=on_instances))
    await naming.register_instance(RegisterInstanceParam(service_name=service, ip=ip, port=80))
    await asyncio.Event().wait()


asyncio.run(main(*sys.argv[1:]))

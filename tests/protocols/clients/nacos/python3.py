"""nacos-sdk-python 3.2, which uses gRPC."""

import asyncio
import hashlib
import os
import sys
from unittest.mock import Mock

# The client imports these libraries, but needs them only for the key service of Alibaba's cloud.
for library in ["alibabacloud_kms20160120", "alibabacloud_kms20160120.client", "alibabacloud_tea_openapi"]:
    sys.modules[library] = Mock()

from v2.nacos import (
    BatchRegisterInstanceParam,
    ClientConfigBuilder,
    ConfigParam,
    DeregisterInstanceParam,
    ListServiceParam,
    NacosConfigService,
    NacosException,
    NacosNamingService,
    RegisterInstanceParam,
    SubscribeServiceParam,
)


def settings(signs):
    builder = ClientConfigBuilder().server_address("127.0.0.1:8848").namespace_id("python3")
    if signs:
        config = builder.access_key("shop").secret_key(os.environ["SECRET_KEY"]).build()
    else:
        config = builder.username("ann").password("correct horse").build()
    config.update_cache_when_empty = True
    config.grpc_config.grpc_timeout = 30_000
    return config


async def wait_for(events, wanted):
    while await asyncio.wait_for(events.get(), 60) != wanted:
        pass


async def naming():
    provider = await NacosNamingService.create_naming_service(settings(signs=True))
    consumer = await NacosNamingService.create_naming_service(settings(signs=False))
    lists = asyncio.Queue()

    async def on_change(instances):
        lists.put_nowait(sorted(instance.port for instance in instances))

    def instance(port, **more):
        return RegisterInstanceParam(service_name="web", ip="127.0.0.1", port=port, **more)

    await consumer.subscribe(SubscribeServiceParam(service_name="web", subscribe_callback=on_change))
    assert await provider.register_instance(instance(1, metadata={"a.b": "c"}, weight=0.5))
    await wait_for(lists, [1])
    # This list is long enough to be compressed.
    batch = BatchRegisterInstanceParam(service_name="web", instances=[instance(port) for port in range(2, 20)])
    assert await provider.batch_register_instances(batch)
    await wait_for(lists, list(range(2, 20)))
    batch = BatchRegisterInstanceParam(service_name="web", instances=[instance(2), instance(3)])
    assert await provider.batch_register_instances(batch)
    await wait_for(lists, [2, 3])
    # A persistent instance is checked, so it gets the port of the agent.
    assert await provider.register_instance(instance(8848, ephemeral=False))
    await wait_for(lists, [2, 3, 8848])
    assert (await consumer.list_services(ListServiceParam(namespace_id="python3"))).services == ["web"]
    await provider.shutdown()
    await wait_for(lists, [8848])
    gone = DeregisterInstanceParam(service_name="web", ip="127.0.0.1", port=8848, ephemeral=False)
    assert await consumer.deregister_instance(gone)
    await wait_for(lists, [])
    await consumer.shutdown()


async def configuration():
    publisher = await NacosConfigService.create_config_service(settings(signs=False))
    reader = await NacosConfigService.create_config_service(settings(signs=True))
    contents = asyncio.Queue()

    async def on_change(_tenant, _group, _data_id, content):
        contents.put_nowait(content)

    def file(**more):
        return ConfigParam(data_id="app.yml", group="shop", **more)

    assert await reader.get_config(file()) == ""
    await reader.add_listener("app.yml", "shop", on_change)
    assert await publisher.publish_config(file(content="größe: 1", type="yaml"))
    await wait_for(contents, "größe: 1")
    try:
        await publisher.publish_config(file(content="lost", cas_md5="0" * 32))
        raise AssertionError("a wrong sum was accepted")
    except NacosException as error:
        assert "Cas publish fail" in str(error), error
    assert await publisher.publish_config(file(content="b", cas_md5=hashlib.md5("größe: 1".encode()).hexdigest()))
    await wait_for(contents, "b")
    assert await publisher.publish_config(file(content="beta", beta_ips="192.0.2.1"))
    await wait_for(contents, "beta")
    assert await publisher.remove_config(file())
    await wait_for(contents, "")
    await asyncio.gather(publisher.shutdown(), reader.shutdown())


async def main():
    await asyncio.gather(naming(), configuration())
    print("nacos-sdk-python 3.2: passed")


asyncio.run(main())

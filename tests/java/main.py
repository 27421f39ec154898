"""Runs the scenarios with Java applications. `scripts/test java` starts this with the names of groups."""

import sys

from apollo import ApolloScenarios
from connect import ConnectScenarios
from dubbo import DubboScenarios
from example import ExampleScenarios
from jetcd import JetcdScenarios
from jvm import TARGET
from kafka import KafkaScenarios
from nacos import NacosScenarios
from nacos_locks import NacosLockScenarios
from polaris import PolarisScenarios, TencentScenarios
from production import ProductionBehindBalancerScenarios, ProductionScenarios
from region_bytes import RegionByteScenarios
from regions import RegionScenarios
from rollouts import RolloutScenarios
from runner import run
from shop import ShopOnServersScenarios, ShopScenarios
from shop_balancer import ShopBehindBalancerScenarios
from shop_rollout import ShopRolloutScenarios
from sync import EurekaSyncScenarios, NacosSyncScenarios
from teams import TeamScenarios

GROUPS = {
    "example": ExampleScenarios,
    "connect": ConnectScenarios,
    "teams": TeamScenarios,
    "production-servers": ProductionScenarios,
    "production-balancer": ProductionBehindBalancerScenarios,
    "rollouts": RolloutScenarios,
    "regions-calls": RegionScenarios,
    "regions-bytes": RegionByteScenarios,
    "shop-rollout": ShopRolloutScenarios,
    "shop-agents": ShopScenarios,
    "shop-servers": ShopOnServersScenarios,
    "shop-balancer": ShopBehindBalancerScenarios,
    "nacos": NacosScenarios,
    "nacos-locks": NacosLockScenarios,
    "dubbo": DubboScenarios,
    "apollo": ApolloScenarios,
    "kafka": KafkaScenarios,
    "jetcd": JetcdScenarios,
    "polaris": PolarisScenarios,
    "tencent": TencentScenarios,
    "eureka-sync": EurekaSyncScenarios,
    "nacos-sync": NacosSyncScenarios,
}

names = [part for name in sys.argv[1:] for part in GROUPS if part == name or (name not in GROUPS and part.startswith(f"{name}-"))]
run([GROUPS[name] for name in names], TARGET / "test-java/run")

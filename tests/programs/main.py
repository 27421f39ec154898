"""Runs the scenarios with real programs. `scripts/test programs` starts this with a folder for logs."""

import os
import sys
from pathlib import Path

from consul_proxy import ConsulProxyScenarios
from kube_apiserver import KubernetesScenarios
from kube_chart import ChartScenarios
from kube_sync import KubernetesSyncScenarios
from podman import PodmanScenarios
from postgres import PatroniOnEtcdScenarios, PatroniOnZooKeeperScenarios
from runner import run
from traefik import TraefikConnectScenarios, TraefikOnEtcdScenarios, TraefikOnZooKeeperScenarios, TraefikScenarios
from vault import VaultOnEtcdScenarios, VaultOnZooKeeperScenarios, VaultScenarios
from vault_templates import VaultTemplateScenarios
from zookeeper.comparison import ZooKeeperComparisonScenarios
from zookeeper.curator import CuratorOnZooKeeperScenarios
from zookeeper.migration import ZooKeeperMigrationScenarios
from zookeeper.shell import ZooKeeperShellScenarios

GROUPS = [VaultScenarios, TraefikScenarios, TraefikConnectScenarios, ConsulProxyScenarios]
GROUPS += [VaultTemplateScenarios, PodmanScenarios, KubernetesSyncScenarios, ChartScenarios]
GROUPS += [VaultOnEtcdScenarios, TraefikOnEtcdScenarios, PatroniOnEtcdScenarios, KubernetesScenarios]
GROUPS += [ZooKeeperComparisonScenarios, ZooKeeperShellScenarios, ZooKeeperMigrationScenarios]
GROUPS += [CuratorOnZooKeeperScenarios, VaultOnZooKeeperScenarios, TraefikOnZooKeeperScenarios, PatroniOnZooKeeperScenarios]

run([group for group in GROUPS if os.environ.get("MUSTER_PROGRAMS", "") in group.__name__], Path(sys.argv[1]))

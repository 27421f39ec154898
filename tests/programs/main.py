"""Runs the scenarios with real programs. `scripts/test-programs` starts this with a folder for logs."""

import os
import shutil
import signal
import sys
import traceback
from pathlib import Path

from consul_proxy import ConsulProxyScenarios
from kube_apiserver import KubernetesScenarios
from postgres import PatroniOnEtcdScenarios, PatroniOnZooKeeperScenarios
from support import Machine
from traefik import TraefikConnectScenarios, TraefikOnEtcdScenarios, TraefikOnZooKeeperScenarios, TraefikScenarios
from vault import VaultOnEtcdScenarios, VaultOnZooKeeperScenarios, VaultScenarios
from zookeeper.comparison import ZooKeeperComparisonScenarios
from zookeeper.curator import CuratorOnZooKeeperScenarios
from zookeeper.migration import ZooKeeperMigrationScenarios
from zookeeper.shell import ZooKeeperShellScenarios

GROUPS = [VaultScenarios, TraefikScenarios, TraefikConnectScenarios, ConsulProxyScenarios]
GROUPS += [VaultOnEtcdScenarios, TraefikOnEtcdScenarios, PatroniOnEtcdScenarios, KubernetesScenarios]
GROUPS += [ZooKeeperComparisonScenarios, ZooKeeperShellScenarios, ZooKeeperMigrationScenarios]
GROUPS += [CuratorOnZooKeeperScenarios, VaultOnZooKeeperScenarios, TraefikOnZooKeeperScenarios, PatroniOnZooKeeperScenarios]

folder = Path(sys.argv[1])
shutil.rmtree(folder, ignore_errors=True)
# Exit through the `with` below, which stops the programs.
signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
passed = failed = 0
for group in (group for group in GROUPS if os.environ.get("MUSTER_PROGRAMS", "") in group.__name__):
    with Machine(folder / group.__name__) as machine:
        scenarios = group(machine)
        # The scenarios of a group share its programs, and run in the order of their source.
        for name in (name for kind in group.__mro__ for name in vars(kind) if name.startswith("test_")):
            try:
                getattr(scenarios, name)()
                passed += 1
                print(f"ok      {name}", flush=True)
            except Exception:
                failed += 1
                print(f"FAILED  {name}\n{traceback.format_exc()}Logs: {machine.folder}", flush=True)
print(f"{passed} passed, {failed} failed")
sys.exit(failed > 0)

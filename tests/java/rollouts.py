"""Rollouts to the stock clients of Apollo and Nacos, which have the addresses of three servers that restart."""

import json
import re
import signal
import time

from init_cluster import MUSTER
from jvm import Jvm, wait_for_start
from production_cluster import ProductionCluster
from samples import APOLLO, SPRING_NACOS
from support import PATIENCE, Machine, Program, eventually

FILE = "orders/cart.yml"
ROLLOUTS = 10
# Maximum time for a rollout, in seconds.
ROLLOUT_PATIENCE = 300
# The client and the reported address of each program. Two of them cannot be told apart.
PROGRAMS = [("apollo", "192.0.2.21"), ("apollo", "192.0.2.21"), ("apollo", "192.0.2.22"), ("apollo", "192.0.2.23")]
PROGRAMS += [("nacos", "192.0.2.24"), ("nacos", "192.0.2.25")]
# After each poll without a change, Apollo's client may draw another server. This makes that 12 times as frequent.
SHORT_POLLS = 'apollo { poll_timeout = "5s" }'


class Follower(Jvm):
    """An instance of Follower.java."""

    def __init__(self, cluster: ProductionCluster, name: str, client: str, address: str) -> None:
        options = cluster.prepare(name, "orders", [APOLLO if client == "apollo" else SPRING_NACOS])
        options += [f"-Dhost.ip={address}", f"-Dcom.alibaba.nacos.client.local.ip={address}", "Follower", client]
        super().__init__(cluster.machine, name, "test-java/follower", options, MUSTER_TOKEN=cluster.token)

    def contents(self) -> list[str]:
        return re.findall("^content (.*)", self.log.read_text(), re.MULTILINE)


class RolloutScenarios:
    def __init__(self, machine: Machine) -> None:
        self.cluster = ProductionCluster(machine, SHORT_POLLS)
        self.cluster.environment["MUSTER_NAMESPACE"] = "shop"
        self.cluster.muster("appconfig", "publish", FILE, "pool: 0")

        self.followers = [Follower(self.cluster, f"follower-{at}", *one) for at, one in enumerate(PROGRAMS)]
        for follower in self.followers:
            wait_for_start(follower, follower.contents)
        eventually("each program is listed once", lambda: self.states() == ["current"] * len(PROGRAMS))

    def states(self) -> list[str]:
        return [one["State"] for one in json.loads(self.cluster.muster("appconfig", "subscribers", "-format=json", FILE))]

    def roll_out(self, name: str, content: str, hold: str, until: str) -> Program:
        """Starts a rollout, and waits until it has printed a text."""
        flags = ["-rollout=1,50%,100%", f"-hold={hold}", "-check=true"]
        command = [MUSTER, "appconfig", "publish", *flags, FILE, content]
        rollout = Program(self.cluster.machine, name, command, self.cluster.environment)
        eventually(until, lambda: rollout.process.poll() is not None or until in rollout.log.read_text(), ROLLOUT_PATIENCE)
        return rollout

    def expect(self, content: str) -> None:
        eventually(f"all have {content}", lambda: all(one.contents()[-1] == content for one in self.followers))

    def test_good_rollouts_succeed_while_servers_restart(self) -> None:
        for number in range(1, ROLLOUTS + 1):
            began = time.monotonic()
            rollout = self.roll_out(f"rollout-{number}", f"pool: {number}", "3s", f"Step {1 + number // 3 % 3}")
            server, stop = self.cluster.servers[number % 3], [signal.SIGTERM, signal.SIGKILL][number % 2]
            role = "leader" if server is self.cluster.leader() else "follower"
            server.process.send_signal(stop)
            server.process.wait(PATIENCE)
            self.cluster.start(server)

            assert rollout.process.wait(ROLLOUT_PATIENCE) == 0, rollout.log.read_text()
            self.expect(f"pool: {number}")
            print(f"        rollout {number}, with {stop.name} for a {role}: {time.monotonic() - began:.0f} s", flush=True)

    def test_the_wait_counts_each_program_once(self) -> None:
        said = self.cluster.muster("appconfig", "publish", "-wait", FILE, "pool: 20")
        assert f"{len(PROGRAMS)} clients have the release" in said, said

    def test_the_crash_of_one_of_two_programs_at_an_address_is_noticed(self) -> None:
        rollout = self.roll_out("crash", "pool: 30", "20s", "delivered")
        self.followers.pop(0).kill()

        code, said = rollout.process.wait(ROLLOUT_PATIENCE), rollout.log.read_text()
        assert code == 1 and "a client at 192.0.2.21 has vanished" in said and "Step 2" not in said, said
        self.expect("pool: 20")

"""Causes and repairs the faults that last."""

import shutil
import time
from collections.abc import Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager, suppress
from itertools import product

from support import eventually

from agents import DISK_RESERVE, Agent, Cluster
from network import AGENT_IPS, SERVER_PORT


def cause(cluster: Cluster, kind: str, repairs: ExitStack) -> None:
    """Causes a fault that lasts until `repairs` is closed. Without client agents, callers begin at the first server."""
    servers, (first, *others) = cluster.servers, cluster.servers

    def take_down(agents: list[Agent], how: str) -> None:
        for agent in agents:
            agent.take_down(how)
        repairs.callback(bring_back, agents)

    def lose(links: Iterable[tuple[Agent, Agent]]) -> None:
        """Drops the packets from the first agent of each pair to the second."""
        for sender, receiver in links:
            if sender is not receiver:
                repairs.enter_context(cluster.recorder.lasting("cut", sender.name, receiver.name))
                repairs.enter_context(receiver.host.dropping(f"ip saddr {sender.host.ip}"))

    def cut(some: list[Agent], rest: list[Agent]) -> None:
        lose(dict.fromkeys((*product(some, rest), *product(rest, some))))

    match kind:
        case "servers-killed" | "servers-frozen" | "servers-off":
            take_down(servers, kind.removeprefix("servers-"))
        case "two-killed" | "two-frozen" | "two-off":
            take_down(others, kind.removeprefix("two-"))
        case "one-restarted":
            take_down(servers, "killed")
            time.sleep(2)
            first.bring_back()
        case "caller-killed":
            take_down([cluster.caller], "killed")
        case "dc2-killed":
            take_down(cluster.remote, "killed")
        case "servers-emptied":
            repairs.enter_context(emptied(cluster))
        case "disks-low" | "disks-full":
            for server in servers:
                repairs.enter_context(cluster.recorder.lasting("disk-full", server.name))
                repairs.enter_context(server.host.disk_filled(DISK_RESERVE // 3 if kind == "disks-low" else 0))
            # The servers must enlarge their files, and get ENOSPC.
            with suppress(OSError):
                for _ in range(40 if kind == "disks-full" else 0):
                    cluster.client(first, "root", timeout=3).send("PUT", "/v1/kv/big", bytes(500_000))
        case "servers-cut":
            cut([agent for agent in cluster.local if agent not in servers] or servers, servers)
        case "provider-cut":
            cut([cluster.provider], servers)
        case "caller-cut":
            cut([cluster.caller], servers)
        case "leader-cut":
            cut([first], [eventually("a leader", cluster.leader)])
        case "server-deaf":
            lose(product(others, [first]))
        case "server-mute":
            lose(product([first], others))
        case "gossip-blocked":
            agent, source = cluster.provider, f"ip saddr {AGENT_IPS}"
            new_connection = f"tcp dport != {SERVER_PORT} tcp flags & (syn | ack) == syn"
            repairs.enter_context(cluster.recorder.lasting(kind, agent.name))
            repairs.enter_context(agent.host.dropping(f"{source} ip protocol udp", f"{source} {new_connection}"))
        case _:
            raise ValueError(f"unknown fault: {kind}")


def bring_back(agents: list[Agent]) -> None:
    with ThreadPoolExecutor() as pool:
        list(pool.map(Agent.bring_back, agents))


@contextmanager
def emptied(cluster: Cluster) -> Iterator[None]:
    snapshot = eventually("a snapshot", lambda: cluster.admin.send("GET", "/v1/snapshot").body)
    with ExitStack() as records:
        for server in cluster.servers:
            records.enter_context(cluster.recorder.lasting("emptied", server.name))
            server.take_down("killed")
            shutil.rmtree(server.data)
        bring_back(cluster.servers)
        yield
        eventually("the restore", lambda: cluster.admin.send("PUT", "/v1/snapshot", snapshot))

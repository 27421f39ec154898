"""Checks `muster doctor`: during a fault it names the node or the cause, and after the repair it is quiet."""

from collections.abc import Collection, Iterable
from concurrent.futures import ThreadPoolExecutor
from typing import Any

from support import eventually

from agents import Agent, Cluster

Finding = dict[str, Any]
# Seconds within which the doctor must notice a fault, and its repair.
NOTICE_TIME, QUIET_TIME = 45, 120
OUTAGE = ("no-servers", "no-leader")
# The findings that name the cause of a fault. For all others, a finding must name one of its nodes.
CAUSES = {
    **dict.fromkeys(("servers-killed", "servers-frozen", "servers-off"), OUTAGE),
    **dict.fromkeys(("two-killed", "two-frozen", "two-off", "one-restarted"), OUTAGE),
    **dict.fromkeys(("servers-cut", "provider-cut", "caller-cut", "leader-cut"), (*OUTAGE, "servers-blocked")),
    **dict.fromkeys(("server-deaf", "server-mute"), OUTAGE),
    **dict.fromkeys(("disks-low", "disks-full"), ("disk-full",)),
    "servers-emptied": ("servers-emptied",),
    "dc2-killed": ("datacenter-down",),
}
# Crashed programs stay unhealthy, whatever is repaired.
OF_PROGRAMS = ("services-down", "services-degraded")


class Doctor:
    """Asks all agents that run. It ignores findings about the settings of scenarios, such as missing backups."""

    def __init__(self, cluster: Cluster) -> None:
        self.cluster, self.first_provider = cluster, cluster.provider
        self.usual = {"acls-off", "tls-incomplete", "gossip-plain", "http-exposed", "audit-off", "backups-off"}
        self.usual |= {"disk-low", *OF_PROGRAMS}

    def ask(self, agent: Agent) -> list[Finding]:
        try:
            report = self.cluster.client(agent, "root").send("GET", "/v1/doctor/cluster").json()
        except OSError as error:
            return [{"Code": "unanswered", "Message": f"{error}", "Arguments": {}, "Agent": agent.name}]
        found = [it for it in report["Findings"] if it["Level"] != "ok" and it["Code"] not in self.usual]
        return [finding | {"Agent": agent.name} for finding in found]

    def findings(self) -> list[Finding]:
        with ThreadPoolExecutor() as pool:
            reports = pool.map(self.ask, [agent for agent in self.cluster.local if not agent.outage])
        return [finding for report in reports for finding in report]

    def expect(self, what: str, codes: Collection[str], nodes: Iterable[str] = ()) -> None:
        """Waits for a finding with one of these codes, or about one of these nodes."""

        def is_named() -> bool:
            found = self.findings()
            assert any(it["Code"] in codes or names(it) & set(nodes) for it in found), shown(found)
            return True

        eventually(f"the doctor names {what}", is_named, NOTICE_TIME)

    def expect_faults(self, kinds: Iterable[str]) -> None:
        cluster, first = self.cluster, self.cluster.servers[0]
        if all(agent.outage for agent in cluster.local):
            return
        # A spare agent replaces a provider that is lost.
        nodes = dict.fromkeys(("provider-cut", "gossip-blocked"), {self.first_provider.name, cluster.provider.name})
        nodes |= dict.fromkeys(("caller-cut", "caller-killed"), {cluster.caller.name})
        nodes |= dict.fromkeys(("leader-cut", "server-deaf", "server-mute"), {first.name})
        # The restart of the providers' server brings a majority back.
        if len(down := {server.name for server in cluster.servers if server.outage}) == 1:
            nodes |= dict.fromkeys(("two-killed", "two-frozen", "two-off", "one-restarted"), down)
        # Without client agents, no agent remembers that empty servers have had data.
        kinds = [kind for kind in kinds if kind != "servers-emptied" or cluster.scenario.has("clients")]
        # Without a leader, the outage is all that can be found.
        hiding = OUTAGE if len(kinds) > 1 else ()
        # The leader that was cut off may be the server that is lost.
        if any(server.is_lost for server in cluster.servers):
            kinds = [kind for kind in kinds if kind != "leader-cut"]
        for kind in kinds:
            self.expect(kind, (*CAUSES.get(kind, ()), *hiding), nodes.get(kind, ()))

    def expect_quiet(self) -> None:
        """Waits until no agent has a finding, except about machines that are lost for good."""
        lost = {agent.name for agent in self.cluster.agents if agent.is_lost}
        expected = {"quorum-at-risk"} if any(server.is_lost for server in self.cluster.servers) else set()

        def is_quiet() -> bool:
            found = [it for it in self.findings() if not names(it) & lost and it["Code"] not in expected]
            assert not found, shown(found)
            return True

        eventually("the doctor is quiet", is_quiet, QUIET_TIME)


def names(finding: Finding) -> set[str]:
    """Returns the nodes that a finding is about."""
    arguments = finding["Arguments"]
    return {name for key in ("node", "nodes", "server", "servers") for name in arguments.get(key, "").split(", ")} - {""}


def shown(findings: list[Finding]) -> str:
    return "; ".join(f"{it['Agent']}: {it['Code']}: {it['Message']}" for it in findings) or "no finding"

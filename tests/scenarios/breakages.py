"""Mistakes of operators, which `muster doctor` must name. Each is made and repaired in a cluster of its own."""

import json
import os
import shutil
import subprocess
from base64 import b64encode
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from glob import glob
from typing import Any

from support import eventually

from agents import Agent, Cluster
from diagnosis import NOTICE_TIME, Doctor, names
from drawing import Scenario
from network import SERVER_PORT

SETTINGS = Scenario(0, ("acl", "tls", "clients"), (), (), (), ())


def shifted_clock(offset: str) -> dict[str, str]:
    """Returns the variables that change the time of day for a program, such as by `+10m`."""
    (library,) = glob("/usr/lib/*/faketime/libfaketimeMT.so.1")
    return {"LD_PRELOAD": library, "FAKETIME": offset, "FAKETIME_DONT_FAKE_MONOTONIC": "1"}


@contextmanager
def restarted_with(agent: Agent, settings: dict[str, Any], variables: dict[str, str] | None = None) -> Iterator[None]:
    """Runs an agent with other settings or variables, and with the gossip key in them."""
    file = agent.log.with_suffix(".json")
    text, environment = file.read_text(), agent.environment

    def restart(text: str, environment: dict[str, str]) -> None:
        agent.take_down("killed")
        file.write_text(text)
        (agent.data / "serf/local.keyring").unlink()
        agent.environment = environment
        agent.bring_back()

    restart(json.dumps(json.loads(text) | settings), environment | (variables or {}))
    yield
    restart(text, environment)


def wrong_gossip_key(cluster: Cluster, doctor: Doctor) -> None:
    with restarted_with(cluster.caller, {"encrypt": b64encode(os.urandom(32)).decode()}):
        doctor.expect("the key at the servers", ["wrong-gossip-key"])
        doctor.expect("the key at the agent itself", ["join-failing"])


def blocked_port(cluster: Cluster, doctor: Doctor) -> None:
    follower = next(server for server in cluster.servers if server is not cluster.leader())
    with follower.host.dropping(f"tcp dport {SERVER_PORT}"):
        doctor.expect("the server", [], [follower.name])


def blocked_client(cluster: Cluster, doctor: Doctor) -> None:
    """The servers name a client agent that gets no datagrams of gossip, or cannot send any."""

    def is_named() -> bool:
        found = doctor.ask(cluster.servers[0])
        return any(it["Arguments"].get("task") == "gossip-udp" and names(it) == {cluster.caller.name} for it in found)

    with cluster.caller.host.dropping("udp dport 8301"):
        eventually("a server names the client agent", is_named, NOTICE_TIME)
    eventually("the finding ends", lambda: not is_named(), NOTICE_TIME)
    with cluster.caller.host.dropping(leaving="udp sport 8301"):
        eventually("a server names the client agent whose datagrams get lost", is_named, NOTICE_TIME)


def expired_certificate(cluster: Cluster, doctor: Doctor) -> None:
    folder = cluster.machine.folder
    command = [os.environ["MUSTER_BINARY"], "tls", "cert", "create", "-server", "-days=1"]
    subprocess.run(command, cwd=folder, env=shifted_clock("-3d"), check=True, capture_output=True)
    files = {"cert_file": f"{folder}/dc1-server-consul-1.pem", "key_file": f"{folder}/dc1-server-consul-1-key.pem"}
    with restarted_with(cluster.servers[2], files):
        doctor.expect("the certificate", ["certificate-invalid"])


def deleted_token(cluster: Cluster, doctor: Doctor) -> None:
    for role in ("dns", "agent"):
        cluster.admin.send("DELETE", f"/v1/acl/token/{cluster.accessors[role]}")
    cluster.caller.restart()
    for code in ("token-unknown", "dns-failing", "catalog-behind"):
        doctor.expect(code, [code])
    for role in ("dns", "agent"):
        cluster.create_token(role)


def wrong_clock(cluster: Cluster, doctor: Doctor) -> None:
    def expect_clock(node: str) -> None:
        nodes = lambda: [it["Arguments"]["node"] for it in doctor.findings() if it["Code"] == "clock-differs"]
        eventually(f"the doctor names the clock of {node}", lambda: set(nodes()) == {node})

    for agent in (cluster.servers[2], cluster.caller):
        with restarted_with(agent, {}, shifted_clock("+10m")):
            expect_clock(agent.name)


def second_cluster(cluster: Cluster, doctor: Doctor) -> None:
    """A server has founded a cluster with the same name, and then joins the gossip of the first."""
    stranger = cluster.start("stranger", "server", settings={"bootstrap_expect": 1, "retry_join": []})
    eventually("its cluster works", lambda: cluster.client(stranger, "root").send("PUT", "/v1/kv/own"))
    cluster.admin.send("PUT", f"/v1/agent/join/{stranger.host.ip}")
    doctor.expect("the other cluster", ["servers-outside"])
    stranger.take_down("killed")
    shutil.rmtree(stranger.data)
    file = stranger.log.with_suffix(".json")
    file.write_text(json.dumps(json.loads(file.read_text()) | {"bootstrap_expect": 0, "retry_join": [cluster.servers[0].host.ip]}))
    stranger.bring_back()


BREAKAGES: dict[str, Callable[[Cluster, Doctor], None]] = {
    play.__name__.replace("_", "-"): play
    for play in (wrong_gossip_key, blocked_port, blocked_client, expired_certificate, deleted_token, wrong_clock, second_cluster)
}


def play_breakage(name: str, cluster: Cluster) -> None:
    doctor = Doctor(cluster)
    doctor.expect_quiet()
    BREAKAGES[name](cluster, doctor)
    doctor.expect_quiet()

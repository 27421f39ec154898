"""Applications that register while their own pods, or those of Muster, are replaced."""

import json
import socket
import time
from contextlib import suppress

from cluster import APPLICATION_IMAGE, PATIENCE
from installing import follow_notes
from release import Release, wait
from support import call, eventually
from traffic import Repeated

# Serves HTTP, and registers as a client of Nacos 1 does. It never deregisters, as a program that is killed.
PROVIDER = """
instance="serviceName=orders&ip=$POD_IP&port=8080"
busybox httpd -p 8080 -h /tmp
until curl -fsS -m 5 -d "$instance" muster:8848/nacos/v1/ns/instance; do sleep 1; done
touch /tmp/ready
while sleep 5; do
    curl -sS -m 5 -X PUT "muster:8848/nacos/v1/ns/instance/beat?$instance" | grep 20404 &&
        curl -sS -m 5 -d "$instance" muster:8848/nacos/v1/ns/instance
done
"""
DEAD_INSTANCE_SECONDS_MAX = 60


def statuses(release: Release, address: str, *requests: str) -> list[str]:
    """Sends requests of the form `PATH [FLAGS]` from the application, each over a new connection."""
    lines = [f"curl -sS -o /dev/null -w '%{{http_code}} ' -X PUT {address}/v1/agent/{request}" for request in requests]
    return release.execute("application", "\n".join(lines)).split()


def registration(name: str) -> str:
    return f"service/register -d '{json.dumps({'ID': name, 'Name': 'web', 'Check': {'TTL': '10m'}})}'"


def test_heartbeats_and_deregistrations_reach_the_agent_of_the_registration(release: Release) -> None:
    release.install("client.enabled=true")
    release.start_application(nodeName="node1")
    servers, agent = follow_notes(release), "$CONSUL_HTTP_ADDR"

    for address in (servers, agent):
        requests = []
        for name in (f"w{number}" for number in range(9)):
            requests += [registration(name), *[f"check/pass/service:{name}"] * 6, f"service/deregister/{name}"]
        assert statuses(release, address, *requests) == ["200"] * len(requests)
    wait("no instance is left", lambda: release.call("GET", "/v1/health/service/web") == [])

    # The new pod of a client agent has the registration.
    assert statuses(release, agent, registration("local")) == ["200"]
    release.kubectl("delete pods --selector=app.kubernetes.io/component=client --field-selector=spec.nodeName=node1")
    wait("the new agent takes the heartbeat", lambda: statuses(release, agent, "check/pass/service:local") == ["200"])

    # Another server lacks it, so the application registers again.
    assert statuses(release, servers, registration("remote")) == ["200"]
    server = json.loads(release.execute("application", f"curl -fsS {servers}/v1/agent/self"))["Config"]["NodeName"]
    release.kubectl(f"delete pod {server}")
    heartbeat = "check/pass/service:remote"
    assert statuses(release, servers, heartbeat, registration("remote"), heartbeat) == ["404", "200", "200"]


def deployment(replicas: int) -> dict:
    container = {
        "name": "orders",
        "image": APPLICATION_IMAGE,
        "args": ["bash", "-c", PROVIDER],
        "env": [{"name": "POD_IP", "valueFrom": {"fieldRef": {"fieldPath": "status.podIP"}}}],
        "readinessProbe": {"httpGet": {"path": "/ready", "port": 8080}, "periodSeconds": 2},
    }
    labels = {"app.kubernetes.io/component": "orders"}
    template = {"metadata": {"labels": labels}, "spec": {"containers": [container]}}
    spec = {"replicas": replicas, "selector": {"matchLabels": labels}, "template": template}
    return {"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "orders"}, "spec": spec}


def test_nacos_deployment_rolls_and_shrinks_without_dead_instances(release: Release) -> None:
    release.install("adapters.nacos=8848")
    nacos = f"{release.service_ip()}:8848"

    def listed() -> set[str]:
        answer = call(nacos, "GET", "/nacos/v1/ns/instance/list?serviceName=orders&healthyOnly=true")
        return {host["ip"] for host in answer["hosts"]}

    def call_an_instance() -> None:
        addresses = listed()
        for ip in addresses:
            with suppress(OSError), socket.create_connection((ip, 8080), timeout=1):
                return
        raise AssertionError(f"none of {addresses} runs")

    def expect_only_running_pods(count: int) -> None:
        release.kubectl(f"rollout status deployment/orders --timeout={PATIENCE}s")
        wait("the other pods have ended", lambda: len(release.pods("orders")) == count)
        running = {pod["status"]["podIP"] for pod in release.pods("orders").values()}
        started = time.monotonic()
        eventually(f"only {running} are listed", lambda: listed() == running, DEAD_INSTANCE_SECONDS_MAX, pause=1)
        print(f"        {count} instances are listed after {time.monotonic() - started:.0f} s")

    release.create(deployment(8))
    expect_only_running_pods(8)
    with Repeated(call_an_instance) as calls:
        release.kubectl("rollout restart deployment/orders")
        expect_only_running_pods(8)
        release.kubectl("scale deployment/orders --replicas=2")
        expect_only_running_pods(2)
    calls.expect_no_failure()

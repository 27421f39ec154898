"""Two releases in one Kubernetes, of which the second gets an address of the first."""

import time

from cluster import NODES
from release import Release, wait
from support import call
from traffic import Repeated

# Agents try a missing member and `retry_join` several times within this many seconds.
WATCH_SECONDS = 45


def test_reused_address_does_not_merge_releases(release: Release) -> None:
    with Release(release.cluster, f"{release.namespace}-other") as other:
        install_both(release, other, has_labels=False)
        pass_address_on(release, other)
        expect_apart(release, other)


def test_outdated_dns_answer_does_not_merge_releases_with_labels(release: Release) -> None:
    with Release(release.cluster, f"{release.namespace}-other") as other:
        install_both(release, other, has_labels=True)
        addresses = [pod["status"]["podIP"] for pod in release.pods("server").values()]
        name = f"muster-servers.{release.namespace}.svc.cluster.local"
        release.cluster.configure_dns(hosts="\n".join(f"{ip} {name}" for ip in addresses))
        try:
            pass_address_on(release, other)
            expect_apart(release, other)
        finally:
            release.cluster.configure_dns()


def install_both(release: Release, other: Release, has_labels: bool) -> None:
    for one, values in ((release, "client.enabled=true"), (other, "server.tolerations[0].operator=Exists")):
        one.install(f"{values},clusterLabel={one.namespace if has_labels else ''}")
        one.call("PUT", "/v1/kv/owner", one.namespace)


def pass_address_on(release: Release, other: Release) -> None:
    """Keeps a server of `release` away, and gives its address to a server of `other`, which ignores cordons."""
    pod = release.get("pod muster-2")
    node, ip = pod["spec"]["nodeName"], pod["status"]["podIP"]
    (successor,) = [name for name, one in other.pods("server").items() if one["spec"]["nodeName"] == node]

    release.kubectl(f"cordon {node}")
    release.kubectl("delete pod muster-2")
    release.cluster.give_next_pod(node, ip)
    other.kubectl(f"delete pod {successor}")
    other.expect_voters(3)
    assert other.pod_ip(successor) == ip


def expect_apart(release: Release, other: Release) -> None:
    """Watches both while the server is away, while the agents of `release` restart, and after it has returned."""
    theirs = {pod["status"]["podIP"] for pod in other.pods("server").values()}

    def check_other() -> None:
        for ip in theirs:
            assert {member["Addr"] for member in call(f"{ip}:8500", "GET", "/v1/agent/members")} == theirs

    def check_clients() -> bool:
        owners = {call(f"{ip}:8500", "GET", "/v1/kv/owner?raw") for ip in NODES.values()}
        if owners != {f'"{release.namespace}"'}:
            raise RuntimeError(f"client agents have read {owners}")
        return True

    with Repeated(check_other) as members:
        with Repeated(check_clients) as reads:
            time.sleep(WATCH_SECONDS)
        reads.expect_no_failure()

        release.kubectl("delete pods --selector=app.kubernetes.io/component=client")
        wait("the new client agents answer", check_clients)
        release.kubectl(f"uncordon {' '.join(NODES)}")
        release.expect_voters(3)
        release.kubectl("delete pod muster-0")
        release.expect_voters(3)
        wait("the client agents answer", check_clients)
    members.expect_no_failure()
    assert {node["Address"] for node in other.call("GET", "/v1/catalog/nodes")} == theirs

"""Changes the values, the number of servers and the version of a release that is in use."""

import json
import time

from cluster import PREVIOUS_TAG, REPOSITORY, VERSION
from release import Release, manual, wait
from traffic import discovery_without_gap, register_instance, writes

# The longest time that an election may take on a busy machine, in seconds.
ELECTION_SECONDS_MAX = 5
# An update that does not stop would replace its second pod within this many seconds.
NEXT_POD_SECONDS = 45


def test_mistyped_setting_stops_at_most_one_pod_of_each_kind(release: Release) -> None:
    release.install("client.enabled=true")
    mistake = "extraConfig.log_levle=debug"

    def ready() -> list[int]:
        return [len(release.containers(kind)) for kind in ("server", "client")]

    # The check before the upgrade finds it, so even a new pod starts.
    before = release.containers("server") | release.containers("client")
    assert "muster-validate" in release.refusal(mistake)
    assert "log_levle" in release.kubectl("logs job/muster-validate")
    assert release.containers("server") | release.containers("client") == before
    release.kubectl("delete pod muster-0")
    release.expect_voters(3)

    # Without that check, the update stops at the first pods. The other servers keep their settings when they restart.
    release.upgrade(mistake, "--no-hooks")
    wait("the update has begun", lambda: ready() == [2, 2])
    time.sleep(NEXT_POD_SECONDS)
    assert ready() == [2, 2]
    container = release.containers("server")["muster-0"]
    release.shell("kubectl exec muster-0 -- sh -c 'kill 1' || true")
    wait("muster-0 runs again", lambda: release.containers("server").get("muster-0", container) != container)
    wait("a write", lambda: release.call("PUT", "/v1/kv/a"))

    release.shell(manual("Upgrade")[1], REVISION=1)
    release.expect_voters(3)
    wait("all pods are ready", lambda: ready() == [3, 3])


def test_number_of_servers_changes_while_writes_go_on(release: Release) -> None:
    release.install("server.replicas=5,server.antiAffinity=preferred")
    first = release.containers("server")["muster-0"]

    with writes(release) as written:
        for count in (3, 1, 3):
            release.follow("Change the number of servers", SERVERS=count)
            release.expect_voters(count)
    print(f"        {written.successes} writes, {len(written.failures)} failed, gaps up to {written.longest_gap:.1f} s")
    assert written.longest_gap < ELECTION_SECONDS_MAX, written.failures
    assert release.containers("server")["muster-0"] == first

    release.call("PUT", "/v1/kv/kept", "yes")
    release.upgrade("server.replicas=0")
    wait("no server runs", lambda: not release.pods("server"))
    release.upgrade("server.replicas=3")
    release.expect_voters(3)
    assert release.call("GET", "/v1/kv/kept?raw") == '"yes"'


def test_rendered_manifests_remove_servers_during_an_update(release: Release) -> None:
    """As with Argo CD, the chart cannot look into the cluster."""
    apply = f"helm template muster packaging/helm/muster --no-hooks --set image.repository={REPOSITORY}"
    release.shell(f"{apply} | kubectl apply --filename=-")
    release.expect_voters(3)
    release.call("PUT", "/v1/kv/kept", "yes")
    first = release.containers("server")["muster-0"]

    release.shell(f"{apply},server.replicas=1,extraConfig.log_level=debug | kubectl apply --filename=-")
    wait("the first server is replaced", lambda: release.containers("server").get("muster-0", first) != first)
    release.expect_voters(1)
    assert release.call("GET", "/v1/kv/kept?raw") == '"yes"'


def test_previous_release_is_upgraded_without_a_failed_write_or_a_gap(release: Release) -> None:
    # Without tokens, the clients of this scenario need the policy `allow`.
    values = f"image.tag={PREVIOUS_TAG},client.enabled=true,acl.enabled=true,acl.defaultPolicy=allow"
    release.install(values, chart=release.cluster.data / "previous")
    register_instance(release)
    refusal = release.refusal("server.replicas=1,server.leaveWhenRemoved=false")
    assert "First upgrade with --set server.replicas=3" in refusal

    with writes(release) as written, discovery_without_gap(release):
        release.shell(manual("Upgrade")[0], VERSION=VERSION)
        release.expect_voters(3)
    written.expect_no_failure()
    print(f"        {written.successes} writes, gaps up to {written.longest_gap:.1f} s")

    with writes(release) as written, discovery_without_gap(release):
        upgrade = manual("Upgrade")[0].strip()
        release.shell(f"{upgrade},extraConfig.log_level=debug", VERSION=VERSION)
        release.expect_voters(3)
    written.expect_no_failure()
    for pod in release.pods("server") | release.pods("client"):
        settings = json.loads(release.execute(pod, "cat /etc/muster.d/agent.json"))
        assert settings["log_level"] == "debug" and settings["acl"]["strict_service_permissions"], pod

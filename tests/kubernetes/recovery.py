"""Takes machines and volumes away, and recovers with the steps of the manual."""

from release import Release, manual, wait
from traffic import discovery_without_gap, register_instance, writes


def install_with_data(release: Release) -> None:
    release.install("client.enabled=true")
    register_instance(release)
    release.call("PUT", "/v1/kv/kept", "yes")


def expect_data(release: Release) -> None:
    release.expect_voters(3)
    for pod in release.pods("server"):
        wait(f"{pod} has the data", lambda pod=pod: release.execute(pod, "muster kv get -stale kept") == '"yes"\n')
    assert release.call("PUT", "/v1/kv/a")


def test_drained_machine_and_lost_volume_interrupt_nothing(release: Release) -> None:
    install_with_data(release)
    drain, uncordon = manual("Drain a machine")[0].splitlines()
    leader = release.call("GET", "/v1/status/leader").split(":")[0]
    (node,) = [pod["spec"]["nodeName"] for pod in release.pods("server").values() if pod["status"]["podIP"] == leader]

    with writes(release) as written, discovery_without_gap(release):
        release.shell(drain, NODE=node)
        assert len(release.containers("server")) == 2
        release.shell(uncordon, NODE=node)
        release.expect_voters(3)

        lost = release.execute("muster-2", "cat /var/lib/muster/node-id")
        release.follow("Replace a lost volume")
        expect_data(release)
        assert release.execute("muster-2", "cat /var/lib/muster/node-id") != lost
    written.expect_no_failure()


def test_lost_quorum_is_recovered_while_discovery_goes_on(release: Release) -> None:
    install_with_data(release)
    lose_volumes, recover = manual("Recover from a lost quorum")
    ask_leader = "curl -fsS 127.0.0.1:8500/v1/status/leader"

    with discovery_without_gap(release, at_agent=True):
        release.shell(lose_volumes)
        wait("no leader", lambda: release.execute("muster-0", ask_leader).strip() == '""')
        release.shell(recover)
        expect_data(release)


def test_snapshot_is_restored_after_the_loss_of_all_volumes(release: Release) -> None:
    release.install()
    release.call("PUT", "/v1/kv/kept", "yes")
    save, restore = manual("Back up and restore")
    release.shell(save)

    release.kubectl("delete persistentvolumeclaims --all --wait=false")
    release.kubectl("delete pods --all")
    release.expect_voters(3)
    assert release.execute("muster-0", "muster kv get -keys") == ""
    release.shell(restore)
    expect_data(release)

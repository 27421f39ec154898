"""Installs the chart as the manual says, and uses it from a pod."""

import json
import re
import ssl

from cluster import NODES
from release import Release, manual, wait
from support import Program


def follow_notes(release: Release) -> str:
    """Runs the commands in the notes as they are printed. Returns the address that they give to programs."""
    notes = release.shell("helm get notes muster")
    for command in re.findall(r"^  (kubectl .*)$", notes, re.MULTILINE):
        if "port-forward" in command:
            forward = Program(release.cluster.machine, "port-forward", command.split(), release.environment)
            page = re.search(r"open (\S+):$", notes, re.MULTILINE)[1]
            wait("the web UI opens", lambda page=page: "<title>" in release.shell(f"curl -fsS {page}"))
            forward.kill()
        else:
            assert "muster-2" in release.shell(command)
    return re.search(r"Programs in the cluster use (\S+)\.$", notes, re.MULTILINE)[1]


def use_from_pod(release: Release, at_agent: str, at_servers: str) -> None:
    """Registers at the pod's agent, finds the service by SRV, and takes a lock. The arguments are flags for both."""
    release.cluster.configure_dns(zones=release.follow("DNS"))
    release.execute("application", f"muster services register {at_agent} -name=web -address=192.0.2.7 -port=8080")
    ask = "busybox nslookup -type=SRV web.service.consul."
    wait("the cluster's DNS has the service", lambda: " 8080 " in release.execute("application", ask))

    for flags in (at_agent, at_servers):
        assert "held=true" in release.execute("application", f"muster lock {flags} jobs 'echo held=$CONSUL_LOCK_HELD'")


def test_plain_installation_serves_dns_locks_and_the_ui(release: Release) -> None:
    release.follow("Install")
    release.expect_voters(3)
    release.start_application()
    use_from_pod(release, "", f"-http-addr={follow_notes(release)}")

    release.upgrade("ui.enabled=true")
    follow_notes(release)


def test_secure_installation_uses_a_renewed_certificate(release: Release) -> None:
    commands = "".join(manual("Install with ACLs and TLS"))
    token = release.shell(f"{commands}echo $MUSTER_HTTP_TOKEN").split()[-1]
    release.environment["MUSTER_HTTP_TOKEN"] = token
    release.expect_voters(3)
    address = follow_notes(release)

    release.start_application()
    release.shell("kubectl exec --stdin application -- tee /tmp/ca.pem <consul-agent-ca.pem")
    assert "Permission denied" in release.execute("application", f"curl -sS --cacert /tmp/ca.pem {address}/v1/kv/a")
    flags = f"-ca-file=/tmp/ca.pem -token={token}"
    at_agent = f"{flags} -http-addr=https://$HOST_IP:8501 -tls-server-name=client.dc1.consul"
    use_from_pod(release, at_agent, f"{flags} -http-addr={address}")

    before = release.containers("server") | release.containers("client")
    (renew,) = manual("Renew a certificate")
    release.shell(renew + renew.replace("server", "client"))
    servers = [pod["status"]["podIP"] for pod in release.pods("server").values()]
    for kind, addresses in (("server", servers), ("client", NODES.values())):
        renewed = ssl.PEM_cert_to_DER_cert((release.folder / f"dc1-{kind}-consul-1.pem").read_text())
        for ip in addresses:
            wait(f"{ip} has the new certificate", lambda ip=ip, renewed=renewed: certificate_at(ip) == renewed)
    assert release.containers("server") | release.containers("client") == before

    release.kubectl("delete pod muster-1")
    release.expect_voters(3)


def certificate_at(ip: str) -> bytes:
    return ssl.PEM_cert_to_DER_cert(ssl.get_server_certificate((ip, 8501), timeout=10))


def test_usual_values_reach_the_pods_and_any_user_id_works(release: Release) -> None:
    """The user and the group are those that OpenShift would choose."""
    release.kubectl("create priorityclass registry --value=1000")
    release.kubectl("label --overwrite nodes node1 node2 topology.kubernetes.io/zone=a")
    release.kubectl("label --overwrite nodes node3 topology.kubernetes.io/zone=b")
    zones = {"topologyKey": "topology.kubernetes.io/zone", "maxSkew": 1, "whenUnsatisfiable": "DoNotSchedule"}
    values = {
        "podSecurityContext": {"runAsNonRoot": True, "runAsUser": 1000680000, "fsGroup": 1000680000},
        "service": {"type": "NodePort"},
        "server": {"replicas": 2, "priorityClassName": "registry", "topologySpreadConstraints": [zones]},
    }
    (release.folder / "values.json").write_text(json.dumps(values))
    release.install(flags="--values=values.json")

    assert release.execute("muster-0", "id -u") == "1000680000\n"
    servers = [pod["spec"] for pod in release.pods("server").values()]
    assert "node3" in [spec["nodeName"] for spec in servers]
    assert [spec["priority"] for spec in servers] == [1000, 1000]
    port = release.get("service muster")["spec"]["ports"][0]["nodePort"]
    assert release.shell(f"curl -fsS -X PUT {NODES['node1']}:{port}/v1/kv/a").strip() == "true"

"""`muster sync services kubernetes://` with a real control plane, under the role that Helm installs from the chart.

The scenarios set the status of pods, as a kubelet would, and the controller manager makes the EndpointSlices. No
program connects to the addresses of pods and instances.
"""

import json
import os
import shutil
import signal
import subprocess
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from kube_cluster import ApiServer, services_path, slices_path, start_etcd
from support import NETWORK, PATIENCE, Agent, Program, eventually

CHART = Path(__file__).parents[2] / "packaging/helm/muster"
HOME, ACCOUNT = "shop", "system:serviceaccount:shop:muster-sync"
ANNOTATION = "consul.hashicorp.com/service-"
# Gives a program the files of a pod's service account, which are in the folder "$0".
AS_POD = 'mount -t tmpfs tmpfs /var/run && mkdir /var/run/secrets && cp -r "$0" /var/run/secrets/kubernetes.io && exec "$@"'


class KubernetesSyncScenarios:
    def __init__(self, machine):
        self.machine, self.muster, self.audit_log = machine, Agent(machine, 1), machine.folder / "audit.log"
        rule = {"level": "Metadata", "users": [ACCOUNT], "omitStages": ["RequestReceived"]}
        policy = machine.folder / "audit.json"
        policy.write_text(json.dumps({"apiVersion": "audit.k8s.io/v1", "kind": "Policy", "rules": [rule]}))
        flags = {"authorization-mode": "RBAC", "audit-policy-file": policy, "audit-log-path": self.audit_log}
        self.api = ApiServer(machine, [start_etcd(machine)], flags)
        self.administrator = self.api.kubeconfig("administrator", namespace=HOME)
        controllers = "--controllers=endpointslice,garbagecollector,serviceaccount"
        flags = [f"--kubeconfig={self.administrator}", "--secure-port=0", "--leader-elect=false", controllers]
        self.controllers = Program(machine, "kube-controller-manager", ["kube-controller-manager", *flags])
        for namespace in (HOME, "blog", "private"):
            self.api.call("POST", "/api/v1/namespaces", {"metadata": {"name": namespace}})
            eventually("the account of pods", lambda: self.api.call("GET", f"/api/v1/namespaces/{namespace}/serviceaccounts/default"))
        for number, zone in ((1, "a"), (2, "b")):
            status = {"addresses": [{"type": "InternalIP", "address": f"192.0.2.{number}"}]}
            metadata = {"name": f"node-{zone}", "labels": {"topology.kubernetes.io/zone": zone}}
            self.api.call("POST", "/api/v1/nodes", {"metadata": metadata, "status": status})
        self.arguments = self.install({"import": ["*"], "export": ["db*", "web"], "namespaces": [HOME, "blog"]})
        request = f"/api/v1/namespaces/{HOME}/serviceaccounts/muster-sync/token"
        token = self.api.call("POST", request, {"spec": {}})["status"]["token"]
        self.kubeconfig = self.api.kubeconfig("sync", token, HOME)
        account = machine.folder / "pod/serviceaccount"
        account.mkdir(parents=True)
        (account / "token").write_text(token)
        (account / "namespace").write_text(HOME)
        shutil.copy(self.api.certificate, account / "ca.crt")
        as_pod = ["unshare", "--map-root-user", "--mount", "sh", "-c", AS_POD, account.parent]
        variables = {"KUBERNETES_SERVICE_HOST": self.api.ip, "KUBERNETES_SERVICE_PORT": "6443"}
        self.sync = Program(machine, "sync", [*as_pod, os.environ["MUSTER_BINARY"], *self.arguments], variables)

    def test_pods_arrive_with_port_readiness_and_zone(self):
        self.add_service(HOME, "web")
        self.add_pod(HOME, "web", "10.1.0.1", "a")
        self.add_pod(HOME, "web", "10.1.0.2", "b", ready=False)
        self.expect("web", "10.1.0.1:8080 10.1.0.2:8080!")
        assert sorted(entry["Service"]["Meta"]["zone"] for entry in self.health("web")) == ["a", "b"]
        self.set_pod(HOME, "10.1.0.2", ready=True)
        self.expect("web", "10.1.0.1:8080 10.1.0.2:8080")
        self.api.call("DELETE", f"/api/v1/namespaces/{HOME}/pods/10.1.0.2?gracePeriodSeconds=0")
        self.expect("web", "10.1.0.1:8080", patience=10)

    def test_annotations_are_honoured_and_a_bad_one_stops_no_other_service(self):
        self.add_service(HOME, "hidden", {"sync": "false"}, app="web")
        self.add_service(HOME, "broken", {"port": "missing"}, app="web")
        self.add_service(HOME, "cart", {"name": "basket", "port": "admin", "tags": "v2,blue", "meta-team": "x", "weight": "7"}, app="web")
        self.expect("basket", "10.1.0.1:8081")
        found = self.health("basket")[0]["Service"]
        assert (found["Tags"], found["Meta"]["team"], found["Weights"]["Passing"]) == (["k8s", "v2", "blue"], "x", 7), found
        eventually("the status names the Service", lambda: "shop/broken" in self.status())
        assert not self.health("hidden") and not self.health("cart")
        self.api.call("DELETE", f"{services_path(HOME)}/broken")
        self.api.call("PATCH", f"{services_path(HOME)}/cart", {"metadata": {"annotations": {f"{ANNOTATION}name": None}}})
        self.expect("cart", "10.1.0.1:8081")
        self.expect("basket", "", patience=10)
        self.wait_until_well()

    def test_equal_names_of_two_namespaces_are_merged_only_on_request(self):
        for namespace, address in (("blog", "10.2.0.1"), ("private", "10.3.0.1")):
            self.add_service(namespace, "web")
            self.add_pod(namespace, "web", address, "a")
        self.expect("web-blog", "10.2.0.1:8080")
        self.expect("web", "10.1.0.1:8080")
        assert not self.health("web-private")
        self.muster.put("/v1/namespace", {"Name": "merged"})
        eventually("the slice", lambda: self.endpoints("web", "private"))
        self.run("-namespace=merged", "-import=web", "-kube-namespace=*", "-kube-merge", "-once")
        assert self.instances("web", "merged") == "10.1.0.1:8080 10.2.0.1:8080 10.3.0.1:8080"

    def test_export_is_a_service_with_endpoint_slices(self):
        self.register("db", "10.9.0.1", 5432, zone="a")
        self.register("db", "10.9.0.2", 5432, status="critical")
        self.expect_endpoints("db", "10.9.0.1:5432 10.9.0.2:5432!")
        self.register("db", "10.9.0.3", 5433)
        self.register("db", "fd00::4", 5432)
        self.register("cache", "10.9.1.1", 6379)
        self.expect_endpoints("db", "10.9.0.1:5432 10.9.0.2:5432! 10.9.0.3:5433 fd00::4:5432")
        service = self.api.call("GET", f"{services_path(HOME)}/db")
        assert "selector" not in service["spec"] and [port["port"] for port in service["spec"]["ports"]] == [5432], service
        assert "a" in [endpoint.get("zone") for one in self.slices("db") for endpoint in one["endpoints"]]
        self.register("db", "10.9.0.2", 5432)
        self.deregister("db", "10.9.0.3")
        self.deregister("db", "fd00::4")
        self.expect_endpoints("db", "10.9.0.1:5432 10.9.0.2:5432")
        assert self.api.call("GET", f"{services_path(HOME)}/db") == service
        assert not self.has_service("cache")

    def test_odd_names_and_addresses_stop_no_other_export(self):
        self.register("DB_Old", "10.9.2.1", 1)
        self.register("DB_Old", "db.example.com", 1)
        self.expect_endpoints("db-old", "10.9.2.1:1")
        eventually("the status names the address", lambda: "db.example.com" in self.status())
        self.deregister("DB_Old", "db.example.com")
        self.deregister("DB_Old", "10.9.2.1")
        self.expect_endpoints("db-old", "")
        self.wait_until_well()

    def test_a_service_keeps_its_address_and_edits_while_its_only_instance_restarts(self):
        self.register("db-one", "10.9.4.1", 5432)
        self.expect_endpoints("db-one", "10.9.4.1:5432")
        path = f"{services_path(HOME)}/db-one"
        ports = [{**self.api.call("GET", path)["spec"]["ports"][0], "port": 15432}]
        edited = self.api.call("PATCH", path, {"metadata": {"labels": {"team": "x"}}, "spec": {"ports": ports}})
        self.deregister("db-one", "10.9.4.1")
        self.expect_endpoints("db-one", "")
        self.register("db-one", "10.9.4.1", 5433)
        self.expect_endpoints("db-one", "10.9.4.1:5433")
        assert self.api.call("GET", path) == edited
        self.deregister("db-one", "10.9.4.1")

    def test_a_service_moves_into_kubernetes_and_every_look_finds_an_endpoint(self):
        machine, pod = "10.9.5.1:8080", "10.1.5.1:8080"
        self.register("db-moving", "10.9.5.1", 8080)
        self.expect_endpoints("db-moving", machine)
        path, looks, is_done = f"{services_path(HOME)}/db-moving", [], threading.Event()

        def look():
            while not is_done.wait(0.02):
                looks.append((self.endpoints("db-moving"), self.instances("db-moving")))

        def expect_to_stay(wanted):
            eventually(f"both sides have {wanted}", lambda: same(looks[-1], (wanted, wanted)))
            start = len(looks)
            time.sleep(4)
            same(set(looks[start:]), {(wanted, wanted)})

        service = self.api.call("GET", path)
        with ThreadPoolExecutor() as pool:
            callers = pool.submit(look)
            try:
                self.add_pod(HOME, "db-moving", "10.1.5.1", "a")
                self.api.call("PATCH", path, {"spec": {"selector": {"app": "db-moving"}}})
                eventually("a first look", lambda: looks)
                expect_to_stay(f"{pod} {machine}")
                self.deregister("db-moving", "10.9.5.1")
                expect_to_stay(pod)
            finally:
                is_done.set()
            callers.result()
        assert all(inside and outside for inside, outside in looks), looks
        assert self.api.call("GET", path)["spec"]["clusterIP"] == service["spec"]["clusterIP"]

    def test_a_service_of_kubernetes_gets_copies_only_if_it_accepts_them_and_none_returns(self):
        self.register("web", "10.9.3.1", 80)
        eventually("the status says what to do", lambda: "muster/accept-copies" in self.status())
        assert self.endpoints("web") == "10.1.0.1:8080"
        self.api.call("PATCH", f"{services_path(HOME)}/web", {"metadata": {"annotations": {"muster/accept-copies": "true"}}})
        self.expect_endpoints("web", "10.1.0.1:8080 10.9.3.1:80")
        self.wait_until_well()
        assert self.instances("web") == "10.1.0.1:8080 10.9.3.1:80"
        assert self.instances("db") == "10.9.0.1:5432 10.9.0.2:5432"

    def test_two_syncs_feed_one_service_and_pass_on_no_copy(self):
        self.muster.put("/v1/namespace", {"Name": "other"})
        self.register("db", "10.8.0.1", 5432, namespace="other")
        flags = ["-namespace=other", "-import=*", "-export=*"]
        self.run(*flags, "-once")
        assert self.endpoints("db") == "10.8.0.1:5432 10.9.0.1:5432 10.9.0.2:5432"
        assert (self.instances("db", "other"), self.instances("web", "other")) == ("10.8.0.1:5432", "10.1.0.1:8080")
        self.run(*flags, "-cleanup")
        assert self.endpoints("db") == self.instances("db") == "10.9.0.1:5432 10.9.0.2:5432"

    def test_changes_by_hand_are_repaired(self):
        for _ in range(2):
            self.api.call("PATCH", f"{slices_path(HOME)}/{self.slices('db')[0]['metadata']['name']}", {"endpoints": []})
            self.expect_endpoints("db", "10.9.0.1:5432 10.9.0.2:5432")
            self.api.call("DELETE", f"{services_path(HOME)}/db")
            uid = eventually("a new Service", lambda: self.api.call("GET", f"{services_path(HOME)}/db"))["metadata"]["uid"]
            eventually("its slice", lambda: [one["metadata"]["ownerReferences"][0]["uid"] for one in self.slices("db")] == [uid])
        self.wait_until_well()

    def test_nothing_is_written_at_rest_or_after_a_restart(self):
        before, watches = self.writes(), self.requests().count(("watch", "services"))
        eventually("the watches are renewed", lambda: self.requests().count(("watch", "services")) > watches + 3)
        self.sync.process.terminate()
        assert self.sync.process.wait(PATIENCE) == 0
        self.sync.start()
        self.wait_for_a_change_to_arrive()
        assert self.writes() == before

    def test_a_dead_or_silent_api_server_removes_nothing(self):
        before = self.writes()
        for stop, resume in (
            (self.api.kill, self.api.start),
            (lambda: self.api.process.send_signal(signal.SIGSTOP), lambda: self.api.process.send_signal(signal.SIGCONT)),
        ):
            stop()
            try:
                eventually("the status says so", lambda: "failing" in self.status(), patience=45)
                assert self.instances("web-blog") == "10.2.0.1:8080"
            finally:
                resume()
            self.api.wait_until_ready()
            self.wait_for_a_change_to_arrive()
        assert self.writes() == before

    def test_a_restart_of_muster_removes_nothing(self):
        before = self.writes()
        self.muster.kill()
        eventually("the sync notices", lambda: "retrying: Muster" in self.sync.log.read_text())
        self.muster.start()
        self.wait_for_a_change_to_arrive()
        assert self.writes() == before

    def test_a_namespace_without_a_role_loses_no_copy_and_stops_no_other(self):
        before, path = self.writes(), "/apis/rbac.authorization.k8s.io/v1/namespaces/blog/rolebindings/shop:muster-sync"
        subjects = self.api.call("GET", path)["subjects"]
        self.api.call("PATCH", path, {"subjects": []})
        eventually("the status says why", lambda: "forbidden" in self.status() and "incomplete" in self.status())
        self.expect_a_change()
        self.api.call("PATCH", path, {"subjects": subjects})
        self.wait_for_a_change_to_arrive()
        assert self.writes() == before

    def test_a_second_process_takes_over_within_20_seconds(self):
        command = [os.environ["MUSTER_BINARY"], *self.arguments]
        second = Program(self.machine, "second-sync", command, {"KUBECONFIG": self.kubeconfig})
        eventually("it waits for the lock", second.log.read_text)
        before = self.writes()
        self.sync.kill()
        self.sync, start = second, time.monotonic()
        self.wait_for_a_change_to_arrive()
        assert time.monotonic() - start < 20, time.monotonic() - start
        assert self.writes() == before

    def test_a_new_token_in_the_kubeconfig_is_used(self):
        accounts = f"/api/v1/namespaces/{HOME}/serviceaccounts"
        account = self.api.call("DELETE", f"{accounts}/muster-sync")
        metadata = {key: account["metadata"][key] for key in ("name", "labels", "annotations")}
        self.api.call("POST", accounts, {"metadata": metadata})
        eventually("the old token is refused", lambda: "Unauthorized" in self.status(), patience=90)
        self.api.kubeconfig("sync", self.api.call("POST", f"{accounts}/muster-sync/token", {"spec": {}})["status"]["token"], HOME)
        self.wait_for_a_change_to_arrive()

    def test_external_addresses_replace_those_of_pods(self):
        self.add_service(HOME, "ports", app="web", type="NodePort")
        self.add_service(HOME, "balanced", app="web", type="LoadBalancer")
        status = {"loadBalancer": {"ingress": [{"ip": "192.0.2.80"}, {"hostname": "lb.example.com"}]}}
        self.api.call("PATCH", f"{services_path(HOME)}/balanced/status", {"status": status})
        self.add_pod(HOME, "web", "10.1.0.3", "b", ready=False)
        self.expect("balanced", "10.1.0.1:8080 10.1.0.3:8080!")
        self.arguments = self.install({"import": ["*"], "export": ["db*", "web"], "externalAddresses": True})
        self.sync.process.terminate()
        self.sync.process.wait(PATIENCE)
        self.sync.command = [os.environ["MUSTER_BINARY"], *self.arguments]
        self.sync.start()
        port = self.api.call("GET", f"{services_path(HOME)}/ports")["spec"]["ports"][0]["nodePort"]
        # Most instances are gone after the restart, so their copies stay for a while.
        self.expect("ports", f"10.1.0.1:8080 10.1.0.3:8080! 192.0.2.1:{port} 192.0.2.2:{port}!")
        self.expect("ports", f"192.0.2.1:{port} 192.0.2.2:{port}!", patience=2 * PATIENCE)
        self.expect("balanced", "192.0.2.80:80 lb.example.com:80")
        self.expect("web", "10.9.3.1:80")
        self.expect("web-blog", "")
        addresses = [{"type": "ExternalIP", "address": "198.51.100.1"}]
        self.api.call("PATCH", "/api/v1/nodes/node-a/status", {"status": {"addresses": addresses}})
        self.expect("ports", f"192.0.2.2:{port}! 198.51.100.1:{port}")

    def test_cleanup_removes_the_copies_and_nothing_else(self):
        self.sync.process.terminate()
        self.sync.process.wait(PATIENCE)
        flags, before = self.arguments[2:-1], self.writes()
        assert "db" in self.run(*flags, "-cleanup", "-dry-run", kubeconfig=self.kubeconfig)
        assert self.writes() == before
        self.run(*flags, "-cleanup", kubeconfig=self.kubeconfig)
        assert not self.has_service("db") and not self.slices("db") and not self.has_service("db-old")
        assert self.endpoints("db-moving") == "10.1.5.1:8080"
        assert self.has_service("web") and self.endpoints("web") == "10.1.0.1:8080 10.1.0.3:8080!"
        assert sorted(self.muster.get("/v1/catalog/services")) == ["cache", "consul", "db", "web"]

    def test_the_role_has_no_permission_that_the_sync_did_not_use(self):
        roles = "/apis/rbac.authorization.k8s.io/v1"
        rules = self.api.call("GET", f"{roles}/namespaces/{HOME}/roles/shop:muster-sync")["rules"]
        rules += self.api.call("GET", f"{roles}/clusterroles/shop:muster-sync")["rules"]
        assert {(verb, *rule["resources"]) for rule in rules for verb in rule["verbs"]} == set(self.requests())

    def install(self, sync):
        """Installs or upgrades the chart. Returns the arguments of the sync's pods."""
        values = {"server": {"replicas": 0}, "sync": {"name": "prod", "httpAddr": self.muster.address, **sync}}
        command = ["helm", "upgrade", "--install", "muster", CHART, "--values=-"]
        variables = {**self.controllers.environment, "KUBECONFIG": self.administrator}
        subprocess.run(command, input=json.dumps(values), env=variables, text=True, check=True, stdout=subprocess.PIPE)
        deployment = self.api.call("GET", f"/apis/apps/v1/namespaces/{HOME}/deployments/muster-sync")
        return deployment["spec"]["template"]["spec"]["containers"][0]["args"]

    def command(self, *arguments, kubeconfig=""):
        variables = {"MUSTER_HTTP_ADDR": self.muster.address, "KUBECONFIG": kubeconfig or self.administrator}
        return subprocess.run([os.environ["MUSTER_BINARY"], *arguments], env=variables, text=True, capture_output=True, timeout=PATIENCE)

    def run(self, *flags, kubeconfig=""):
        done = self.command("sync", "services", *flags, "kubernetes://", kubeconfig=kubeconfig)
        assert done.returncode == 0, done
        return done.stdout

    def status(self):
        return self.command("sync", "status").stdout

    def wait_until_well(self):
        eventually("the sync has no problem", lambda: self.muster.get("/v1/health/service/muster-sync?passing"))

    def wait_for_a_change_to_arrive(self):
        self.expect_a_change()
        self.wait_until_well()

    def expect_a_change(self):
        """Shows that a sync has read both sides and acts. It changes only the service `probe`, which `writes` ignores."""
        self.api.open("DELETE", f"{services_path(HOME)}/probe")
        port = time.monotonic_ns() % 60_000 + 1
        self.add_service(HOME, "probe", {"port": str(port)}, app="web")
        self.expect("probe", f"10.1.0.1:{port}")

    def requests(self):
        """Returns the verb and the resource of each request of the sync's account."""
        lines = self.audit_log.read_text().split("\n")[:-1]
        return [(entry["verb"], entry["objectRef"]["resource"]) for entry in map(json.loads, lines)]

    def writes(self):
        """Returns a value that each write to Kubernetes, or to an instance in Muster, changes."""
        names = self.muster.get("/v1/catalog/services").keys() - {"muster-sync", "probe"}
        rows = {name: [[entry["Service"], entry["Checks"]] for entry in self.health(name)] for name in names}
        return rows, [request for request in self.requests() if request[0] not in ("list", "watch")]

    def add_service(self, namespace, name, annotations=None, app=None, type="ClusterIP"):
        ports = [{"name": "http", "port": 80, "targetPort": "http"}, {"name": "admin", "port": 81, "targetPort": 8081}]
        metadata = {"name": name, "annotations": {ANNOTATION + key: value for key, value in (annotations or {}).items()}}
        spec = {"type": type, "selector": {"app": app or name}, "ports": ports}
        self.api.call("POST", services_path(namespace), {"metadata": metadata, "spec": spec})

    def has_service(self, name):
        return self.api.open("GET", f"{services_path(HOME)}/{name}").status != 404

    def add_pod(self, namespace, app, address, zone, ready=True):
        container = {"name": "app", "image": "app", "ports": [{"name": "http", "containerPort": 8080}]}
        pod = {"metadata": {"name": address, "labels": {"app": app}}, "spec": {"nodeName": f"node-{zone}", "containers": [container]}}
        self.api.call("POST", f"/api/v1/namespaces/{namespace}/pods", pod)
        self.set_pod(namespace, address, ready)

    def set_pod(self, namespace, address, ready):
        status = {"phase": "Running", "podIP": address, "podIPs": [{"ip": address}], "conditions": [{"type": "Ready", "status": str(ready)}]}
        self.api.call("PATCH", f"/api/v1/namespaces/{namespace}/pods/{address}/status", {"status": status})

    def slices(self, name, namespace=HOME):
        return self.api.call("GET", f"{slices_path(namespace)}?labelSelector=kubernetes.io/service-name={name}")["items"]

    def endpoints(self, name, namespace=HOME):
        """Returns the endpoints of the Service's first port as `address:port`, with `!` after those that are not ready."""
        first = self.api.call("GET", f"{services_path(namespace)}/{name}")["spec"]["ports"][0].get("name", "")
        found = [
            f"{endpoint['addresses'][0]}:{port['port']}{'' if endpoint['conditions']['ready'] else '!'}"
            for one in self.slices(name, namespace)
            for endpoint in one["endpoints"] or []
            for port in one["ports"]
            if port["name"] == first
        ]
        return " ".join(sorted(found))

    def expect_endpoints(self, name, wanted):
        eventually(f"the endpoints of {name}", lambda: same(self.endpoints(name), wanted))

    def register(self, name, address, port, status="passing", zone="", namespace="default"):
        service = {"Service": name, "Address": address, "Port": port, "Meta": {"zone": zone} if zone else {}}
        check = {"Name": "alive", "CheckID": name, "ServiceID": name, "Status": status}
        node = {"Node": node_name(name, address), "Address": f"{NETWORK}.9"}
        self.muster.put(f"/v1/catalog/register?ns={namespace}", {**node, "Service": service, "Check": check})

    def deregister(self, name, address):
        self.muster.put("/v1/catalog/deregister", {"Node": node_name(name, address)})

    def health(self, name, namespace="default"):
        return self.muster.get(f"/v1/health/service/{name}?ns={namespace}")

    def instances(self, name, namespace="default"):
        """Returns the instances in the form of `endpoints`."""
        found = [
            f"{entry['Service']['Address']}:{entry['Service']['Port']}"
            + ("!" if any(check["Status"] != "passing" for check in entry["Checks"]) else "")
            for entry in self.health(name, namespace)
        ]
        return " ".join(sorted(found))

    def expect(self, name, wanted, patience=PATIENCE):
        eventually(f"the instances of {name}", lambda: same(self.instances(name), wanted), patience)


def same(found, wanted):
    assert found == wanted, f"{found!r} instead of {wanted!r}"
    return True


def node_name(service, address):
    return "".join(letter if letter.isalnum() else "-" for letter in f"{service}-{address}")

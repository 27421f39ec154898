"""Checks what single values do to the manifests: values.py COMMAND…

The command renders the chart as the release `test`, with the file of values that is appended to it.
"""

import json
import subprocess
import sys
import tempfile
import unittest

import yaml
from check import check

WORKLOADS = {"server": "StatefulSet/test-muster", "client": "DaemonSet/test-muster-client"}
WORKLOADS["sync"] = "Deployment/test-muster-sync"
EVERYTHING = {"client": {"enabled": True}, "sync": {"import": ["*"]}}


def render(values: dict) -> dict[str, dict]:
    """Returns the objects by `kind/name`. Raises ValueError if the chart refuses the values."""
    with tempfile.NamedTemporaryFile("w") as file:
        json.dump(values, file)
        file.flush()
        done = subprocess.run([*sys.argv[1:], file.name], capture_output=True, text=True)
    if done.returncode:
        raise ValueError(done.stderr)
    objects = [one for one in yaml.safe_load_all(done.stdout) if one]
    check(objects)
    return {f"{one['kind']}/{one['metadata']['name']}": one for one in objects}


def pod(objects: dict[str, dict], component: str) -> dict:
    return objects[WORKLOADS[component]]["spec"]["template"]


def settings(template: dict) -> dict:
    return json.loads(template["metadata"]["annotations"]["muster/settings"])


class Values(unittest.TestCase):
    def test_defaults_reload_certificates_and_keep_a_program_with_its_server(self):
        objects = render(EVERYTHING)
        self.assertTrue(settings(pod(objects, "server"))["auto_reload_config"])
        self.assertEqual(objects["Service/test-muster"]["spec"]["sessionAffinity"], "ClientIP")
        self.assertIn("readinessProbe", pod(objects, "client")["spec"]["containers"][0])

    def test_cluster_label_is_only_what_the_values_say(self):
        self.assertNotIn("cluster_label", settings(pod(render({}), "server")))
        self.assertEqual(settings(pod(render({"clusterLabel": "prod"}), "server"))["cluster_label"], "prod")

    def test_number_of_servers_changes_no_pod(self):
        one, five = (render(EVERYTHING | {"server": {"replicas": count}}) for count in (1, 5))
        for component in WORKLOADS:
            self.assertEqual(pod(one, component), pod(five, component))
        self.assertEqual(five["ConfigMap/test-muster"]["data"]["servers"], "5")

    def test_servers_may_read_only_their_number_and_need_no_role_if_they_do_not_leave(self):
        (rule,) = render({})["Role/test-muster-server"]["rules"]
        self.assertEqual([rule[key] for key in ("verbs", "resources")], [["get"], ["statefulsets/scale"]])
        self.assertEqual(rule["resourceNames"], ["test-muster"])

        objects = render({"server": {"leaveWhenRemoved": False}})
        self.assertEqual([name for name in objects if "test-muster-server" == name.split("/")[1]], [])
        self.assertFalse(pod(objects, "server")["spec"]["automountServiceAccountToken"])

    def test_job_checks_the_settings_of_the_servers(self):
        objects = render({"extraConfig": {"log_level": "debug"}})
        job = objects["Job/test-muster-validate"]
        self.assertEqual(job["metadata"]["annotations"]["helm.sh/hook"], "pre-upgrade")
        self.assertEqual(settings(job["spec"]["template"]), settings(pod(objects, "server")) | {"server": True})

    def test_job_has_a_deadline_and_the_machines_of_the_servers(self):
        arm = {"matchExpressions": [{"key": "kubernetes.io/arch", "operator": "In", "values": ["arm64"]}]}
        machines = {"nodeAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": {"nodeSelectorTerms": [arm]}}}
        job = render({"server": {"affinity": machines | {"podAntiAffinity": {}}}})["Job/test-muster-validate"]["spec"]
        self.assertEqual((job["activeDeadlineSeconds"], job["template"]["spec"]["affinity"]), (240, machines))

    def test_load_balancer_can_have_only_tcp_and_no_affinity(self):
        objects = render({"service": {"type": "LoadBalancer", "sessionAffinity": "None", "separateDns": True}})
        outer, dns = (objects[f"Service/test-muster{suffix}"]["spec"] for suffix in ("", "-dns"))
        self.assertEqual((outer["sessionAffinity"], [port["name"] for port in outer["ports"]]), ("None", ["http"]))
        self.assertEqual((dns.get("type"), [port["port"] for port in dns["ports"]]), (None, [53, 53]))

    def test_each_kind_of_pod_gets_its_metadata_and_placement(self):
        arm = {"matchExpressions": [{"key": "kubernetes.io/arch", "operator": "In", "values": ["arm64"]}]}
        affinity = {"requiredDuringSchedulingIgnoredDuringExecution": {"nodeSelectorTerms": [arm]}}
        for component in WORKLOADS:
            values = {
                "podAnnotations": {"prometheus.io/scrape": True, "prometheus.io/port": 8500},
                "podLabels": {"team": 7, "app.kubernetes.io/component": "other"},
                "affinity": {"nodeAffinity": affinity},
                "priorityClassName": "high",
            }
            found = pod(render(EVERYTHING | {component: EVERYTHING.get(component, {}) | values}), component)
            annotations, labels = found["metadata"]["annotations"], found["metadata"]["labels"]
            self.assertEqual([annotations[f"prometheus.io/{key}"] for key in ("scrape", "port")], ["true", "8500"])
            self.assertEqual([labels["team"], labels["app.kubernetes.io/component"]], ["7", component])
            self.assertEqual(found["spec"]["priorityClassName"], "high")
            self.assertEqual(found["spec"]["affinity"]["nodeAffinity"], affinity)
            self.assertEqual("podAntiAffinity" in found["spec"]["affinity"], component == "server")

    def test_constraint_counts_the_servers_unless_it_has_a_selector(self):
        zones = {"topologyKey": "topology.kubernetes.io/zone", "maxSkew": 1, "whenUnsatisfiable": "DoNotSchedule"}
        own = zones | {"labelSelector": {"matchLabels": {"team": "a"}}}
        objects = render({"server": {"topologySpreadConstraints": [zones, own]}})
        servers = zones | {"labelSelector": objects[WORKLOADS["server"]]["spec"]["selector"]}
        self.assertEqual(pod(objects, "server")["spec"]["topologySpreadConstraints"], [servers, own])

    def test_services_get_their_type_and_metadata(self):
        balancer = {"type": "LoadBalancer", "loadBalancerSourceRanges": ["192.0.2.0/24"]}
        service = balancer | {"annotations": {"internal": True}, "labels": {"a": "b"}}
        objects = render({"service": service, "headlessService": {"annotations": {"c": 1}, "labels": {"d": "e"}}})
        first, headless = objects["Service/test-muster"], objects["Service/test-muster-servers"]
        self.assertLessEqual(balancer.items(), first["spec"].items())
        self.assertEqual(first["metadata"]["annotations"], {"internal": "true"})
        self.assertEqual(first["metadata"]["labels"]["a"], "b")
        self.assertEqual((headless["metadata"]["annotations"], headless["metadata"]["labels"]["d"]), ({"c": "1"}, "e"))

    def test_security_contexts_replace_the_defaults(self):
        contexts = {"podSecurityContext": {"runAsNonRoot": True}, "securityContext": {"privileged": False}}
        objects = render(EVERYTHING | contexts | {"client": {"enabled": True, "dataHostPath": ""}})
        for component in WORKLOADS:
            spec = pod(objects, component)["spec"]
            self.assertEqual([spec["securityContext"], spec["containers"][0]["securityContext"]], [*contexts.values()])

    def test_directory_of_the_machine_belongs_to_the_chosen_user(self):
        objects = render(EVERYTHING | {"podSecurityContext": {"runAsUser": 1000680000, "runAsGroup": 5}})
        self.assertIn("-o 1000680000 -g 5", " ".join(pod(objects, "client")["spec"]["initContainers"][0]["command"]))
        with self.assertRaisesRegex(ValueError, "client.dataHostPath needs podSecurityContext.runAsUser"):
            render(EVERYTHING | {"podSecurityContext": {"runAsNonRoot": True}})


unittest.main(argv=sys.argv[:1])

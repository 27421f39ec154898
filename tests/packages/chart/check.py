"""Checks rendered manifests: check.py MANIFESTS DIRECTORY

Every object must fit the schema of Kubernetes, and the objects must fit each other. Writes the agents'
configuration to the directory, the arguments of the servers, the ports that clients can use, and the
permissions and the arguments of the sync.
"""

import pathlib
import re
import sys

import kubernetes_validate
import yaml

VERSION = "1.33"
CHART = pathlib.Path("packaging/helm/muster")


def agents(objects):
    """Returns the pod templates."""
    return [one["spec"]["template"] for one in objects if one["kind"] in ("StatefulSet", "DaemonSet")]


def selects(selector, template):
    return selector.items() <= template["metadata"]["labels"].items()


def permissions(objects):
    """Returns one line for each rule that is bound to the account of the sync. `*` stands for all namespaces."""
    by_key = {(one["kind"], one["metadata"].get("namespace", "*"), one["metadata"]["name"]): one for one in objects}
    lines = []
    for (kind, namespace, _), one in by_key.items():
        if kind.endswith("RoleBinding") and one["subjects"][0]["name"].endswith("-sync"):
            (subject,) = one["subjects"]
            assert by_key["Deployment", "*", subject["name"]]["spec"]["template"]["spec"]["serviceAccountName"] == subject["name"]
            assert ("ServiceAccount", "*", subject["name"]) in by_key
            role = by_key[one["roleRef"]["kind"], namespace, one["roleRef"]["name"]]
            lines += [" ".join([namespace, *rule["resources"], *rule["verbs"]]) for rule in role["rules"]]
    return sorted(lines)


def check(objects):
    for one in objects:
        kubernetes_validate.validate(one, VERSION, strict=True)
    templates = agents(objects)
    (config,) = [one["data"] for one in objects if one["kind"] == "ConfigMap"]
    services = {one["metadata"]["name"] for one in objects if one["kind"] == "Service"}
    for one in objects:
        spec, name = one.get("spec", {}), f"{one['kind']} {one['metadata']['name']}"
        if one["kind"] == "Deployment":
            pod = spec["template"]["spec"]
            mounts = {mount["name"] for mount in pod["containers"][0].get("volumeMounts", [])}
            assert mounts == {volume["name"] for volume in pod.get("volumes", [])}, f"{name}: volumes"
        if one["kind"] in ("StatefulSet", "DaemonSet", "Deployment"):
            assert selects(spec["selector"]["matchLabels"], spec["template"]), f"{name}: selector"
            assert spec.get("serviceName") in services | {None}, f"{name}: serviceName"
        if one["kind"] == "PodDisruptionBudget":
            assert any(selects(spec["selector"]["matchLabels"], each) for each in templates), name
        if one["kind"] == "Service":
            assert re.fullmatch("[a-z][-a-z0-9]*", one["metadata"]["name"]), f"{name}: not a DNS label"
            (template,) = [each for each in templates if selects(spec["selector"], each)]
            ports = {port["name"] for port in template["spec"]["containers"][0]["ports"]}
            missing = [port["targetPort"] for port in spec["ports"] if port["targetPort"] not in ports]
            assert not missing, f"{name}: no pod has the ports {missing}"
    for template in templates:
        volumes = {volume["name"]: volume for volume in template["spec"]["volumes"]}
        mounts = {mount["name"] for mount in template["spec"]["containers"][0]["volumeMounts"]}
        assert mounts - {"data"} <= volumes.keys(), f"no volumes for {mounts - volumes.keys()}"
        assert "downwardAPI" in volumes["config"]
        # Pods of release 0.4.0 read the ConfigMap.
        assert template["metadata"]["annotations"]["muster/settings"] == config["agent.json"]


def check_values_schema() -> None:
    """The schema must know exactly the values that the chart has, and those of a parent chart."""

    def compare(values: dict, schema: dict, more: frozenset[str] = frozenset()) -> None:
        known = schema["properties"]
        assert values.keys() | more == known.keys(), (values.keys() | more) ^ known.keys()
        for key, value in values.items():
            if value and "properties" in known[key]:
                compare(value, known[key])

    values, schema = (yaml.safe_load((CHART / name).read_text()) for name in ("values.yaml", "values.schema.json"))
    compare(values, schema, frozenset({"enabled", "global"}))


def main():
    check_values_schema()
    manifests, directory = map(pathlib.Path, sys.argv[1:])
    objects = [one for one in yaml.safe_load_all(manifests.read_text()) if one]
    check(objects)
    (config,) = [one for one in objects if one["kind"] == "ConfigMap"]
    for name, text in config["data"].items():
        (directory / name).write_text(text)
    containers = {one["kind"]: one["spec"]["template"]["spec"]["containers"][0] for one in objects if one["kind"].endswith("Set")}
    (directory / "arguments").write_text("".join(f"{word}\n" for word in containers["StatefulSet"]["args"]))
    services = [one["spec"] for one in objects if one["kind"] == "Service" and "clusterIP" not in one["spec"]]
    ports = [f"service {port['port']}\n" for port in services[0]["ports"]]
    ports += [f"host {port['hostPort']}\n" for port in containers.get("DaemonSet", {}).get("ports", [])]
    (directory / "ports").write_text("".join(ports))
    pods = [one["spec"]["template"]["spec"] for one in objects if one["kind"] == "Deployment"]
    lines = permissions(objects) + [" ".join(pod["containers"][0]["args"]) for pod in pods]
    (directory / "sync").write_text("".join(f"{line}\n" for line in lines))
    print(f"{len(objects)} objects fit Kubernetes {VERSION} and each other")


if __name__ == "__main__":
    main()

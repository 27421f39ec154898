"""Checks rendered manifests: check.py MANIFESTS DIRECTORY

Every object must fit the schema of Kubernetes, and the objects must fit each other. Writes the agents'
configuration to the directory.
"""

import pathlib
import re
import sys

import kubernetes_validate
import yaml

VERSION = "1.33"


def agents(objects):
    """Returns the pod templates."""
    return [one["spec"]["template"] for one in objects if one["kind"] in ("StatefulSet", "DaemonSet")]


def selects(selector, template):
    return selector.items() <= template["metadata"]["labels"].items()


def check(objects):
    for one in objects:
        kubernetes_validate.validate(one, VERSION, strict=True)
    templates = agents(objects)
    config_maps = {one["metadata"]["name"] for one in objects if one["kind"] == "ConfigMap"}
    services = {one["metadata"]["name"] for one in objects if one["kind"] == "Service"}
    for one in objects:
        spec, name = one.get("spec", {}), f"{one['kind']} {one['metadata']['name']}"
        if one["kind"] in ("StatefulSet", "DaemonSet"):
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
        assert volumes["config"]["configMap"]["name"] in config_maps


def main():
    manifests, directory = map(pathlib.Path, sys.argv[1:])
    objects = [one for one in yaml.safe_load_all(manifests.read_text()) if one]
    check(objects)
    (config,) = [one for one in objects if one["kind"] == "ConfigMap"]
    for name, text in config["data"].items():
        (directory / name).write_text(text)
    print(f"{len(objects)} objects fit Kubernetes {VERSION} and each other")


if __name__ == "__main__":
    main()

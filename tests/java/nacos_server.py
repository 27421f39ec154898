"""The real server of Nacos 2 or 3, with logins. MUSTER_TEST_NACOS is the path of its jar."""

import os
from base64 import b64encode
from typing import Any
from urllib.parse import urlencode

from jvm import ADDRESS, java_environment, wait_for_start
from support import Machine, Program, call, eventually, request

PASSWORD = "hunter2"
# The routes in versions 1 and 3 of the HTTP API.
ROUTES = {
    "ready": ("v1/console/health/readiness", "v3/admin/core/state/readiness"),
    "first user": ("v1/auth/users/admin", "v3/auth/user/admin"),
    "login": ("v1/auth/login", "v3/auth/user/login"),
    "namespace": ("v1/console/namespaces", "v3/admin/core/namespace"),
    "file": ("v1/cs/configs", "v3/admin/cs/config"),
    "instance": ("v1/ns/instance", "v3/admin/ns/instance"),
    "instances": ("v1/ns/instance/list", "v3/client/ns/instance/list"),
}


class NacosServer:
    def __init__(self, machine: Machine) -> None:
        settings = {
            "standalone": "true",
            "deployment.type": "merged",
            "home": machine.folder / "nacos",
            "inetutils.ip-address": ADDRESS,
            "core.auth.enabled": "true",
            "core.auth.server.identity.key": "test",
            "core.auth.server.identity.value": "test",
            "core.auth.plugin.nacos.token.secret.key": b64encode(os.urandom(48)).decode(),
        }
        options = [f"-Dnacos.{key}={value}" for key, value in settings.items()]
        # On a busy machine, its database needs more than the default time to start.
        options += ["-Ddb.pool.config.connectionTimeout=120000", f"-Dderby.system.home={machine.folder}"]
        options += [f"--add-opens=java.base/java.{it}=ALL-UNNAMED" for it in ("lang", "lang.reflect", "util")]
        jar = ["-jar", os.environ["MUSTER_TEST_NACOS"], f"--server.tomcat.basedir={machine.folder}"]
        program = Program(machine, "nacos", ["java", "-Xmx768m", *options, *jar], java_environment(machine))
        self.address, self.token = f"{ADDRESS}:8848", ""
        self.url = f"nacos://nacos:{PASSWORD}@{self.address}"
        wait_for_start(program, lambda: any(self.is_ready(route) for route in ROUTES["ready"]))
        self.is_version_3 = self.is_ready(ROUTES["ready"][1])
        eventually("Nacos takes its first user", lambda: self.call("POST", "first user", password=PASSWORD))
        login = eventually("Nacos knows its user", lambda: self.call("POST", "login", username="nacos", password=PASSWORD))
        self.token = login["accessToken"]

    def is_ready(self, route: str) -> bool:
        return request(self.address, "GET", f"/nacos/{route}")[0] == 200

    def call(self, method: str, route: str, **query: Any) -> Any:
        query = urlencode({**query, "accessToken": self.token})
        return call(self.address, method, f"/nacos/{ROUTES[route][self.is_version_3]}?{query}")

    def add_namespace(self, name: str) -> None:
        self.call("POST", "namespace", namespaceId=name, customNamespaceId=name, namespaceName=name, namespaceDesc=name)

    def file(self, method: str, namespace: str, name: str, **more: str) -> None:
        place = {"namespaceId": namespace, "groupName": "G"} if self.is_version_3 else {"tenant": namespace, "group": "G"}
        self.call(method, "file", dataId=name, **place, **more)

    def instance(self, method: str, namespace: str, service: str, port: int, **more: Any) -> None:
        self.call(method, "instance", **self.service(namespace, service), ip="10.0.0.1", port=port, **more)

    def hosts(self, namespace: str, service: str, cluster: str = "DEFAULT") -> list[dict[str, Any]]:
        """Returns the instances that are offered to callers. Only version 1 returns those of all clusters."""
        found = self.call("GET", "instances", **self.service(namespace, service), clusterName=cluster)
        return [host for host in found["data" if self.is_version_3 else "hosts"] if host["healthy"]]

    @staticmethod
    def service(namespace: str, name: str) -> dict[str, str]:
        group, _, name = name.rpartition("@@")
        return {"namespaceId": namespace, "groupName": group or "DEFAULT_GROUP", "serviceName": name}

"""Apollo's Java client for the open API."""

from init_cluster import InitCluster
from jvm import ClientJvm
from support import Machine, call


class ApolloScenarios:
    """One server and a client agent. One token may publish the app's files, and another may only read them."""

    def __init__(self, machine: Machine) -> None:
        self.cluster = InitCluster(machine, servers=1)
        self.address = f"{self.cluster.add_client('a', 'ports { apollo = 8080 }').ip}:8080"
        self.token, reader = (
            self.cluster.create_token(policy, f'appconfig_prefix "shop/" {{ policy = "{policy}" }}')["SecretID"]
            for policy in ("write", "read")
        )
        jvm = ClientJvm(machine, "apollo", "ApolloAdmin")
        self.admin, self.reader = (jvm.new(f"http://{self.address}", token) for token in (self.token, reader))

    def test_an_app_gets_clusters_and_namespaces(self) -> None:
        self.admin.createApp()
        assert self.admin.apps() == "[Shop]"
        assert self.admin.createCluster("asia") == "asia"
        assert self.admin.clusters() == "[asia, default]"
        assert self.admin.createNamespace("limits", "yaml") == "limits.yaml"
        assert self.admin.namespaces() == "[application, limits.yaml]"
        assert self.admin.isLocked() == "false"

    def test_items_are_edited_by_a_token_that_may_write(self) -> None:
        for key in ("timeout", "path/to", "old"):
            assert self.admin.create(key, "1") == "200"
        assert self.admin.create("timeout", "2") == "400"
        self.admin.update("path/to", "名称")
        self.admin.createOrUpdate("retries", "3")
        self.admin.remove("old")
        assert [self.admin.value("path/to"), self.admin.value("old")] == ["名称", "missing"]
        assert [self.admin.page(0), self.admin.page(1)] == ["[timeout, path/to]", "[retries]"]

        self.admin.publish()
        assert self.reader.create("new", "2") == "403"

    def test_a_release_with_a_batch_is_published_and_rolled_back(self) -> None:
        # This client has no method for batches.
        path = "/openapi/v1/envs/DEV/apps/shop/clusters/default/namespaces/application/items/batch-update"
        batch = [{"key": "timeout", "value": "5"}, {"key": "retries", "value": "6"}]
        call(self.address, "PUT", path, batch, {"Authorization": self.token})
        release = self.admin.publish()
        assert self.reader.published() == "{path/to=名称, retries=6, timeout=5}"

        self.admin.rollBack(release)
        assert self.reader.published() == "{path/to=名称, retries=3, timeout=1}"
        assert "retries=3" in self.cluster.muster("appconfig", "get", "shop/application.properties")

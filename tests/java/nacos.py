"""The three generations of Nacos's client for Java. The first uses HTTP and UDP, and the others use gRPC."""

from init_cluster import InitAgent, InitCluster
from jvm import ClientJvm, JavaObject
from support import Machine, eventually

RULES = """
service_prefix ""         { policy = "write" }
appconfig_prefix "shop/"  { policy = "write" }
key_prefix "nacos/locks/" { policy = "write" }
"""
PASSWORD = "correct-horse"


class NacosScenarios:
    def __init__(self, machine: Machine) -> None:
        self.cluster = cluster = InitCluster(machine)
        self.agents = [cluster.add_client(name, "ports { nacos = 8848 }") for name in ("a", "b")]
        cluster.muster("namespace", "create", "-name=dev")
        self.token = cluster.create_token("shop", f'{RULES} namespace "dev" {{ {RULES} }}')
        for user in ("shop", "provisioned"):
            self.set_user("create", user)
        classes = {"nacos1": "NacosClient", "nacos2": "NacosClient", "nacos3": "Nacos3Client"}
        self.jvms = [ClientJvm(machine, profile, name) for profile, name in classes.items()]
        self.providers = [self.connect(jvm, self.agents[0]) for jvm in self.jvms]
        self.callers = [self.connect(jvm, self.agents[1]) for jvm in self.jvms]

    def test_all_generations_follow_each_others_instances(self) -> None:
        self.register_and_subscribe("pay")
        for port, provider in enumerate(self.providers, 1):
            provider.deregister("pay", port)
            self.expect_push("pay", [1, 2, 3][port:])

    def test_clients_over_grpc_read_compressed_lists(self) -> None:
        ports = list(range(1, 11))
        for caller in self.callers[1:]:
            service, before = f"long-{caller.jvm.name}", self.agents[1].compressed_lists()
            caller.subscribe(service)
            for port in ports:
                self.providers[0].register(service, port)
            caller.expect(ports, "pushed", service)
            assert self.agents[1].compressed_lists() > before, caller.jvm.name

    def test_all_generations_follow_each_others_files(self) -> None:
        for caller in self.callers:
            caller.listen("pay.yml")
        for provider in self.providers:
            content = f"名称: {provider.jvm.name}"
            assert provider.publish("pay.yml", content) == "true"
            assert provider.read("pay.yml") == content
            self.expect_push("pay.yml", content)
        assert self.providers[0].remove("pay.yml") == "true"
        self.expect_push("pay.yml", "removed")

    def test_subscribers_get_no_empty_list_while_the_only_instance_registers_again(self) -> None:
        for provider in self.providers:
            service = f"again-{provider.jvm.name}"
            provider.register(service, 1)
            for caller in self.callers:
                caller.expect([1], "instances", service)
                caller.subscribe(service)
            self.expect_push(service, [1])
            for _ in range(10):
                provider.registerAgain(service, 1)
            # All earlier pushes arrive before that of this instance.
            self.providers[self.providers.index(provider) - 1].register(service, 2)
            self.expect_push(service, [1, 2])
            empty = [caller.emptyPushes(service) for caller in self.callers]
            assert empty == ["0", "0", "0"], f"empty lists of {service}: {empty}"

    def test_an_instance_stays_while_any_connection_holds_it(self) -> None:
        for first in self.providers[1:]:
            service, caller = f"shared-{first.jvm.name}", self.callers[1]
            second = self.connect(first.jvm, self.agents[1])
            for client, other in ((first, "first"), (second, "second")):
                client.register(f"{service}-{other}", 1)
                client.register(service, 1)
            caller.expect([1], "instances", f"{service}-second")
            # The second connection has taken the row over, so the agent of the first one writes another.
            self.expect_rows(service, 2)
            second.close()
            caller.expect([], "instances", f"{service}-second")
            assert caller.instances(service) == "[1]"
            first.deregister(service, 1)
            caller.expect([], "instances", service)

    def test_clients_with_an_access_key_and_a_namespace_get_changes(self) -> None:
        login = f"accessKey={self.token['AccessorID']}\nsecretKey={self.token['SecretID']}\nnamespace=dev"
        for jvm in self.jvms:
            self.check_and_close(self.connect(jvm, self.agents[0], login=login), "signed", "dev")

    def test_clients_keep_working_after_their_password_is_set_again(self) -> None:
        login = f"username=provisioned\npassword={PASSWORD}"
        clients = [self.connect(jvm, self.agents[0], login=login) for jvm in self.jvms]
        self.set_user("update", "provisioned")
        for client in clients:
            self.check_and_close(client, "provisioned", "default")

    def test_a_lock_has_one_holder_until_it_is_released_or_expires(self) -> None:
        first, second = self.providers[2], self.callers[2]
        assert first.lock("invoices", 600_000) == "true"
        assert second.lock("invoices", 600_000) == "false"
        assert first.unlock("invoices") == "true"
        assert second.lock("invoices", 3000) == "true"
        first.expect("true", "lock", "invoices", 3000)

    def test_fuzzy_watches_follow_the_matching_files_and_services(self) -> None:
        provider, watcher = self.providers[1], self.callers[2]
        provider.publish("cart-1.yml", "a: 1")
        provider.register("cart-1", 1)
        watcher.watchFiles("cart-*")
        watcher.watchServices("cart-*")
        watcher.expect("cart-1 cart-1.yml", "matches")
        for name in ("basket", "cart-2"):
            provider.publish(f"{name}.yml", "a: 1")
            provider.register(name, 1)
        provider.remove("cart-1.yml")
        provider.deregister("cart-1", 1)
        watcher.expect("cart-2 cart-2.yml", "matches")

    def test_instances_are_replaced_while_all_servers_are_down(self) -> None:
        self.register_and_subscribe("ship")
        with self.cluster.without(*self.cluster.servers):
            for port, provider in enumerate(self.providers, 1):
                provider.deregister("ship", port)
                provider.register("ship", port + 3)
            self.expect_push("ship", [4, 5, 6])
        eventually("the catalog has the new instances", lambda: self.catalog("ship") == [4, 5, 6])

    def test_clients_with_two_addresses_outlast_either_agent(self) -> None:
        clients = [self.connect(jvm, *self.agents) for jvm in self.jvms]
        for port, client in enumerate(clients, 1):
            client.register("moving", port)
        for number, agent in enumerate(self.agents):
            # The end of this instance shows that the dead agent's leases have expired.
            (self.providers, self.callers)[number][1].register(f"only-{agent.name}", 1)
            with self.cluster.without(agent):
                eventually("the instance with one address is gone", lambda: not self.catalog(f"only-{agent.name}"))
                assert self.catalog("moving") == [1, 2, 3]

    def set_user(self, action: str, name: str) -> None:
        self.cluster.muster("acl", "user", action, f"-name={name}", "-policy-name=shop", "-password-file=-", stdin=PASSWORD)

    def connect(self, jvm: ClientJvm, *agents: InitAgent, login: str = f"username=shop\npassword={PASSWORD}") -> JavaObject:
        addresses = ",".join(f"{agent.ip}:8848" for agent in agents)
        client = jvm.new(f"serverAddr={addresses}\n{login}")
        client.expect("UP UP", "status")
        return client

    def register_and_subscribe(self, service: str) -> None:
        for port, (provider, caller) in enumerate(zip(self.providers, self.callers), 1):
            caller.subscribe(service)
            provider.register(service, port)
        self.expect_push(service, [1, 2, 3])

    def expect_rows(self, service: str, count: int) -> None:
        path = f"/v1/catalog/service/{service}"
        eventually(f"{service} has {count} rows", lambda: len(self.agents[0].get(path)) == count)

    def expect_push(self, name: str, wanted: object) -> None:
        for caller in self.callers:
            caller.expect(wanted, "pushed", name)

    def check_and_close(self, client: JavaObject, prefix: str, namespace: str) -> None:
        """Checks that a client can register, and gets the changes of a file."""
        name = f"{prefix}-{client.jvm.name}"
        try:
            client.register(name, 1)
            client.expect([1], "instances", name)
            client.listen(name)
            for content in ("old", "new"):
                self.cluster.muster("appconfig", "publish", f"-namespace={namespace}", f"shop/{name}", content)
                client.expect(content, "pushed", name)
        finally:
            client.close()

    def catalog(self, service: str) -> list[int]:
        rows = self.cluster.servers[0].get(f"/v1/health/service/{service}?passing&consistent")
        return sorted(row["Service"]["Port"] for row in rows)

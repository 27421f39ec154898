"""jetcd, the client of etcd for Java."""

from init_cluster import InitCluster
from jvm import ClientJvm
from support import Machine

# Exceeds the number of streams that one connection may have at a time. jetcd opens one for each watch.
WATCHES = 10_400


class JetcdScenarios:
    def __init__(self, machine: Machine) -> None:
        self.cluster = InitCluster(machine)
        token = self.cluster.create_token("keys", 'key_prefix "" { policy = "write" }')["SecretID"]
        agent = self.cluster.add_client("a", f'ports {{ etcd = 2379 }}\netcd {{ token = "{token}" }}')
        self.endpoint = f"http://{agent.ip}:2379"
        self.jvm = ClientJvm(machine, "jetcd", "JetcdClient")

    def test_a_watch_and_a_lock_outlast_the_leader(self) -> None:
        holder, waiter = self.jvm.new(self.endpoint), self.jvm.new(self.endpoint)
        holder.requestLock("invoices")
        holder.expect("true", "hasLock")
        waiter.requestLock("invoices")
        waiter.watch("colour")
        holder.put("colour", "red")
        with self.cluster.without(self.cluster.leader()):
            holder.put("colour", "blue")
            waiter.expect("red blue", "watched")
            assert (holder.hasLock(), waiter.hasLock()) == ("true", "false")
            holder.revokeLease()
            waiter.expect("true", "hasLock")

    def test_closed_watches_do_not_use_up_the_connection(self) -> None:
        client = self.jvm.new(self.endpoint)
        client.put("size", "large")
        for _ in range(WATCHES // 100):
            client.openAndCloseWatches("size", 100)
        assert client.get("size") == "large"

    def test_a_watch_continues_after_its_password_is_set_again(self) -> None:
        anonymous = self.jvm.new(self.endpoint)
        for user in ("root", "app"):
            anonymous.addUser(user, "secret", "shape")
        anonymous.requireLogins()
        root, app = (self.jvm.new(self.endpoint, user, "secret") for user in ("root", "app"))
        app.watch("shape")
        root.put("shape", "round")
        app.expect("round", "watched")
        root.setPassword("app", "secret")
        app.put("shape", "square")
        app.expect("round square", "watched")

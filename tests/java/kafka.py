"""Brokers of Kafka that log in with a certificate or with SASL, and protect their znodes."""

import json
from pathlib import Path

from init_cluster import InitCluster
from jvm import PORTS, ClientJvm, Jvm, wait_for_start
from support import NETWORK, Machine, eventually


class Broker(Jvm):
    def __init__(self, machine: Machine, number: int, zookeeper: str, *options: str) -> None:
        name, self.address = f"broker-{number}", f"127.0.0.1:{next(PORTS)}"
        settings = machine.folder / f"{name}.properties"
        settings.write_text(f"""
            broker.id={number}
            listeners=PLAINTEXT://{self.address}
            log.dirs={machine.folder / name}
            zookeeper.set.acl=true
            {zookeeper}
        """)
        super().__init__(machine, name, "test-java/kafka", [*options, "kafka.Kafka", str(settings)])
        wait_for_start(self, lambda: f"[KafkaServer id={number}] started" in self.log.read_text())


class KafkaScenarios:
    def __init__(self, machine: Machine) -> None:
        self.machine = machine
        self.cluster = cluster = InitCluster(machine)
        token = cluster.create_token("kafka", 'znode_prefix "/kafka" { policy = "write" }')["SecretID"]
        certificate, key = self.create_certificate("client", f"-additional-ipaddress={NETWORK}.11")
        settings = f"""
            ports {{ zookeeper = 2181 }}
            zookeeper {{
              token      = "{token}"
              listeners  = [{{ port = 2281, tls = true }}]
              sasl_users = {{ kafka = "secret" }}
            }}
            tls {{
              https {{ ca_file = "{cluster.authority}", cert_file = "{certificate}", key_file = "{key}", verify_incoming = true }}
            }}
        """
        self.agent = cluster.add_client("a", settings)
        keystore = machine.folder / "keystore.pem"
        keystore.write_text("".join(file.read_text() for file in self.create_certificate("cli")))
        zookeeper = f"""
            zookeeper.connect={self.agent.ip}:2281/kafka
            zookeeper.clientCnxnSocket=org.apache.zookeeper.ClientCnxnSocketNetty
            zookeeper.ssl.client.enable=true
            zookeeper.ssl.keystore.location={keystore}
            zookeeper.ssl.truststore.location={cluster.authority}
        """
        self.brokers = {number: Broker(machine, number, zookeeper) for number in (1, 2)}
        self.jvm = ClientJvm(machine, "kafka", "KafkaClient")
        addresses = ",".join(broker.address for broker in self.brokers.values())
        self.client = self.jvm.new(addresses, f"{self.agent.ip}:2181/kafka")

    def test_only_the_brokers_certificate_may_change_their_znodes(self) -> None:
        self.client.createTopic("orders", 2)
        assert self.client.schemes("/brokers/topics/orders") == "world x509"
        assert self.client.mayWrite("/brokers/topics/orders") == "false"

    def test_the_controller_stays_when_the_leader_is_killed_and_the_agent_restarts(self) -> None:
        controller = self.client.read("/controller")
        with self.cluster.without(self.cluster.leader()):
            self.client.createTopic("payments", 2)
        self.agent.restart()
        self.client.createTopic("refunds", 2)
        self.client.expect(controller, "read", "/controller")

    def test_the_other_broker_takes_over_when_the_controller_is_killed(self) -> None:
        self.client.produce("orders", "tea")
        self.brokers.pop(self.controller()).kill()
        eventually("a new controller", lambda: self.controller() in self.brokers)
        self.client.produce("orders", "milk")
        assert self.client.consume("orders") == "tea milk"

    def test_a_broker_protects_its_znodes_with_sasl(self) -> None:
        jaas, zookeeper = self.machine.folder / "jaas.conf", f"{self.agent.ip}:2181/kafka-sasl"
        module = "org.apache.zookeeper.server.auth.DigestLoginModule"
        jaas.write_text(f'Client {{ {module} required username="kafka" password="secret"; }};')
        broker = Broker(self.machine, 3, f"zookeeper.connect={zookeeper}", f"-Djava.security.auth.login.config={jaas}")
        client = self.jvm.new(broker.address, zookeeper)
        client.createTopic("orders", 1)
        assert client.schemes("/brokers/topics/orders") == "sasl world"
        assert client.mayWrite("/brokers/topics/orders") == "false"

    def controller(self) -> int:
        return json.loads(self.client.read("/controller"))["brokerid"]

    def create_certificate(self, kind: str, *options: str) -> tuple[Path, Path]:
        """Returns the files with a new certificate and its key."""
        authority, folder = self.cluster.authority, self.machine.folder
        key = authority.with_name("consul-agent-ca-key.pem")
        self.cluster.muster("tls", "cert", "create", f"-{kind}", f"-ca={authority}", f"-key={key}", *options)
        return folder / f"dc1-{kind}-consul-0.pem", folder / f"dc1-{kind}-consul-0-key.pem"

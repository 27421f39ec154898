"""Dubbo on ZooKeeper, with the manual's settings and a token for each application."""

import json
import re
from pathlib import Path

from init_cluster import InitAgent, InitCluster
from jvm import PORTS, Jvm, wait_for_start
from support import PATIENCE, Machine, eventually

PAGE = Path(__file__).resolve().parents[2] / "docs/protocols/zookeeper.md"
SECTION = PAGE.read_text().split("\n## Dubbo\n")[1]
SETTINGS, RULES, ADDRESS_SETTING = re.findall(r"```\w+\n(.*?)\n```", SECTION, re.DOTALL)[:3]
# A second port, which is as in ZooKeeper and has znodes of its own.
USUAL_LISTENER = 'zookeeper { listeners = [{ port = 2182, namespace = "usual", creator_means_rules = false }] }'


class DubboJvm(Jvm):
    """An instance of DubboApplication.java with a new token."""

    def __init__(self, name: str, agent: InitAgent, arguments: list[str], registry_port: int = 2181) -> None:
        self.cluster = agent.cluster
        self.token = json.loads(self.cluster.muster("acl", "token", "create", "-policy-name=dubbo", "-format=json"))
        setting = ADDRESS_SETTING.replace("${MUSTER_TOKEN}", self.token["SecretID"])
        setting = setting.replace("${MUSTER_HOST}:2181", f"{agent.ip}:{registry_port}")
        super().__init__(self.cluster.machine, name, "test-java/dubbo", [f"-D{setting}", *arguments])

    def wait(self) -> None:
        wait_for_start(self, lambda: "application started" in self.log.read_text())

    def delete_token(self) -> None:
        self.cluster.muster("acl", "token", "delete", f"-id={self.token['AccessorID']}")


class Provider(DubboJvm):
    def __init__(self, agent: InitAgent, registry_port: int = 2181) -> None:
        self.port = next(PORTS)
        super().__init__(f"provider-{self.port}", agent, ["DubboApplication", str(self.port)], registry_port)

    def stop(self) -> None:
        """Dubbo deregisters by itself, and waits before it closes its port."""
        self.process.terminate()
        self.process.wait(PATIENCE)


class Consumer(DubboJvm):
    """Finds providers by their application, as Dubbo 3 does, or by their interface, as Dubbo 2 does."""

    def __init__(self, agent: InitAgent, mode: str) -> None:
        option = f"-Ddubbo.application.service-discovery.migration=FORCE_{mode}"
        super().__init__(f"consumer-{mode.lower()}", agent, [option, "DubboApplication"])

    def answers(self) -> list[int]:
        output = self.log.read_text()
        failures = re.findall("^call failed: .*", output, re.MULTILINE)
        assert not failures, failures[:3]
        return [int(port) for port in re.findall(r"^answer from (\d+)\n", output, re.MULTILINE)]

    def expect(self, *providers: Provider) -> None:
        """Waits until 30 further calls have reached exactly these providers. No call may ever have failed."""
        start, wanted = len(self.answers()), {provider.port for provider in providers}

        def has_reached() -> bool:
            latest = self.answers()[start:][-30:]
            return len(latest) == 30 and set(latest) == wanted

        eventually(f"{self.log.stem} calls {wanted}", has_reached)


class DubboScenarios:
    """One server, and a client agent each for providers and consumers."""

    def __init__(self, machine: Machine) -> None:
        self.cluster = cluster = InitCluster(machine, servers=1)
        cluster.muster("namespace", "create", "-name=usual")
        cluster.muster("acl", "policy", "create", "-name=dubbo", f'-rules={RULES}\nnamespace "usual" {{ {RULES} }}')
        self.agents = [cluster.add_client(name, f"{SETTINGS}\n{USUAL_LISTENER}") for name in ("a", "b")]

        self.provider = Provider(self.agents[0])
        self.provider.wait()
        self.consumers = [Consumer(self.agents[1], mode) for mode in ("APPLICATION", "INTERFACE")]
        for consumer in self.consumers:
            consumer.wait()

    def test_applications_with_their_own_tokens_call_each_other(self) -> None:
        self.expect(self.provider)
        for program in (*self.agents, self.provider, *self.consumers):
            assert "NoAuth" not in program.log.read_text(), program.log

    def test_the_token_that_has_created_all_znodes_is_replaced_under_calls(self) -> None:
        old, self.provider = self.provider, Provider(self.agents[0])
        self.provider.wait()
        self.expect(old, self.provider)
        old.stop()
        old.delete_token()
        self.expect(self.provider)

    def test_the_consumers_agent_restarts(self) -> None:
        self.agents[1].restart()
        old, self.provider = self.provider, Provider(self.agents[0])
        self.provider.wait()
        self.expect(old, self.provider)
        old.stop()
        self.expect(self.provider)

    def test_another_listener_refuses_a_second_token_and_the_log_says_why(self) -> None:
        Provider(self.agents[0], 2182).wait()
        second = Provider(self.agents[0], 2182)
        wait_for_start(self.agents[0], lambda: "zookeeper.creator_means_rules" in self.agents[0].log.read_text())
        eventually("the second provider gets NoAuth", lambda: "NoAuth" in second.log.read_text())

    def expect(self, *providers: Provider) -> None:
        for consumer in self.consumers:
            consumer.expect(*providers)

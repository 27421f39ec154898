"""Plays one scenario with real agents, and records its history."""

import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from math import inf
from threading import Event, Thread

from support import eventually

from agents import Cluster
from callers import FILE, ask, questions
from drawing import FAULTS
from faults import fault
from run_history import LEASE, Answer, History, Instance, Period
from run_judging import AGENT_SERVICES, SETTLE
from providers import PROGRAMS

ASK_EVERY = 2
# Seconds after a change until a stale answer is sure to be judged.
OBSERVE = SETTLE + 2 * ASK_EVERY


class Run:
    def __init__(self, cluster: Cluster) -> None:
        self.cluster, self.scenario = cluster, cluster.scenario
        self.history, self.origin, self.finished = History(), time.monotonic(), Event()
        self.programs = [name for name in self.scenario.providers if name in PROGRAMS]

    def play(self) -> History:
        self.prepare()
        asked = list(questions(self.cluster))
        for caller, subject in asked:
            eventually(f"{caller} finds {subject}", lambda: self.is_current(caller, subject))
        with ThreadPoolExecutor(len(asked)) as pool:
            callers = [pool.submit(self.keep_asking, *question, n / len(asked)) for n, question in enumerate(asked)]
            try:
                # Agents write answers to their disks with a delay.
                time.sleep(5)
                self.play_events()
                self.publish()
                time.sleep(OBSERVE)
                self.note_exits()
            finally:
                self.finished.set()
        for future in callers:
            future.result()
        return self.history

    def play_events(self) -> None:
        with ExitStack() as faults:
            for event in self.scenario.events:
                period = Period(event.kind, self.now())
                self.history.periods.append(period)
                if event.kind in FAULTS:
                    faults.enter_context(fault(self.cluster, event.kind))
                else:
                    self.change(event.kind)
                    period.end = self.now()
                time.sleep(event.pause)
                self.note_exits()
            time.sleep(OBSERVE - self.scenario.events[-1].pause + (LEASE if self.scenario.has("crash") else 0))
        self.note_exits()
        for agent in self.cluster.agents:
            if agent.has_exited():
                agent.start()
        for period in self.history.periods:
            period.end = min(period.end, self.now())

    def change(self, kind: str) -> None:
        match kind:
            case "provider-restart":
                self.cluster.provider.restart()
            case "caller-restart":
                self.cluster.caller.restart()
            case "revocation":
                self.cluster.admin.send("DELETE", f"/v1/acl/token/{self.cluster.accessors['revoked']}")
            case "crash":
                for name in self.programs:
                    instance = self.running(name)[0]
                    instance.crashed, instance.stopped = True, self.now()
            case "deployment":
                old = [instance for name in self.programs for instance in self.running(name)]
                self.start_programs()
                time.sleep(4)
                for instance in old:
                    instance.stopped = self.now()
            case _:
                raise ValueError(f"unknown change: {kind}")

    def prepare(self) -> None:
        self.start_programs()
        if "external" in self.scenario.providers:
            self.register_external("external", "dc1")
        if self.scenario.has("dc2"):
            self.register_external("remote", "dc2")
        for name in (*self.scenario.providers, "remote"):
            service = {"Service": name, "Failover": {"Datacenters": ["dc2"] if name == "remote" else []}}
            self.cluster.create("POST", "/v1/query", "/v1/query", {"Name": name, "Service": service})
        self.add("certificate", "sidecar")
        self.publish()

    def start_programs(self) -> None:
        """Starts new instances, and gives them some time to register."""
        cluster, started, deadline = self.cluster, [], self.now() + SETTLE
        # A crash must leave an instance, so that an empty answer is always wrong.
        for name in self.programs * (2 if self.scenario.has("crash") else 1):
            agents = [cluster.provider]
            if not self.scenario.has("clients") and name not in AGENT_SERVICES:
                agents += [server for server in cluster.servers if server is not cluster.provider]
            provider = PROGRAMS[name](
                self.add(name), [cluster.client(agent, "provider", timeout=4) for agent in agents]
            )
            Thread(target=provider.run, daemon=True).start()
            started.append(provider)
        for provider in started:
            provider.registered.wait(max(0, deadline - self.now()))

    def register_external(self, name: str, datacenter: str) -> None:
        address = self.add(name).value
        service = {"Service": name, "Address": address, "Port": 80}
        body = {"Datacenter": datacenter, "Node": "database", "Address": address, "Service": service}
        path = f"/v1/catalog/register?ns={self.cluster.namespace_of(name)}"
        eventually(f"{name} is registered", lambda: self.cluster.admin.send("PUT", path, body))

    def publish(self) -> None:
        """Replaces the file. After the repair, this also shows that writes work again."""
        old, new = self.running("file"), self.add("file", f"release-{len(self.history.instances)}")
        for release in old:
            release.stopped = new.started
        eventually("the file is published", lambda: self.cluster.admin.send("POST", f"{FILE}&content={new.value}"))

    def keep_asking(self, caller: str, subject: str, phase: float) -> None:
        time.sleep(phase * ASK_EVERY)
        while not self.finished.wait(ASK_EVERY):
            asked = self.now()
            try:
                values, index = ask(self.cluster, caller, subject)
                answer = Answer(caller, subject, asked, self.now(), frozenset(values), index)
            except OSError as error:
                answer = Answer(caller, subject, asked, self.now(), error=str(error))
            self.history.answers.append(answer)

    def is_current(self, caller: str, subject: str) -> bool:
        return set(ask(self.cluster, caller, subject)[0]) == {instance.value for instance in self.running(subject)}

    def add(self, subject: str, value: str = "") -> Instance:
        instances = self.history.instances
        instances.append(Instance(subject, value or f"10.99.1.{len(instances) + 1}", self.now()))
        return instances[-1]

    def running(self, subject: str) -> list[Instance]:
        return [
            instance for instance in self.history.instances if instance.subject == subject and instance.stopped == inf
        ]

    def note_exits(self) -> None:
        for agent in self.cluster.agents:
            if agent.has_exited():
                self.history.exits.setdefault(agent.name, self.now())

    def now(self) -> float:
        return round(time.monotonic() - self.origin, 3)

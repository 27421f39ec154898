"""The recipes of Apache Curator. Recipes.java has the clients and their checks."""

import subprocess
import time
from pathlib import Path

from support import PATIENCE, Program, eventually

from .servers import CLASS_PATH, java, zookeeper_servers

# Seconds for which a killed program stays away.
ABSENCE = 3


class CuratorOnZooKeeperScenarios:
    def __init__(self, machine):
        self.machine, self.servers = machine, zookeeper_servers(machine)
        sources = Path(__file__).parent.glob("*.java")
        subprocess.run(["javac", "-nowarn", "-proc:none", "-cp", CLASS_PATH, "-d", machine.folder, *sources], check=True)

    def test_curators_recipes_work(self):
        self.finish(self.start("Recipes"))

    def test_curators_recipes_stay_correct_while_agents_and_leaders_are_killed(self):
        stop = self.machine.folder / "stop"
        clients = self.start("RecipesWithFaults", stop)
        eventually("the clients work", lambda: "started" in clients.log.read_text() or clients.process.poll() is not None)
        for ip in self.servers.programs:
            for absence in (self.servers.without_leader, lambda: self.servers.without(ip)):
                with absence():
                    time.sleep(ABSENCE)
                time.sleep(1)
        stop.touch()
        self.finish(clients)

    def start(self, main, *arguments):
        log = "-Dorg.slf4j.simpleLogger.defaultLogLevel=error"
        return Program(self.machine, main, java(log, main, ",".join(self.servers.endpoints), *arguments, classes=self.machine.folder))

    def finish(self, clients):
        code, log = clients.process.wait(2 * PATIENCE), clients.log.read_text()
        assert code == 0, log[-4000:]
        print(*(f"        {line}" for line in log.splitlines() if line.startswith("passed")), sep="\n")

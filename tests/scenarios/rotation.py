"""Chooses the agent for each request, as the stock clients do."""

from collections.abc import Iterator
from random import Random

import history
from agents import Agent, Cluster
from drawing import MOVING_CALLERS
from wire import Client


class Rotation:
    """Clients of Nacos, Eureka, Polaris and xDS have the list of servers, unless their machine has a client agent."""

    def __init__(self, cluster: Cluster, home: Agent, protocol: str, role: str, address: str, timeout: float) -> None:
        has_list = protocol in MOVING_CALLERS and home in cluster.servers
        agents = cluster.servers if has_list else [home]
        self.clients = [(agent.name, cluster.client(agent, role, timeout, address)) for agent in agents]
        self.position, self.random = agents.index(home), Random(f"{cluster.scenario.seed} {address}")
        self.moves = "on-error" if protocol in MOVING_CALLERS else "never"
        if protocol in cluster.scenario.balanced:
            self.moves = "each-request"

    def describe(self, **times: float) -> history.Client:
        return history.Client([name for name, _ in self.clients], self.moves, **times)

    def attempts(self) -> Iterator[tuple[str, Client]]:
        """Yields each agent once, with its name. To ask for the next one means that the request has failed."""
        if self.moves == "each-request":
            self.position = self.random.randrange(len(self.clients))
        for _ in self.clients:
            yield self.clients[self.position]
            self.move_on()

    def move_on(self) -> None:
        self.position = (self.position + 1) % len(self.clients)

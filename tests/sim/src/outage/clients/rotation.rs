//! Chooses the agent for each request of a client.

use std::net::IpAddr;

use rt::Rng;

use crate::outage::scenario::{AgentId, Moves, Route};
use crate::outage::world::World;

/// The agents of a client, and the one that it uses now.
pub(super) struct Rotation {
    route: Route,
    client: IpAddr,
    at: usize,
    /// Number of agents that have failed the current request.
    failures: usize,
}

impl Rotation {
    pub(super) fn new(route: Route, client: IpAddr) -> Self {
        Self { route, client, at: 0, failures: 0 }
    }

    /// Returns where the next request goes.
    pub(super) fn address(&self, world: &World) -> IpAddr {
        match self.route.0 {
            Moves::Balanced => world.balancer_address(),
            _ => world.address(self.agent(world)),
        }
    }

    /// Returns the agent of the current request. Behind the load balancer, it is known only afterwards.
    pub(super) fn agent(&self, world: &World) -> AgentId {
        world.backend(self.client).unwrap_or(self.route.1[self.at % self.route.1.len()])
    }

    pub(super) fn on_success(&mut self, rng: &Rng) {
        self.failures = 0;
        if self.route.0 == Moves::EachRequest {
            self.at = rng.below(self.route.1.len() as u64) as usize;
        }
    }

    /// Moves to the next agent. Returns false if each agent has failed, so that the client should pause.
    pub(super) fn on_error(&mut self) -> bool {
        self.at += 1;
        self.failures = (self.failures + 1) % self.route.1.len();
        self.failures > 0
    }
}

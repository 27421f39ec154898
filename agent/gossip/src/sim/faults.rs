//! Changes the condition of nodes: starts, kills, freezes or stalls them.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use model::Name;

use super::node::{Delivery, SimNode};
use super::{Sim, config};
use crate::config::GossipConfig;
use crate::context::DriverAction;
use crate::core::Core;

/// Maximum difference between the clocks of two nodes.
const CLOCKS_APART: Duration = Duration::from_secs(1_000);
/// Difference between the generations of two starts of a node. In production, the difference is the
/// time between the starts in milliseconds.
const GENERATION_STEP: u64 = 1_000;

impl Sim {
    /// Starts another node, which does not know any other node yet.
    pub fn add(&mut self) -> usize {
        self.add_as(config(self.nodes.len()))
    }

    /// Like [`Sim::add`], but with this configuration.
    pub fn add_as(&mut self, config: GossipConfig) -> usize {
        let index = self.nodes.len();
        let clock = self.rng.jitter(CLOCKS_APART);
        let node = self.boot(config, GENERATION_STEP, 0, clock, self.now + clock);
        self.nodes.push(node);
        self.started(index);
        index
    }

    /// Creates a network of `count` nodes that have known each other for a while. This is many
    /// times faster than letting the nodes join.
    pub fn settled(seed: u64, count: usize) -> Self {
        let mut sim = Self::new(seed);
        let mut entries = Vec::new();
        let mut begins = Vec::new();
        for index in 0..count {
            // Start the nodes at different times within a probe period. Otherwise, all would probe
            // at the same moment.
            let ago = sim.rng.jitter(Duration::from_secs(1));
            let clock = sim.rng.jitter(CLOCKS_APART);
            let begin = sim.now + clock - ago;
            let mut node = sim.boot(config(index), GENERATION_STEP, 0, clock, begin);
            entries.append(&mut node.core.entries(begin));
            sim.nodes.push(node);
            begins.push(begin);
        }
        for (index, begin) in begins.into_iter().enumerate() {
            let node = &mut sim.nodes[index];
            node.core.merge(begin, 0, entries.clone());
            while let Some(at) = node.core.deadline().filter(|at| *at <= sim.now + node.clock) {
                node.core.on_time(at);
            }
            // Drop the effects of these calls, except for the published list of members.
            let mut effects = std::iter::from_fn(|| node.core.effect());
            let published = effects.by_ref().filter_map(|effect| match effect {
                DriverAction::Publish(members) => Some(members),
                _ => None,
            });
            let members = published.last().unwrap_or_default();
            sim.started(index);
            sim.published(index, members);
        }
        sim
    }

    fn boot(
        &self,
        config: GossipConfig,
        generation: u64,
        life: u32,
        clock: Duration,
        now: Duration,
    ) -> SimNode {
        let rng = rt::Rng::from_seed(self.rng.u64());
        SimNode::new(Core::new(config, generation, rng, now), generation, life, clock)
    }

    fn started(&mut self, index: usize) {
        self.hosts.insert(self.nodes[index].addr, index);
        let GossipConfig { pool, node_id, .. } = &self.nodes[index].core.context.config;
        self.views.start(index, *pool, *node_id);
        self.settle(index, Duration::ZERO);
    }

    /// Restarts a stopped node with a higher generation.
    pub fn restart(&mut self, index: usize) {
        self.restart_as(index, config(index), GENERATION_STEP);
    }

    /// Like [`Sim::restart`], but with this configuration. The generation increases by
    /// `generations`.
    pub fn restart_as(&mut self, index: usize, config: GossipConfig, generations: u64) {
        let last = &self.nodes[index];
        let (generation, life, clock) = (last.generation + generations, last.life + 1, last.clock);
        let traffic = last.traffic;
        self.nodes[index] = self.boot(config, generation, life, clock, self.now + clock);
        self.nodes[index].traffic = traffic;
        self.started(index);
    }

    /// Lets the node `index` contact the node `at`. The result is stored under the returned token.
    pub fn join(&mut self, index: usize, at: usize) -> u64 {
        self.contact(index, self.nodes[at].addr)
    }

    /// Like [`Sim::join`], but with the address of the other node.
    pub fn contact(&mut self, index: usize, to: SocketAddr) -> u64 {
        self.with(index, |core, now| core.join(now, to, None))
    }

    /// Like [`Sim::contact`], if only the node with this id may answer.
    pub fn contact_node(&mut self, index: usize, to: SocketAddr, node: model::NodeId) -> u64 {
        self.with(index, |core, now| core.join(now, to, Some(node)))
    }

    /// Changes a node's tags.
    pub(crate) fn set_tags(&mut self, index: usize, tags: BTreeMap<Name, Name>) {
        self.with(index, |core, _| core.context.set_own_tags(tags.into()));
    }

    /// Makes a node leave. [`Sim::has_left`] returns true once the node's process may end.
    pub fn leave(&mut self, index: usize) {
        self.with(index, |core, now| core.leave(now));
    }

    /// Returns whether the node has announced its leave for long enough, so that its process may
    /// end.
    pub fn has_left(&self, index: usize) -> bool {
        self.nodes[index].left
    }

    /// Kills the process, as SIGKILL does. Its host still runs, and refuses packets to the closed
    /// port.
    pub fn kill(&mut self, index: usize) {
        self.nodes[index].up = false;
        self.views.stop(index);
        for stream in std::mem::take(&mut self.nodes[index].streams) {
            self.refuse(index, stream);
        }
    }

    /// Stops the whole machine. It then answers nothing, not even with a refusal.
    pub fn kill_machine(&mut self, index: usize) {
        self.nodes[index].host_up = false;
        self.kill(index);
    }

    /// Stops the process, as SIGSTOP does. The process then handles its timers late, and its
    /// sockets fill up.
    pub fn freeze(&mut self, index: usize) {
        self.nodes[index].frozen = true;
    }

    /// Continues a stopped process.
    pub fn thaw(&mut self, index: usize) {
        self.nodes[index].frozen = false;
        self.plan(index);
    }

    /// Holds back all traffic between the process and its network, in both directions, while the
    /// process's timers continue. The traffic is queued.
    pub fn stall(&mut self, index: usize) {
        self.nodes[index].stalled = true;
    }

    /// Ends [`Sim::stall`] and delivers the queued traffic.
    pub fn unstall(&mut self, index: usize) {
        self.nodes[index].stalled = false;
        for departure in std::mem::take(&mut self.nodes[index].outbox) {
            self.depart(index, Duration::ZERO, departure);
        }
        self.plan(index);
    }

    /// Delivers a replayed or forged datagram to a node.
    pub fn play(&mut self, to: usize, datagram: Vec<u8>) {
        self.later(Duration::from_millis(1), to, Delivery::Datagram(datagram));
    }

    /// Slows a node down: each datagram, each exchange and each check of the timers takes this much
    /// processor time.
    pub fn slow(&mut self, index: usize, cost: Duration) {
        self.nodes[index].cost = cost;
    }
}

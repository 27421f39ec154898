//! Simulates a network of cores in a single thread and in virtual time. A run is determined by its
//! seed, so every failure can be reproduced. Used by the unit tests here and by the scenarios in
//! tests/sim (feature `sim`).
//!
//! | file | purpose |
//! |---|---|
//! | `node` | a process: its core, the queues of its kernel, and its current faults |
//! | `network`, `cuts` | latency, loss, partitions and stream exchanges |
//! | `faults` | starting, killing, freezing and stalling processes |
//! | `keys` | encrypted pools and their keyrings |
//! | `views` | which state each node shows for every other one |
//! | `events` | the queue of future events |
//! | `large` | one member of a pool of thousands, for benchmarks |
//! | `target` | one member that receives millions of invalid packets, for fuzzing |

mod cuts;
mod events;
mod faults;
mod keys;
mod large;
mod network;
mod node;
mod target;
mod views;

use std::collections::{BTreeMap, BTreeSet};
use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use model::gossip::members::{MemberState, Members, MembershipError};
use rt::Rng;

pub use self::cuts::Cuts;
use self::events::{EventQueue, EventRank};
pub use self::keys::config_with_keys;
#[cfg(test)]
pub(crate) use self::keys::key;
pub use self::large::LargePoolMember;
pub use self::node::Traffic;
use self::node::{Delivery, Departure, SimNode};
pub use self::target::FuzzTarget;
use self::views::MemberViews;
pub use self::views::{StateChange, node_id};
use crate::config::{GossipConfig, PoolSecurity, TOMBSTONE_TIMEOUT};
use crate::core::Core;
use crate::handle::AnsweringNode;
use crate::keyring::query;
use crate::pool::PoolKind;
use crate::sync::merge;
use crate::timing::Timing;
use crate::wire::exchange::SyncEntry;
use crate::wire::identity::Id;

impl Core {
    /// The node's current identity.
    pub(crate) fn own(&self) -> Id {
        self.context.own()
    }

    /// Merges the entries of another node's member table into this node's table.
    pub(crate) fn merge(&mut self, now: Duration, ltime: u64, entries: Vec<SyncEntry>) {
        self.at(now, |core| merge::merge(&mut core.context, ltime, entries));
    }

    /// Returns everything that this node knows about members.
    pub(crate) fn entries(&mut self, now: Duration) -> Vec<SyncEntry> {
        self.at(now, |core| merge::entries(&mut core.context, |_| true))
    }
}

/// Returns how long a member may be silent before it is marked as failed, in a pool of this size.
/// `confirmed` is the number of other members that get no answer from it either.
pub fn silence_allowed(timing: &Timing, members: usize, confirmed: usize) -> Duration {
    timing.suspicion_timeout(members).after(confirmed)
}

/// A simulated network. Its nodes may be in several pools. But the functions that consider all
/// running nodes, such as [`Sim::all_know_all`], expect a single pool.
pub struct Sim {
    /// The virtual time. Only [`Sim::run`] and [`Sim::run_until`] change it.
    pub now: Duration,
    /// Probability that a datagram is lost.
    pub loss: f64,
    /// Maximum additional delay of a datagram. A random part of it is added to the latency of 0.25
    /// to 0.75 ms.
    pub jitter: Duration,
    /// Additional latency between nodes of different datacenters.
    pub distance: Duration,
    /// Probability that a datagram between nodes of different datacenters is lost. Applies if it is
    /// higher than `loss`.
    pub distant_loss: f64,
    /// The partitions: which nodes cannot reach each other.
    pub cut: Cuts,
    /// Whether the sender of a packet that `cut` blocks gets a refusal, as from a closed port. Some
    /// firewalls do this.
    pub cut_refuses: bool,
    /// Nodes that neither send nor receive datagrams, although their streams work.
    pub without_udp: BTreeSet<usize>,
    /// Nodes that can neither open nor accept streams.
    pub without_tcp: BTreeSet<usize>,
    /// Nodes whose own firewall refuses every packet that they send.
    pub walled: BTreeSet<usize>,
    /// A recording of all datagrams, each as sender, receiver and bytes. `None` if recording is
    /// off.
    pub overheard: Option<Vec<(usize, usize, Vec<u8>)>>,
    /// Highest number of updates and broadcasts that were queued at one node.
    pub longest_queue: usize,
    /// All changes of a member's state that any node published.
    pub history: Vec<StateChange>,
    pub(crate) nodes: Vec<SimNode>,
    views: MemberViews,
    rng: Rng,
    events: EventQueue<SimEvent>,
    hosts: BTreeMap<SocketAddr, usize>,
    story: crc32fast::Hasher,
    /// Keyring requests on open streams, each with the node that asked and the member that has to
    /// reply.
    asked: BTreeMap<u64, (usize, query::KeyringTarget)>,
    streams: u64,
}

#[derive(Debug)]
enum SimEvent {
    Delivery(usize, Delivery),
    Turn(usize),
}

/// The configuration of the node with this index.
pub fn config(index: usize) -> GossipConfig {
    let host = u32::try_from(index + 1).expect("fewer nodes than addresses");
    let address = SocketAddr::new(Ipv4Addr::from(0x0a00_0000 + host).into(), 8301);
    GossipConfig {
        pool: PoolKind::Lan,
        node_id: node_id(index),
        node_name: format!("n{index}"),
        datacenter: "dc1".to_owned(),
        label: String::new(),
        bind: address,
        advertise: address,
        tags: BTreeMap::from([("role".into(), "node".into()), ("dc".into(), "dc1".into())]),
        data_dir: Some("/nowhere".into()),
        rejoin_after_leave: false,
        reconnect_timeout: Duration::from_secs(72 * 3600),
        tombstone_timeout: TOMBSTONE_TIMEOUT,
        timing: Timing::lan(),
        security: PoolSecurity::default(),
    }
}

impl Sim {
    /// Creates a network without nodes.
    pub fn new(seed: u64) -> Self {
        Self {
            now: Duration::from_secs(1_000),
            loss: 0.0,
            jitter: Duration::ZERO,
            distance: Duration::ZERO,
            distant_loss: 0.0,
            cut: Cuts::default(),
            cut_refuses: false,
            without_udp: BTreeSet::new(),
            without_tcp: BTreeSet::new(),
            walled: BTreeSet::new(),
            overheard: None,
            longest_queue: 0,
            history: Vec::new(),
            nodes: Vec::new(),
            views: MemberViews::default(),
            rng: Rng::from_seed(seed),
            events: EventQueue::default(),
            hosts: BTreeMap::new(),
            story: crc32fast::Hasher::new(),
            asked: BTreeMap::new(),
            streams: 0,
        }
    }

    /// Creates a network of `count` nodes that have joined one after the other and all know each
    /// other.
    pub fn joined(seed: u64, count: usize) -> Self {
        Self::joined_with_keys(seed, count, &[])
    }

    /// Like [`Sim::joined`], but the nodes encrypt with these keys.
    pub fn joined_with_keys(seed: u64, count: usize, keys: &[u8]) -> Self {
        let mut sim = Self::new(seed);
        for index in 0..count {
            sim.add_as(config_with_keys(index, keys));
        }
        for index in 1..count {
            sim.join(index, 0);
        }
        sim.run_until(Duration::from_secs(30), "all know all", Sim::all_know_all);
        sim
    }

    /// Advances the time by `span`.
    pub fn run(&mut self, span: Duration) {
        let end = self.now + span;
        while let Some((at, event)) = self.events.pop(end) {
            self.now = self.now.max(at);
            match event {
                SimEvent::Delivery(to, arrival) => self.arrive(to, arrival),
                SimEvent::Turn(index) => {
                    // Ignore an outdated turn: the node's next turn may have been rescheduled
                    // since.
                    if self.nodes[index].wake == Some(at) {
                        self.nodes[index].wake = None;
                        self.turn(index);
                    }
                }
            }
        }
        self.now = end;
    }

    /// Advances the time until `condition` holds, and returns how long that took. Panics after
    /// `limit`.
    pub fn run_until(
        &mut self,
        limit: Duration,
        what: &str,
        condition: impl Fn(&Sim) -> bool,
    ) -> Duration {
        self.wait(limit, condition)
            .unwrap_or_else(|| panic!("{what}: not after {limit:?}\n{}", self.describe()))
    }

    /// Like [`Sim::run_until`], but returns `None` after `limit`.
    pub fn wait(&mut self, limit: Duration, condition: impl Fn(&Sim) -> bool) -> Option<Duration> {
        let start = self.now;
        while !condition(self) {
            if self.now >= start + limit {
                return None;
            }
            self.run(Duration::from_millis(20));
        }
        Some(self.now - start)
    }

    /// Runs one turn of the driver's loop: sockets, timers and exchanges, then the effects of the
    /// core.
    fn turn(&mut self, index: usize) {
        if self.nodes[index].next_turn(self.now) != Some(self.now) {
            return self.plan(index);
        }
        let (clock, cost) = (self.nodes[index].clock, self.nodes[index].cost);
        let begin = self.now + clock;
        let mut now = begin;
        while !self.nodes[index].stalled
            && let Some((arrived, bytes)) = self.nodes[index].socket.pop()
        {
            self.nodes[index].core.on_datagram(now, arrived + clock, &bytes);
            now += cost;
            while let Some((to, bytes)) = self.nodes[index].core.datagram() {
                self.depart(index, now - begin, Departure::Datagram { to, bytes });
            }
        }
        let node = &mut self.nodes[index];
        if node.core.deadline().is_some_and(|at| at <= now) {
            node.core.on_time(now);
            now += cost;
        }
        while !self.nodes[index].stalled
            && let Some(arrival) = self.nodes[index].streams.pop_front()
        {
            self.take(index, now, arrival);
            now += cost;
        }
        self.nodes[index].busy_until = self.now + (now - begin);
        self.settle(index, now - begin);
    }

    /// Schedules the node's next turn.
    fn plan(&mut self, index: usize) {
        let node = &mut self.nodes[index];
        if let Some(at) = node.next_turn(self.now)
            && node.wake.is_none_or(|planned| at < planned)
        {
            node.wake = Some(at);
            self.events.push(at, EventRank::Timer, SimEvent::Turn(index));
        }
    }

    /// Calls a function with a node's core, then carries out the effects that the call has
    /// produced.
    pub(crate) fn with<T>(
        &mut self,
        index: usize,
        act: impl FnOnce(&mut Core, Duration) -> T,
    ) -> T {
        let now = self.now + self.nodes[index].clock;
        let result = self.nodes[index].core.at(now, |core| act(core, now));
        self.settle(index, Duration::ZERO);
        result
    }

    /// Number of nodes that were ever started.
    pub fn count(&self) -> usize {
        self.nodes.len()
    }

    /// Returns the list of members that a node published last.
    pub fn members(&self, index: usize) -> &Members {
        &self.nodes[index].members
    }

    /// Returns the result of [`Sim::join`] or [`Sim::contact`]; `None` if the attempt is still
    /// running.
    pub fn join_result(
        &self,
        index: usize,
        token: u64,
    ) -> Option<&Result<AnsweringNode, MembershipError>> {
        self.nodes[index].joins.get(&token)
    }

    /// Returns whether node `by` knows the current run of node `of`, and not an earlier one.
    pub fn knows_run(&self, by: usize, of: usize) -> bool {
        let of = self.nodes[of].core.own();
        let known = self.nodes[by].core.context.table.get(&of.node);
        known.is_some_and(|known| known.id().same_run(&of))
    }

    /// Returns the state that node `by` shows for node `of`. `None` if `by` does not know `of`.
    pub fn state(&self, by: usize, of: usize) -> Option<MemberState> {
        self.views.state(by, of)
    }

    /// Returns whether every other running node shows this state for the node `of`.
    pub fn all_hold(&self, of: usize, state: MemberState) -> bool {
        self.views.all_hold(of, state)
    }

    /// Whether every running node shows every running node as alive.
    pub fn all_know_all(&self) -> bool {
        self.views.all_know_all()
    }

    /// Returns the share of pairs of running nodes in which the nodes know each other.
    pub fn known(&self) -> f64 {
        self.views.known()
    }

    /// Returns the false alarms. `truly` lists the nodes that really failed, and a published
    /// failure of any other node is a false alarm.
    pub fn false_failures(&self, truly: &[usize]) -> Vec<&StateChange> {
        let failed =
            |seen: &&StateChange| seen.state == MemberState::Failed && !truly.contains(&seen.of);
        self.history.iter().filter(failed).collect()
    }

    /// How often a node had to take a new identity since its start.
    pub fn renewals(&self, index: usize) -> u64 {
        self.nodes[index].core.own().generation - self.nodes[index].generation
    }

    /// The traffic of a node.
    pub fn traffic(&self, index: usize) -> Traffic {
        self.nodes[index].traffic
    }

    /// Returns a checksum of all datagrams so far, including their times, and of the requests on
    /// streams. Equal runs have equal checksums.
    pub fn story(&self) -> u32 {
        self.story.clone().finalize()
    }

    fn describe(&self) -> String {
        const SHOWN: usize = 20;
        let mut text = String::new();
        for (by, node) in self.nodes.iter().enumerate().filter(|(_, node)| node.up).take(SHOWN) {
            let list = &node.members.list;
            let others = list.iter().filter(|member| member.state != MemberState::Alive);
            let states: Vec<_> =
                others.map(|m| format!("{}={}", m.name, m.state.as_str())).collect();
            text += &format!("n{by}: knows {}, of them {}\n", list.len(), states.join(" "));
        }
        text
    }
}

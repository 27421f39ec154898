//! Carries datagrams and stream exchanges between the nodes.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use model::NodeId;
use model::gossip::members::Members;

use super::Sim;
use super::events::EventRank;
use super::node::{Delivery, Departure};
use crate::context::DriverAction;
use crate::failure::checking::CHECKS_MAX;
use crate::members::broadcast::{KINDS, QUEUE_MAX};

/// Size of the IP and UDP headers in bytes.
const HEADERS: u64 = 28;
/// Speed of streams in bytes per microsecond: about one gigabit per second.
const STREAM_RATE: u64 = 100;
/// Time after which TCP repeats a lost segment.
const RETRANSMIT: Duration = Duration::from_millis(200);
/// Maximum number of exchanges that wait for a process to accept them. Further exchanges get no
/// answer.
const BACKLOG_MAX: usize = 128;

impl Sim {
    /// Whether anything sent by `from` can reach `to`.
    pub(super) fn connected(&self, from: usize, to: usize) -> bool {
        self.nodes[to].host_up && !self.cut.blocks(from, to) && !self.walled.contains(&from)
    }

    fn streams_pass(&self, one: usize, other: usize) -> bool {
        let blocked = |node| self.without_tcp.contains(node);
        self.connected(one, other)
            && self.connected(other, one)
            && ![one, other].iter().any(blocked)
    }

    pub(super) fn index_of(&self, addr: SocketAddr) -> Option<usize> {
        self.hosts.get(&addr).copied()
    }

    /// Whether the additional latency and loss between datacenters apply to these two nodes.
    fn distant(&self, one: usize, other: usize) -> bool {
        let datacenter = |node: usize| &self.nodes[node].core.context.config.datacenter;
        (self.distance > Duration::ZERO || self.distant_loss > 0.0)
            && datacenter(one) != datacenter(other)
    }

    fn latency(&self, from: usize, to: usize) -> Duration {
        let distance = if self.distant(from, to) { self.distance } else { Duration::ZERO };
        let usual = Duration::from_micros(250 + self.rng.below(500));
        distance + usual + self.rng.jitter(self.jitter)
    }

    /// Decides whether a datagram or a segment is lost.
    fn loses(&self, from: usize, to: usize) -> bool {
        let distant = if self.distant(from, to) { self.distant_loss } else { 0.0 };
        self.rng.unit() < self.loss.max(distant)
    }

    /// Returns the time to open a stream and transfer this many bytes, including the repetition of
    /// lost segments.
    fn stream_latency(&self, from: usize, to: usize, bytes: usize) -> Duration {
        let lost = (0..4).filter(|_| self.loses(from, to)).count();
        let transfer = Duration::from_micros(bytes as u64 / STREAM_RATE);
        self.latency(from, to) * 3 + transfer + RETRANSMIT * u32::try_from(lost).unwrap_or(0)
    }

    pub(super) fn later(&mut self, after: Duration, to: usize, arrival: Delivery) {
        self.events.push(
            self.now + after,
            EventRank::Network,
            super::SimEvent::Delivery(to, arrival),
        );
    }

    /// Carries out the effects of a core. `spent` is the processor time that the node needed to
    /// produce the effects. It delays what the node sends.
    pub(super) fn settle(&mut self, index: usize, spent: Duration) {
        while let Some(effect) = self.nodes[index].core.effect() {
            let departure = match effect {
                DriverAction::Send { to, bytes } => Departure::Datagram { to, bytes },
                DriverAction::Dial { token, to, hello, state } => {
                    let limit = self.nodes[index].core.context.config.timing.stream_timeout;
                    self.nodes[index].dialing.insert(token);
                    self.answer(limit, index, token, Err(format!("no answer within {limit:?}")));
                    Departure::Request { token, to, hello, state }
                }
                DriverAction::Knock { node, to } => Departure::Knock { node, to },
                DriverAction::StreamKnock { node, to } => Departure::StreamKnock { node, to },
                DriverAction::StreamPing { to, frame, .. } => Departure::StreamPing { to, frame },
                DriverAction::Joined { token, result } => {
                    self.nodes[index].joins.insert(token, result);
                    continue;
                }
                DriverAction::Publish(members) => {
                    self.published(index, members);
                    continue;
                }
                DriverAction::Persist(peers) => {
                    self.nodes[index].peers = Some(peers);
                    continue;
                }
                DriverAction::Left => {
                    self.nodes[index].left = true;
                    continue;
                }
                DriverAction::Message { .. } => continue,
                DriverAction::DeliveredEvent(heard) => {
                    self.nodes[index].heard.push(heard);
                    continue;
                }
                DriverAction::Keys(order) => {
                    self.carry_out(index, order);
                    continue;
                }
                DriverAction::Rekeyed(_) => continue,
            };
            if self.nodes[index].stalled {
                self.nodes[index].outbox.push_back(departure);
            } else {
                self.depart(index, spent, departure);
            }
        }
        self.check_queues(index);
        self.plan(index);
    }

    /// Checks that the node's queues and open checks stay within their limits.
    fn check_queues(&mut self, index: usize) {
        let core = &self.nodes[index].core;
        let (checks, broadcasts, backlog) =
            (core.failure.checks.len(), core.context.broadcasts.len(), core.context.backlog());
        assert!(checks <= CHECKS_MAX, "n{index} asks {checks} members");
        assert!(broadcasts <= KINDS.len() * QUEUE_MAX, "n{index} has {broadcasts} broadcasts");
        let updates = backlog - broadcasts;
        assert!(updates <= core.context.table.len() + 1, "n{index} has {updates} updates");
        self.longest_queue = self.longest_queue.max(backlog);
    }

    /// Stores a new list of members that a node has published.
    pub(super) fn published(&mut self, index: usize, members: Arc<Members>) {
        let node = &mut self.nodes[index];
        let before = std::mem::replace(&mut node.members, members);
        let by = (index, node.core.context.config.pool);
        self.views.publish(self.now, by, &before, &node.members, &mut self.history);
    }

    pub(super) fn depart(&mut self, from: usize, spent: Duration, departure: Departure) {
        match departure {
            Departure::Datagram { to, bytes } => self.send(from, spent, to, bytes),
            Departure::Request { token, to, hello, state } => {
                self.request(from, spent, token, to, hello, state);
            }
            Departure::Knock { node, to } => self.knock(from, spent, node, to),
            Departure::StreamKnock { node, to } => self.knock_by_stream(from, spent, node, to),
            Departure::StreamPing { to, frame } => self.ping_by_stream(from, spent, to, frame),
        }
    }

    fn send(&mut self, from: usize, spent: Duration, to: SocketAddr, bytes: Vec<u8>) {
        assert!(bytes.len() <= 1_400, "datagram of {} bytes", bytes.len());
        self.story.update(&self.now.as_nanos().to_be_bytes());
        self.story.update(&bytes);
        let traffic = &mut self.nodes[from].traffic;
        traffic.datagrams += 1;
        traffic.datagram_bytes += bytes.len() as u64 + HEADERS;
        if let Some(to) = self.index_of(to)
            && !self.loses(from, to)
            && ![from, to].iter().any(|node| self.without_udp.contains(node))
            && self.connected(from, to)
        {
            if let Some(overheard) = &mut self.overheard {
                overheard.push((from, to, bytes.clone()));
            }
            let latency = spent + self.latency(from, to);
            self.later(latency, to, Delivery::Datagram(bytes));
        }
    }

    /// Sends an empty datagram. Its only purpose is to find out whether the port is closed and
    /// refuses the datagram.
    fn knock(&mut self, from: usize, spent: Duration, node: NodeId, to: SocketAddr) {
        self.nodes[from].traffic.datagrams += 1;
        self.nodes[from].traffic.datagram_bytes += HEADERS;
        let Some(to) = self.index_of(to) else { return };
        let gone = !self.nodes[to].up && self.connected(from, to) && self.connected(to, from);
        let filtered =
            self.walled.contains(&from) || (self.cut_refuses && self.cut.blocks(from, to));
        if (gone || filtered) && !self.loses(from, to) {
            let latency = spent + self.latency(from, to) * 2;
            self.later(latency, from, Delivery::Refused(node));
        }
    }

    /// Opens a connection and closes it. The host accepts it even for a frozen process.
    fn knock_by_stream(&mut self, from: usize, spent: Duration, node: NodeId, to: SocketAddr) {
        let listening = |index: &usize| self.nodes[*index].up && self.nodes[*index].addr == to;
        if let Some(to) = self.index_of(to).filter(listening)
            && self.streams_pass(from, to)
            && !self.loses(from, to)
        {
            let latency = spent + self.latency(from, to) * 2;
            self.later(latency, from, Delivery::Listening(node));
        }
    }

    /// Sends a ping over a stream. A lost segment counts as no answer: TCP repeats the segment, but
    /// that takes longer than the sender waits.
    fn ping_by_stream(&mut self, from: usize, spent: Duration, to: SocketAddr, frame: Vec<u8>) {
        self.nodes[from].traffic.stream_bytes += frame.len() as u64;
        if let Some(to) = self.index_of(to)
            && self.streams_pass(from, to)
            && !self.loses(from, to)
        {
            let latency = spent + self.latency(from, to) * 3;
            self.later(latency, to, Delivery::StreamPing { from, frame });
        }
    }

    fn request(
        &mut self,
        from: usize,
        spent: Duration,
        token: u64,
        to: SocketAddr,
        hello: Vec<u8>,
        state: Vec<u8>,
    ) {
        self.nodes[from].traffic.streams += 1;
        let Some(to) = self.index_of(to) else { return };
        self.story.update(&hello);
        self.story.update(&state);
        let length = hello.len() + state.len();
        let latency = spent + self.stream_latency(from, to, length);
        if self.streams_pass(from, to) {
            if let Err(why) = self.meet(from, to) {
                return self.answer(latency, from, token, Err(why));
            }
            self.nodes[from].traffic.stream_bytes += length as u64;
            let life = self.nodes[from].life;
            self.later(latency, to, Delivery::Request { from, life, token, hello, state });
        }
    }

    /// Ends an exchange that this node started, unless it has already ended.
    pub(super) fn answer(
        &mut self,
        after: Duration,
        to: usize,
        token: u64,
        answer: Result<(Vec<u8>, Option<Vec<u8>>), String>,
    ) {
        let life = self.nodes[to].life;
        self.later(after, to, Delivery::Answer { life, token, answer });
    }

    /// Delivers a message from the network to a host.
    pub(super) fn arrive(&mut self, to: usize, arrival: Delivery) {
        let node = &mut self.nodes[to];
        if !node.up {
            return self.refuse(to, arrival);
        }
        match arrival {
            Delivery::Datagram(bytes) => node.socket.push(self.now, bytes),
            Delivery::Request { .. } if node.streams.len() >= BACKLOG_MAX => {}
            stream => node.streams.push_back(stream),
        }
        // Run the turn directly if the node is idle, which is the usual case. This avoids the event
        // queue.
        if node.next_turn(self.now) == Some(self.now) {
            self.turn(to);
        } else {
            self.plan(to);
        }
    }

    /// Refuses an exchange with a process that is gone, if the host of the process is still
    /// running.
    pub(super) fn refuse(&mut self, at: usize, arrival: Delivery) {
        if let Delivery::Request { from, life, token, .. } = arrival
            && self.nodes[at].host_up
            && self.nodes[from].life == life
            && self.connected(at, from)
        {
            let latency = self.latency(at, from);
            self.answer(latency, from, token, Err("connection refused".to_owned()));
        }
    }

    /// Lets the process handle a delivery that is not a datagram.
    pub(super) fn take(&mut self, index: usize, now: Duration, arrival: Delivery) {
        let node = &mut self.nodes[index];
        match arrival {
            Delivery::Datagram(_) => {}
            Delivery::Request { from, life, token, hello, state } => {
                let answer = match node.core.on_hello(now, &hello) {
                    Err(refusal) => Ok((refusal, None)),
                    Ok(()) => node
                        .core
                        .on_state(now, &hello, &state)
                        .map(|(welcome, state)| (welcome, Some(state)))
                        .map_err(|error| error.to_string()),
                };
                let length = answer
                    .as_ref()
                    .map_or(0, |(first, second)| first.len() + second.as_ref().map_or(0, Vec::len));
                node.traffic.stream_bytes += length as u64;
                let latency = self.stream_latency(index, from, length);
                if self.nodes[from].life == life && self.connected(index, from) {
                    self.answer(latency, from, token, answer);
                }
            }
            Delivery::Refused(member) => node.core.on_refused(now, &member),
            Delivery::Listening(member) => node.core.on_listening(&member),
            Delivery::StreamPing { from, frame } => {
                let (id, pong) = (node.core.own().node, node.core.on_stream_ping(now, &frame));
                if let Some(pong) = pong
                    && self.connected(index, from)
                {
                    self.nodes[index].traffic.stream_bytes += pong.len() as u64;
                    let latency = self.latency(index, from);
                    self.later(latency, from, Delivery::Pong { node: id, pong });
                }
            }
            Delivery::Pong { node: member, pong } => node.core.on_pong(now, &member, &pong),
            Delivery::KeysStored(written) => node.core.on_keys_stored(now, written),
            Delivery::Question { from, target, sealed, question } => {
                self.streams += 1;
                self.asked.insert(self.streams, (from, target));
                let asked = node.core.on_stream_question(now, self.streams, sealed, &question[1..]);
                asked.expect("a question");
            }
            Delivery::Reply { target, reply } => node.core.on_stream_reply(now, target, reply),
            Delivery::Answer { life, token, answer } => {
                if life == node.life && node.dialing.remove(&token) {
                    node.core.on_dialed(now, token, answer);
                }
            }
        }
    }
}

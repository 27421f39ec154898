//! A simulated process: its core, the kernel's queues in front of it, and its current faults.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use model::NodeId;
use model::gossip::keyring::{GossipKey, KeyringMember};
use model::gossip::members::{Members, MembershipError};

use crate::core::Core;
use crate::events::DeliveredEvent;
use crate::handle::AnsweringNode;
use crate::io::peers::PeersFile;
use crate::keyring::query::KeyringTarget;

/// Size of a socket's receive buffer in bytes. This is twice Linux's default limit, because the
/// kernel doubles the limit to make room for its overhead.
const SOCKET_BYTES: usize = 2 * 212_992;
/// Overhead of each datagram in bytes, which also takes space in the receive buffer.
const DATAGRAM_COST: usize = 512;

/// Something that reaches a process from the network.
#[derive(Debug)]
pub(super) enum Delivery {
    Datagram(Vec<u8>),
    /// Another node starts an exchange. Contains both frames that the other node sends.
    Request {
        from: usize,
        life: u32,
        token: u64,
        hello: Vec<u8>,
        state: Vec<u8>,
    },
    /// The end of an exchange that this process started. `life` is the number of the run that
    /// started it. If the process has restarted since then, it ignores the answer.
    Answer {
        life: u32,
        token: u64,
        answer: Result<(Vec<u8>, Option<Vec<u8>>), String>,
    },
    /// The host of this member refused a datagram, because the member's port is closed.
    Refused(NodeId),
    /// The host of this member accepted a connection.
    Listening(NodeId),
    StreamPing {
        from: usize,
        frame: Vec<u8>,
    },
    Pong {
        node: NodeId,
        pong: Vec<u8>,
    },
    KeysStored(Result<(), String>),
    Question {
        from: usize,
        target: KeyringTarget,
        sealed: bool,
        question: Vec<u8>,
    },
    Reply {
        target: KeyringTarget,
        reply: Result<Vec<u8>, String>,
    },
}

/// Something that a process sends.
#[derive(Debug)]
pub(super) enum Departure {
    Datagram { to: SocketAddr, bytes: Vec<u8> },
    Request { token: u64, to: SocketAddr, hello: Vec<u8>, state: Vec<u8> },
    Knock { node: NodeId, to: SocketAddr },
    StreamKnock { node: NodeId, to: SocketAddr },
    StreamPing { to: SocketAddr, frame: Vec<u8> },
}

/// The traffic that a node has sent since its first start, including packet headers.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Traffic {
    /// Number of datagrams that the node has sent.
    pub datagrams: u64,
    /// Size of these datagrams in bytes. Each datagram has 28 bytes for the headers of IP and UDP.
    pub datagram_bytes: u64,
    /// Number of exchanges that the node has started.
    pub streams: u64,
    /// Number of bytes that the node has sent in exchanges, whichever side started them.
    pub stream_bytes: u64,
}

impl Traffic {
    /// Returns the traffic since `before`.
    pub fn since(self, before: Traffic) -> Traffic {
        Traffic {
            datagrams: self.datagrams - before.datagrams,
            datagram_bytes: self.datagram_bytes - before.datagram_bytes,
            streams: self.streams - before.streams,
            stream_bytes: self.stream_bytes - before.stream_bytes,
        }
    }
}

/// The receive buffer of a socket. Datagrams that do not fit are lost.
#[derive(Debug, Default)]
pub(super) struct Socket {
    datagrams: VecDeque<(Duration, Vec<u8>)>,
    bytes: usize,
}

impl Socket {
    pub(super) fn push(&mut self, now: Duration, bytes: Vec<u8>) {
        let cost = bytes.len() + DATAGRAM_COST;
        if self.bytes + cost <= SOCKET_BYTES {
            self.bytes += cost;
            self.datagrams.push_back((now, bytes));
        }
    }

    /// Removes the next datagram and returns it with its time of arrival.
    pub(super) fn pop(&mut self) -> Option<(Duration, Vec<u8>)> {
        let (arrived, bytes) = self.datagrams.pop_front()?;
        self.bytes -= bytes.len() + DATAGRAM_COST;
        Some((arrived, bytes))
    }
}

pub(crate) struct SimNode {
    pub(crate) core: Core,
    pub(crate) members: Arc<Members>,
    pub(crate) peers: Option<PeersFile>,
    pub(crate) joins: BTreeMap<u64, Result<AnsweringNode, MembershipError>>,
    pub(crate) left: bool,
    pub(crate) heard: Vec<DeliveredEvent>,
    /// Results of the keyring requests that were made at this node, by request number.
    pub(crate) keyrings: BTreeMap<u64, Vec<KeyringMember>>,
    /// The content of the keyring's file.
    pub(crate) keys: Vec<GossipKey>,
    /// Whether writing the keyring's file fails.
    pub(crate) disk_full: bool,
    pub(crate) generation: u64,
    pub(super) addr: SocketAddr,
    /// Whether the process is running.
    pub(super) up: bool,
    /// Whether the host is running. A running host refuses packets to a process that is gone.
    pub(super) host_up: bool,
    /// Number of restarts of the process.
    pub(super) life: u32,
    /// Whether the process is stopped, as by SIGSTOP.
    pub(super) frozen: bool,
    /// Whether no traffic passes between the process and the network, although the process's timers
    /// run.
    pub(super) stalled: bool,
    /// Processor time that each datagram, each exchange and each check of the timers takes.
    pub(super) cost: Duration,
    /// When the processor will have finished earlier work.
    pub(super) busy_until: Duration,
    /// How far the node's clock is ahead of the simulation's clock. The clocks of the nodes differ,
    /// so that tests fail if anything depends on equal clocks.
    pub(super) clock: Duration,
    /// When the node's next turn is scheduled.
    pub(super) wake: Option<Duration>,
    pub(super) socket: Socket,
    pub(super) streams: VecDeque<Delivery>,
    pub(super) outbox: VecDeque<Departure>,
    /// Open exchanges that the node has started.
    pub(super) dialing: BTreeSet<u64>,
    pub(super) traffic: Traffic,
}

impl SimNode {
    pub(super) fn new(core: Core, generation: u64, life: u32, clock: Duration) -> Self {
        Self {
            addr: core.context.config.advertise,
            keys: core.context.config.security.keys.clone(),
            core,
            members: Arc::default(),
            peers: None,
            joins: BTreeMap::new(),
            left: false,
            heard: Vec::new(),
            keyrings: BTreeMap::new(),
            disk_full: false,
            generation,
            up: true,
            host_up: true,
            life,
            frozen: false,
            stalled: false,
            cost: Duration::ZERO,
            busy_until: Duration::ZERO,
            clock,
            wake: None,
            socket: Socket::default(),
            streams: VecDeque::new(),
            outbox: VecDeque::new(),
            dialing: BTreeSet::new(),
            traffic: Traffic::default(),
        }
    }

    /// Returns when the node's driver runs next, unless a message arrives earlier.
    pub(super) fn next_turn(&self, now: Duration) -> Option<Duration> {
        if !self.up || self.frozen {
            return None;
        }
        let input =
            !self.stalled && (!self.socket.datagrams.is_empty() || !self.streams.is_empty());
        let due = self.core.deadline().map(|at| at.saturating_sub(self.clock));
        let at = if input { Some(now) } else { due };
        at.map(|at| at.max(self.busy_until).max(now))
    }
}

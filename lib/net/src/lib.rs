//! Connections between agents and servers: frames, handshake, listener, connection pool, limits,
//! numbering of retried writes, and the client with which an agent reaches its servers.
//!
//! This crate does not know about operations, permissions or Raft. A server provides a [`Handler`];
//! callers provide an address, a method number and bytes. The README of this folder describes the
//! format of all bytes.
//!
//! | module | purpose |
//! |---|---|
//! | `frame` | encodes and decodes frames (no I/O) |
//! | `handshake` | the first bytes of a connection; decides who may connect |
//! | [`PeerPolicy`] (`policy`) | what peers must prove, and for how long that counts |
//! | `old_members`, `releases` | find the members whose release is too old |
//! | [`ReplacedLineages`] (`lineage`) | the lineages of a cluster that a recovery has replaced |
//! | `secure` | starts a connection as either side, with a certificate or the gossip key |
//! | `connection` | an open connection, with or without TLS |
//! | `socket` | opens the port; socket options that detect an unresponsive host |
//! | `outbox` | queue of frames to write, combined into few writes |
//! | `call_load` | counts open calls, and separately those that wait for a change (no I/O) |
//! | `flow` | flow control and receive queue of a stream |
//! | `message` | encodes and decodes requests and answers |
//! | `answer` | reads the answer at the beginning of a stream |
//! | [`serve`] (`listener`, `inbound`) | the accepting side |
//! | [`Pool`] (`pool`, `outbound`) | the connecting side |
//! | `detour` | connections through another client agent |
//! | [`RetryLedger`] (`ledger`) | numbers writes, so that a retried one is applied only once |
//! | [`Client`] (`client`) | the `Backend` of a client agent |
//! | [`retry_pause`](retry_pause()) | pauses before requests are sent again |
//!
//! The crate `tls` decides which connections use TLS and which certificates are trusted. A new
//! connection uses the current settings. An open connection keeps the settings with which it
//! started, but ends when the gossip key of its peer is removed.

mod answer;
mod call_load;
mod client;
mod connection;
mod detour;
mod error;
mod flow;
mod frame;
#[cfg(any(test, fuzzing))]
pub mod fuzz;
mod handshake;
mod inbound;
mod ledger;
mod limits;
mod lineage;
mod listener;
mod message;
mod old_members;
mod outbound;
mod outbox;
mod policy;
mod pool;
mod problems;
mod releases;
mod retry_pause;
mod secure;
#[cfg(any(test, feature = "sim"))]
pub mod sim;
mod socket;

use std::fmt;
use std::net::SocketAddr;
use std::time::Duration;

use bytes::Bytes;
use model::NodeId;
use model::backend::{BoxFuture, ByteStream};
use serde::{Deserialize, Serialize};

pub use answer::exchange;
pub use client::Client;
pub use detour::Detour;
pub use error::{HandshakeRefusal, NetError};
pub use ledger::{OpenWriteGuard, RetryLedger};
pub use limits::Limits;
pub use lineage::{LINEAGE_STATE_VERSION, LineageId, LineageV1, ReplacedLineages};
pub use listener::serve;
pub use message::{
    ReceivedRequest, decode_answer, decode_any_answer, decode_request, encode_answer,
    encode_any_answer, encode_request,
};
pub use policy::{KeySettings, OwnMachineRule, PeerPolicy};
pub use pool::Pool;
pub use problems::{HANDSHAKE, OLD_MEMBERS, REPLACED_LINEAGE, node_problems};
pub use retry_pause::retry_pause;
pub use socket::listen;

/// Time between two calls of [`method::DEAF`], and the time limit of each.
pub const DEAF_REPORT_EVERY: Duration = Duration::from_secs(1);

/// The purpose of a connection. Each channel has its own connections, so that a snapshot never
/// delays a heartbeat.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Channel {
    /// Requests from agents, and requests forwarded by servers.
    Rpc,
    /// Heartbeats and votes.
    RaftControl,
    /// Log entries.
    RaftLog,
    /// Snapshots.
    Snapshot,
    /// Requests of agents for a certificate, and about tokens. An agent can open this channel
    /// without a certificate.
    Certificate,
}

impl Channel {
    /// Whether the channel carries requests of agents, and not Raft's messages.
    pub(crate) fn is_for_requests(self) -> bool {
        matches!(self, Self::Rpc | Self::Certificate)
    }
}

impl fmt::Display for Channel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Rpc => "requests",
            Self::RaftControl => "heartbeats",
            Self::RaftLog => "replication",
            Self::Snapshot => "snapshots",
            Self::Certificate => "certificates",
        })
    }
}

/// The role of a process in its datacenter.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum NodeRole {
    /// A server, which runs Raft and handles requests.
    Server,
    /// A client agent, which sends requests to servers.
    Client,
}

impl fmt::Display for NodeRole {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Server => "server",
            Self::Client => "client agent",
        })
    }
}

/// How this process introduces itself to its peers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Identity {
    /// Id of the node.
    pub node_id: NodeId,
    /// Whether this process is a server or a client agent.
    pub role: NodeRole,
    /// Datacenter in lower case. Servers of other datacenters may connect only to [`Channel::Rpc`].
    /// Client agents of other datacenters may not connect at all.
    pub datacenter: String,
    /// Highest version of the replicated state's format that this process supports. This version
    /// determines which replicated commands the process understands.
    pub state_version: u32,
}

/// The side that opened a connection, as described in its handshake.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Peer {
    /// The address from which the peer connected.
    pub address: SocketAddr,
    /// Id of the peer.
    pub node_id: NodeId,
    /// Whether the peer is a server or a client agent.
    pub role: NodeRole,
    /// Datacenter of the peer.
    pub datacenter: String,
    /// Highest version of the replicated state's format that the peer supports.
    pub state_version: u32,
}

/// Handles requests on the accepting side.
///
/// Each returned future is first polled in the task of the connection. So a request that can be
/// answered without waiting costs no task switch. The future must not block the thread.
pub trait Handler: Send + Sync + 'static {
    /// Returns the runtime on which the connections of a channel are served. `None` means the
    /// runtime that accepted them.
    fn threads(&self, channel: Channel) -> Option<tokio::runtime::Handle> {
        let _ = channel;
        None
    }

    /// Returns the lineage of this server's log, which it names in each handshake.
    fn lineage(&self) -> Option<LineageV1> {
        None
    }

    /// Returns the rules for the peers that connect.
    fn policy(&self) -> PeerPolicy {
        PeerPolicy::default()
    }

    /// Called after `peer` has closed its connection to this process, or the connection broke. The
    /// peer may be down. Not called if this side closed the connection.
    fn lost(&self, peer: &Peer) {
        let _ = peer;
    }

    /// Answers a call. The future is dropped when the caller cancels the call, its timeout expires
    /// or the connection breaks.
    fn call(
        &self,
        peer: &Peer,
        channel: Channel,
        method: u16,
        body: Bytes,
    ) -> BoxFuture<'static, Result<Bytes, NetError>>;

    /// Answers with a stream of messages while reading the stream `incoming`. Both streams have
    /// flow control. The call is complete when the returned stream ends, even if `incoming` was not
    /// read to its end.
    fn stream(
        &self,
        peer: &Peer,
        channel: Channel,
        method: u16,
        first: Bytes,
        incoming: ByteStream,
    ) -> BoxFuture<'static, Result<ByteStream, NetError>>;
}

/// The method numbers of calls and streams. Raft's numbers start at [`method::RAFT`] and are
/// defined in Raft's own module.
pub mod method {
    /// Asks a server to run an operation. The call contains a [`model::rpc::Request`], encoded by
    /// [`encode_request`](crate::encode_request), and returns a [`model::rpc::RpcResult`].
    pub const ASK: u16 = 1;
    /// Like [`ASK`], but the request and the answer can each have a body, which is sent as a
    /// stream. The first message of the returned stream is the [`model::rpc::RpcResult`], and the rest
    /// is the body.
    pub const STREAM: u16 = 2;
    /// Asks a server for its status, even before there is a cluster. The server's endpoint defines
    /// the format.
    pub const SERVER_INFO: u16 = 3;
    /// Asks the leader for a read index, on behalf of a follower. The server's endpoint defines the
    /// format.
    pub const READ_INDEX: u16 = 4;
    /// Reports that an agent runs, but receives no gossip. The body is empty if that is the sender.
    /// A server sends the agent's id to the leader. The answer is empty.
    pub const DEAF: u16 = 5;
    /// The first method number of Raft.
    pub const RAFT: u16 = 16;
}

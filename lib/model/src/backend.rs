//! The interface through which agents send requests to servers.
//!
//! It is object-safe. The binary chooses the implementation, and no other code needs to know
//! whether the process is a server.

use std::collections::BTreeMap;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;

use bytes::Bytes;
use futures_core::Stream;

use crate::diagnosis::{ClusterSurvey, GossipFacts};
use crate::id::Name;
use crate::problem_report::AgentProblems;
use crate::rpc::{Reply, Request, RpcError, RpcResult};
use crate::timeline::ServiceCounts;

/// A boxed future, the return type of the traits `Backend` and `Membership`. Dropping it cancels
/// the operation.
pub type BoxFuture<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

/// A stream of byte blocks, used for snapshots.
pub type ByteStream = Pin<Box<dyn Stream<Item = Result<Bytes, RpcError>> + Send>>;

/// An agent's access to the servers: an RPC client on client agents, the local endpoint on servers.
///
/// Backends wrap each other. No method has a default, so a wrapper cannot forget to forward one.
pub trait Backend: Send + Sync + 'static {
    /// Sends a request and returns the response. A blocking read waits for a change before it gets
    /// its response. During elections and after broken connections, the request is repeated for at
    /// most `hold_ms`. Dropping the future cancels the request on all servers.
    fn ask(&self, request: Request) -> BoxFuture<'static, RpcResult>;

    /// Like [`Backend::ask`], for operations whose request or response has a body, such as
    /// snapshots.
    fn stream(
        &self,
        request: Request,
        body: ByteStream,
    ) -> BoxFuture<'static, Result<(Reply, ByteStream), RpcError>>;

    /// State of the connection to the servers. Whether that is an outage, only
    /// `peers::contact::ContactTracker` decides.
    fn link(&self) -> ServerLinkState;

    /// Returns as soon as the state of the connection differs from `known`.
    fn link_changed(&self, known: ServerLinkState) -> BoxFuture<'static, ()>;
}

/// Stops and inspects the RPC client or the server behind a [`Backend`]. Nothing wraps this trait.
pub trait BackendControl: Send + Sync + 'static {
    /// Prepares to leave the cluster. A server transfers leadership and leaves the Raft
    /// configuration. A client does nothing.
    fn leave(&self) -> BoxFuture<'static, Result<(), RpcError>>;

    /// Prepares for a restart. A leader transfers leadership but remains in the Raft configuration.
    /// A client does nothing.
    fn resign(&self) -> BoxFuture<'static, ()>;

    /// Returns the node names of the other servers, if this is a server and they all refuse connections.
    /// Their clients can then only come here.
    fn stopped_servers(&self) -> Vec<Name>;

    /// Whether this server stays out of the cluster, because its Raft log differs from that of the other servers.
    fn stays_out(&self) -> bool {
        false
    }

    /// Statistics for operators (`/v1/agent/self`, `muster info`), by group and name.
    fn stats(&self) -> BTreeMap<String, BTreeMap<String, String>>;

    /// Returns the facts that this server has without asking another one, or `None` on a client. They are
    /// not filtered for any token.
    fn own_survey(&self) -> BoxFuture<'static, Option<(ClusterSurvey, GossipFacts)>> {
        Box::pin(async { None })
    }

    /// Returns the numbers of instances of all services, if this is the leader. The services with the
    /// smallest share of healthy instances come first.
    fn service_counts(&self) -> BoxFuture<'static, Option<Arc<[ServiceCounts]>>> {
        Box::pin(async { None })
    }

    /// Returns the problems that agents have reported, if this is the leader. They are not filtered either.
    fn agent_problems(&self) -> Option<AgentProblems> {
        None
    }
}

/// State of an agent's connection to the servers.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct ServerLinkState {
    /// Whether at least one server responds.
    pub connected: bool,
    /// Whether the server that responds knows a leader.
    pub leader_known: bool,
    /// Whether this is a server, and the other servers may have a leader that it cannot reach.
    pub may_be_cut_off: bool,
    /// Whether this is a server whose own data may be older than what it has read through another server.
    pub is_behind: bool,
}

impl ServerLinkState {
    /// Creates the state of a client agent.
    pub fn new(connected: bool, leader_known: bool) -> Self {
        Self { connected, leader_known, ..Self::default() }
    }
}

//! The interface between Raft and the modules `endpoint` and `leader`. It allows these modules to
//! be tested and simulated without Raft.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;

use model::backend::{BoxFuture, ByteStream};
use model::command::{Command, Outcome, RetryV1};
use model::rpc::{RaftServer, RpcError};
use model::undo::RecoveryV1;
use model::{LogIndex, Name, NodeId};
use net::LineageId;
use state::{State, WatchRegistry};

use crate::delays::RecentDelays;
use crate::tree_captures::TreeCaptures;
use crate::unsaved_data::UnsavedData;
use crate::watched::ValueReceiver;

/// The beginning of a server's log.
#[derive(Debug, Clone, Copy)]
pub struct LogStart {
    /// Position of the first entry.
    pub(crate) position: u64,
    /// When the first command was proposed, in Unix milliseconds.
    pub(crate) proposed_ms: u64,
}

/// Raft as the rest of the server uses it.
pub trait Consensus: Send + Sync + 'static {
    /// Returns the newest published state, without waiting.
    fn state(&self) -> Arc<State>;

    /// Calls `read` with the newest published state. Unlike [`Consensus::state`], this does not
    /// count a reference to the state, so it is faster if many threads read.
    fn with_state(&self, read: &mut dyn FnMut(&State)) {
        read(&self.state());
    }

    /// Returns the registry that wakes blocking queries after each publication of a new state. A
    /// query must register before it loads the state. Otherwise it could miss a change.
    fn registry(&self) -> &Arc<WatchRegistry>;

    /// Watches which server leads, as far as this server knows.
    fn leadership(&self) -> ValueReceiver<Leadership>;

    /// Returns the age of this server's state: the milliseconds since it last heard from the leader and
    /// had all that the leader had committed. Returns `None` if this server never heard from a leader.
    /// The leader returns 0 while it has contact with a quorum, and otherwise the time since that
    /// contact.
    fn last_contact_ms(&self) -> Option<u64>;

    /// Watches whether this server *lags*: it hears the leader, but its state is more than about a
    /// second old. Without a leader, the value stays as it was.
    fn lags(&self) -> ValueReceiver<bool>;

    /// On the leader, proposes a command and waits until this server has applied it. Fails with
    /// `NoLeader` if this server does not lead, with `Broken` if the outcome is unknown, and with
    /// `Busy` if too many commands are uncommitted.
    fn propose(
        &self,
        proposal: Proposal,
    ) -> BoxFuture<'static, Result<(LogIndex, Outcome), RpcError>>;

    /// On the leader, returns whether [`Consensus::state`] can answer a default read at once. If
    /// this returns `false`, call [`Consensus::confirm_lease`] before answering.
    fn lease_holds(&self) -> bool {
        false
    }

    /// Returns whether no other server can lead now, and [`Consensus::state`] has every write that was
    /// acknowledged. Unlike with [`Consensus::lease_holds`], a follower may have applied newer entries.
    fn is_sole_leader(&self) -> bool {
        false
    }

    /// On the leader, waits until a default read may be answered from [`Consensus::state`].
    ///
    /// The call returns at once if a quorum has responded recently, which means within half the
    /// longest election timeout. Otherwise the call needs a new heartbeat round, which concurrent
    /// reads share. Fails with `NoLeader` if this server does not lead. After an election, fails
    /// with `NotReady` until the new leader has applied all log entries from before the election.
    fn confirm_lease(&self) -> BoxFuture<'static, Result<(), RpcError>>;

    /// On the leader, confirms leadership with a new heartbeat round, which concurrent reads share.
    /// Then waits until this server has applied the log up to the read index, and returns that
    /// index. It is a position in the log, and not meant for clients.
    fn read_index(&self) -> BoxFuture<'static, Result<LogIndex, RpcError>>;

    /// Waits until this server has applied the log up to this position, for example a read index
    /// from the leader. [`State::log_position`] converts an index that a client has seen.
    fn applied(&self, index: LogIndex) -> BoxFuture<'static, Result<(), RpcError>>;

    /// Returns the position of the last entry in this server's log, which may be uncommitted.
    fn last_position(&self) -> LogIndex;

    /// Returns the beginning of this server's log. If that is still `known`, reads nothing from the disk.
    fn log_start(&self, _known: Option<LogStart>) -> BoxFuture<'static, Option<LogStart>> {
        Box::pin(std::future::ready(None))
    }

    /// Returns whether this server has caught up after its start. This means that it has applied
    /// the log that it had when it started, and everything that was committed when it first heard
    /// from a leader.
    fn ready(&self) -> bool;

    /// Returns whether this server's state must answer no read, because the cluster around it has another
    /// lineage.
    fn has_other_lineage(&self) -> bool {
        false
    }

    /// Returns the index of the current Raft configuration, and the servers in it.
    fn configuration(&self) -> (u64, Vec<RaftServer>);

    /// Watches the status reports of the cluster's servers. They are updated every 2 s while this
    /// server leads.
    fn peer_stats(&self) -> ValueReceiver<Arc<PeerStats>>;

    /// On the leader, adds a server as a learner, or updates the address of a known server. First
    /// asks the server at that address for its id.
    fn add_server(
        &self,
        id: NodeId,
        node: Name,
        address: SocketAddr,
    ) -> BoxFuture<'static, Result<(), RpcError>>;

    /// On the leader, promotes a learner to voter. Fails if the learner has not caught up with the
    /// log.
    fn promote(&self, id: NodeId) -> BoxFuture<'static, Result<(), RpcError>>;

    /// On the leader, demotes a voter to learner.
    fn demote(&self, id: NodeId) -> BoxFuture<'static, Result<(), RpcError>>;

    /// On the leader, removes a server.
    fn remove_server(&self, id: NodeId) -> BoxFuture<'static, Result<(), RpcError>>;

    /// On the leader, transfers leadership and waits at most 1 s until another server leads.
    fn transfer(&self, to: Option<NodeId>) -> BoxFuture<'static, Result<(), RpcError>>;

    /// Returns whether this server has no log, vote or Raft configuration.
    fn is_uninitialized(&self) -> bool;

    /// Creates the first Raft configuration with these voters, which must all be reachable. Only
    /// allowed while [`Consensus::is_uninitialized`] is true.
    fn initialize(
        &self,
        voters: Vec<(NodeId, Name, SocketAddr)>,
    ) -> BoxFuture<'static, Result<(), RpcError>>;

    /// Watches a counter that increases with each restore of an archive.
    fn epoch(&self) -> ValueReceiver<u64>;

    /// Returns an archive of the current state, and the index of the last log entry in it. The
    /// archive is created while it is read.
    ///
    /// # Errors
    /// `Broken`, if the thread that creates the archive cannot be started.
    fn archive(&self, datacenter: &str) -> Result<(LogIndex, ByteStream), RpcError> {
        let state = self.state();
        Ok((state.applied(), self.archive_of(&state, datacenter)?))
    }

    /// Like [`Consensus::archive`], for any state.
    ///
    /// # Errors
    /// The same.
    fn archive_of(&self, state: &State, datacenter: &str) -> Result<ByteStream, RpcError>;

    /// On the leader, receives an archive, checks it completely and replaces the state of all
    /// servers with it. Returns the index of the log entry that replaced the state, once this
    /// server has applied it. A rejected archive changes nothing.
    /// `actor` is that of the log entry.
    fn restore(
        &self,
        archive: ByteStream,
        actor: Name,
    ) -> BoxFuture<'static, Result<LogIndex, RpcError>>;

    /// Receives an archive, checks it completely, and returns its state.
    fn read_archive(&self, archive: ByteStream) -> BoxFuture<'static, Result<State, RpcError>>;

    /// Like [`Consensus::restore`], for a state in memory. Also returns the outcome of the last log entry.
    fn restore_state(
        &self,
        staged: StagedState,
    ) -> BoxFuture<'static, Result<(LogIndex, Outcome), RpcError>>;

    /// Returns the data that waits for its undo files, if this implementation keeps any.
    fn unsaved_data(&self) -> Option<&UnsavedData> {
        None
    }

    /// Returns the id of the cluster's lineage, once it has one.
    fn lineage_id(&self) -> Option<LineageId> {
        None
    }

    /// Returns the id of the lineage, and a number that rises with each term that has a command: the term
    /// plus the Unix time of its first command in milliseconds. Unlike the term, it does not fall if servers
    /// return from older disks. `None` until all servers can know it.
    fn rising_term(&self) -> Option<(LineageId, u64)> {
        None
    }

    /// Like [`Consensus::is_disk_low`], for registrations, which may use more of the disks.
    fn refuses_registrations(&self) -> bool {
        false
    }

    /// Returns whether this server refuses data of clients as a leader, because disks are nearly
    /// full.
    fn is_disk_low(&self) -> bool {
        false
    }

    /// Returns the captures of znodes, if this implementation makes any.
    fn tree_captures(&self) -> Option<&TreeCaptures> {
        None
    }

    /// Returns the recent delays of this server, which explain slow requests.
    fn delays(&self) -> RecentDelays {
        RecentDelays::default()
    }

    /// Returns the values of `Stats.raft` in the response of `/v1/agent/self`, with Consul's keys.
    fn stats(&self) -> Vec<(String, String)>;
}

/// The leader as known on this server.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Leadership {
    /// Current term.
    pub term: u64,
    /// The leader and its RPC address. `None` if no leader with a quorum is known.
    pub leader: Option<(NodeId, SocketAddr)>,
    /// Whether this server is the leader.
    pub is_leader: bool,
}

impl Leadership {
    /// Whether another server is known to lead.
    pub(crate) fn is_follower(&self) -> bool {
        self.leader.is_some() && !self.is_leader
    }
}

/// The status reports that the leader has collected from the cluster's servers.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct PeerStats {
    /// Number of completed rounds of status requests since this server became leader.
    pub round: u64,
    /// The last report of each server in the Raft configuration. Servers that never sent a report
    /// are missing.
    pub reports: BTreeMap<NodeId, ServerReport>,
}

/// The last status report of a server.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ServerReport {
    /// The content of the report.
    pub stats: ServerStats,
    /// Whether the report is from the newest round of status requests.
    pub fresh: bool,
}

/// A server's report about itself.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ServerStats {
    /// Id of the server.
    pub id: NodeId,
    /// Newest version of the replicated state's format that the server supports. The version also
    /// determines which commands the log may contain.
    pub state_version: u32,
    /// Term of the server's last log entry.
    pub last_term: u64,
    /// Index of the server's last log entry.
    pub last_index: u64,
    /// Milliseconds since the server last heard from the leader: 0 on the leader, `None` if never.
    /// From [`model::rpc::UNHEALTHY_LAG`] on, the age of its state counts instead.
    pub contact_ms: Option<u64>,
    /// The server's disk space. `None` if no space is reserved.
    pub disk: Option<DiskStats>,
    /// Whether the server has the permission to take part in Raft. A server that started with an
    /// empty log gets it only after the leader has made sure that the server is not a voter.
    pub may_vote: bool,
}

/// The space on the disk that holds a server's data.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DiskStats {
    /// Number of free bytes.
    pub free: u64,
    /// Number of bytes that should stay free.
    pub reserve: u64,
    /// Becomes true when free space falls below `reserve`. Becomes false again only when free space
    /// exceeds `reserve` by an eighth.
    pub low: bool,
}

/// A state to send through the log.
#[derive(Debug, Clone)]
pub struct StagedState {
    /// The state.
    pub state: State,
    /// Issuer of the last log entry.
    pub actor: Name,
    /// The namespace to which the state's data is added, and how. Without it, the state replaces all data.
    pub recovery: Option<(Name, RecoveryV1)>,
}

/// A command to propose. The leader adds the time stamps.
#[derive(Debug, Clone)]
pub struct Proposal {
    /// Namespace of the command.
    pub namespace: Name,
    /// Identifies retries of the same write, see [`RetryV1`]. `None` for the leader's own commands.
    pub retry: Option<RetryV1>,
    /// Issuer of the command, stored in the log entry.
    pub actor: Name,
    /// Reason given for the command, for history and audit.
    pub reason: Name,
    /// The command itself.
    pub command: Command,
}

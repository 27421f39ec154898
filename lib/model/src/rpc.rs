//! The RPC protocol between agents and servers, and between servers.
//!
//! Handlers for HTTP, DNS and anti-entropy create a [`Request`]. The server's endpoint authorises
//! it, forwards it to the right server, waits if it is a blocking read, and replies with rows. The
//! handlers then encode the rows for their clients.

mod cause;
mod error;
mod failure_kind;
mod properties;
mod protocol;
mod reply;
mod typed_reply;

use std::cell::Cell;
use std::net::{IpAddr, Ipv4Addr};
use std::ops::RangeInclusive;
use std::time::Duration;

use bytes::Bytes;
use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize};

use crate::acl::{AclRead, AclWrite};
use crate::appconfig::AppOp;
use crate::catalog::agent_action::AgentAction;
use crate::catalog::delta::ListVersion;
use crate::catalog::filtered::FilteredRead;
use crate::catalog::summary::SummaryScope;
use crate::client_lease::LeaseOp;
use crate::command::{NamespaceCommandV1, RetryV1};
use crate::config_entry::{ConfigEntryRead, ConfigEntryWrite};
use crate::connect::ConnectOp;
use crate::diagnosis::DiagnosisOp;
use crate::etcd_auth::EtcdAuthOp;
use crate::gossip::event::UserEvent;
use crate::history::HistoryOp;
use crate::id::{LeaseId, LogIndex, Name, NodeId, SessionId};
use crate::instance::InstanceOp;
use crate::query::{QueryExecution, QueryWrite, RemoteExecution};
use crate::range::RangeTxnV1;
use crate::row::{
    AutopilotV1, CheckV1, NameMap, NodeCoordinateV1, NodeV1, ServiceCheckRefV1, ServiceV1,
    SessionBehavior, SessionV1,
};
use crate::timeline::TimelineRead;
use crate::traffic::TrafficOp;
use crate::txn::TxnOpV1;
use crate::undo::UndoOp;
use crate::znode::ZnodeOp;

pub use self::cause::ErrorCause;
pub use self::error::RpcError;
pub use self::failure_kind::FailureKind;
pub use self::properties::OpProperties;
pub use self::protocol::ClientProtocol;
pub use self::reply::{
    AddressOwner, AutopilotServer, AutopilotState, Body, CatalogUsage, ConnectRoot, ConnectRoots,
    CoordinateMap, Instance, LARGE_ROWS, LockQueue, LockedKey, Meta, RaftServer, Reply, RpcResult,
    ServerStatus,
};
pub use self::typed_reply::NodeWithServices;

/// Consistency mode of a read (Consul API docs, "Consistency Modes").
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default, Serialize, Deserialize)]
pub enum Consistency {
    /// The leader answers from its own state, as long as its lease is valid.
    #[default]
    Default,
    /// Linearizable: after receiving the request, the leader confirms with a quorum that it is
    /// still the leader.
    Consistent,
    /// Any server answers from its own state, even without a leader.
    Stale,
}

impl Consistency {
    /// Name of the mode in responses to clients.
    pub fn label(self) -> &'static str {
        match self {
            Self::Default => "leader",
            Self::Consistent => "consistent",
            Self::Stale => "stale",
        }
    }
}

/// A request to a server: an operation, and the fields that all requests have.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Request {
    /// Secret of the caller's token; empty if anonymous. For an etcd client, an encoded
    /// [`EtcdCaller`](crate::etcd_auth::EtcdCaller).
    pub token: Name,
    /// Target datacenter. Empty means the datacenter of the server that receives the request.
    pub dc: Name,
    /// Namespace of the request, in lower case.
    pub namespace: Name,
    /// Consistency mode of a read. For an edit of access control, see [`Request::confirms_moves`].
    pub consistency: Consistency,
    /// For a blocking read: the read waits until the index of its data is higher than this index. 0
    /// means that the read does not wait.
    pub min_index: LogIndex,
    /// Maximum wait of a blocking read in milliseconds, including jitter. The handler limits it.
    pub wait_ms: u64,
    /// Maximum time in milliseconds for everything except the wait of a blocking read. Includes the
    /// time spent waiting for a leader.
    pub hold_ms: u64,
    /// Identifies a write, so that a retried write is applied only once. The
    /// [`crate::backend::Backend`] sets this field.
    pub retry: Option<RetryV1>,
    /// Id that identifies the request in the logs of all servers; 0 if none.
    pub trace_id: u64,
    /// The operation.
    pub op: Op,
    /// Address of the HTTP or DNS client, if the agent knows it. RPC sends it in front of the encoded
    /// request.
    #[serde(skip)]
    pub client: Option<IpAddr>,
    /// Protocol in which the client has asked the agent. It is sent like `client`.
    #[serde(skip)]
    pub protocol: ClientProtocol,
    /// The list that the agent has from an earlier read, if it accepts a [`Body::ListDelta`]. It is sent
    /// like `client`.
    #[serde(skip)]
    pub known: Option<ListVersion>,
    /// The node whose agent the client has asked, for the audit log and the history of files. The
    /// first server sets it. A server that forwards a write sends it like `client`.
    #[serde(skip)]
    pub agent: Option<crate::NodeId>,
    /// The condition of a write; see [`Command::IfIndexV1`](crate::command::Command::IfIndexV1). It is sent
    /// like `client`.
    #[serde(skip)]
    pub if_index: Option<LogIndex>,
    /// Whether this read was a [`TrafficOp::ForServer`] that this server has accepted, and so needs no
    /// token. It is never sent.
    #[serde(skip)]
    pub is_for_server: bool,
}

impl Request {
    /// Creates a request with default values: anonymous, this datacenter, default consistency, not
    /// blocking, and 7 s to find a leader (Consul's `rpc_hold_timeout`).
    pub fn new(op: Op) -> Self {
        Self {
            token: "".into(),
            dc: "".into(),
            namespace: "default".into(),
            consistency: Consistency::Default,
            min_index: LogIndex::ZERO,
            wait_ms: 0,
            hold_ms: 7_000,
            retry: None,
            trace_id: 0,
            op,
            client: None,
            protocol: ClientProtocol::RPC,
            known: None,
            agent: None,
            if_index: None,
            is_for_server: false,
        }
    }

    /// Whether this is a read that may wait for a change. Any server can hold it, in each mode.
    #[inline]
    pub fn is_blocking_read(&self) -> bool {
        self.min_index > LogIndex::ZERO && !self.op.is_write()
    }

    /// Whether this is a blocking read that returns the same rows without its index.
    pub fn waits_for_rows(&self) -> bool {
        self.min_index > LogIndex::ZERO
            && (self.op.properties().is_discovery
                || matches!(
                    self.op,
                    Op::KvGet { .. }
                        | Op::KvList { .. }
                        | Op::KvKeys { .. }
                        | Op::AppConfig(_)
                        | Op::Connect(_)
                        | Op::ConnectRoots
                        | Op::ConfigEntryRead(_)
                        | Op::PreparedQueryExplain { .. }
                ))
    }
}

/// The [`Request::client`] of a read that an agent shares among clients beyond loopback.
pub const REMOTE_CLIENTS: IpAddr = IpAddr::V4(Ipv4Addr::UNSPECIFIED);

/// Whether a client is beyond loopback. Without ACLs, such a client may read less than others, so it must
/// not get their answers. `client` is `None` for the agent itself, and for a Unix socket.
#[inline]
pub fn is_remote_client(client: Option<IpAddr>) -> bool {
    client.is_some_and(|address| !address.to_canonical().is_loopback())
}

/// Whether etcd's logins and the ACLs of znodes restrict a client of Consul's API. They do so only for
/// clients beyond loopback, and only without ACLs. With ACLs, the token alone decides.
#[inline]
pub fn is_restricted_client(client: Option<IpAddr>, has_acls: bool) -> bool {
    !has_acls && is_remote_client(client)
}

/// Returns the name of a datacenter in lower case. Settings and gossip only have names in lower
/// case, but clients may also write them with upper-case letters.
pub fn datacenter_name(text: &str) -> Name {
    text.to_ascii_lowercase().into()
}

/// The operations of a server.
///
/// During an upgrade, agents and servers of two releases talk to each other. So variants are only
/// appended and their fields never change; the same holds for [`Body`]. A server that does not know an
/// operation does nothing and responds with [`RpcError::Protocol`]. The feature then fails until the
/// servers are upgraded: a new operation has no fall-back.
#[expect(missing_docs, reason = "the line above each variant says what its fields are")]
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Op {
    // Reads of tables. They return an index, and can block until it is higher than `min_index`.
    /// Reads one key.
    KvGet { key: Bytes },
    /// Reads all keys with this prefix and their values.
    KvList { prefix: Bytes },
    /// Lists the keys with this prefix. Each key is cut off after the first separator that follows
    /// the prefix. With an empty separator, whole keys are returned.
    KvKeys { prefix: Bytes, separator: Bytes },
    /// Reads one session. `id` is the text that the client sent.
    SessionGet { id: Name },
    /// Lists all sessions.
    SessionList,
    /// Lists the sessions of a node.
    SessionsOfNode { node: Name },
    /// Lists the nodes that have all of this metadata.
    Nodes { meta: NameMap },
    /// Lists names and tags of services on nodes with this metadata.
    Services { meta: NameMap },
    /// Lists all instances of all services on nodes with this metadata. Used to evaluate filter
    /// expressions over services.
    AllInstances { meta: NameMap },
    /// Lists the instances of a service that have all these tags. The reply does not contain their
    /// checks.
    ServiceNodes { service: Name, tags: Vec<Name>, meta: NameMap, connect: bool },
    /// Reads a node and its services. `node` is the name of the node, or a prefix of its id.
    NodeServices { node: Name },
    /// Lists the instances of a service. Each instance comes with its own checks and the checks of
    /// its node.
    HealthService { service: Name, tags: Vec<Name>, meta: NameMap, connect: bool },
    /// Lists the checks of a node.
    HealthNode { node: Name },
    /// Lists the checks of all instances of a service.
    HealthChecks { service: Name, meta: NameMap },
    /// Lists the checks with a certain status, or all checks if `state` is `None`.
    HealthState { state: Option<CheckStateFilter>, meta: NameMap },
    // Reads that never block.
    /// Reads the address of the leader.
    StatusLeader,
    /// Lists the addresses of the Raft peers.
    StatusPeers,
    /// Lists the datacenters, nearest first.
    Datacenters,
    /// Lists the servers in the Raft configuration.
    RaftConfiguration,
    // Writes. They are forwarded to the leader.
    /// Registers a node, services and checks. See [`crate::command::RegisterV1`].
    Register(Box<Registration>),
    /// Removes a node, service or check. See [`crate::command::DeregisterV1`].
    Deregister { node: Name, service_id: Option<Name>, check_id: Option<Name> },
    /// Writes or deletes keys.
    Kv(KvWrite),
    /// Creates a session; the leader chooses its id.
    SessionCreate(NewSession),
    /// Ends a session. Succeeds even if the session does not exist.
    SessionDestroy { id: Name },
    /// Restarts the TTL of a session. Does not write a log entry.
    SessionRenew { id: Name },
    /// Transfers leadership to another voter; `None` lets the leader choose.
    TransferLeader { to: Option<NodeId> },
    /// Removes a server from the Raft configuration.
    RemovePeer { id: NodeId },
    /// See [`Retired`].
    RetiredBatch(Retired),
    /// Reads autopilot's configuration.
    AutopilotConfiguration,
    /// Reads autopilot's view of the servers.
    AutopilotState,
    /// Writes autopilot's configuration. If `cas` is set, writes only if the current modify index
    /// equals `cas`.
    AutopilotConfigure { configuration: Box<AutopilotWrite>, cas: Option<LogIndex> },
    // Operations with bodies, which require `Backend::stream`.
    /// Returns an archive of the whole state as the body of the reply.
    SnapshotSave,
    /// Replaces the whole state with the one in the archive. The body of the request contains the
    /// archive.
    SnapshotRestore,
    /// Runs a transaction. If one of its operations is a write, the transaction counts as a write.
    /// Otherwise it counts as a read that does not block.
    Txn(Vec<TxnOp>),
    /// Reads the root certificates of the certificate authority.
    ConnectRoots,
    /// Lists the network coordinates of all nodes.
    Coordinates,
    /// Lists the network coordinates of a node, one for each of its segments.
    CoordinatesOfNode { node: Name },
    /// Lists the network coordinates of the servers in each datacenter. Never blocks.
    CoordinateMaps,
    /// Updates the network coordinate of a node. The leader collects updates and writes them in
    /// batches.
    CoordinateUpdate(Box<CoordinateUpdate>),
    /// Runs the read `op`, which lists nodes, instances or checks. Sorts the results by their
    /// distance to the node `to`.
    Nearest {
        to: Name,
        #[serde(deserialize_with = "inner")]
        op: Box<Op>,
    },
    /// Fires a user event. Any server can do this, because gossip delivers the event.
    EventFire(Box<UserEvent>),
    /// Counts the contents of the catalog.
    Usage,
    /// Runs registrations and deregistrations on behalf of the agent whose node has this id. Each
    /// one is applied independently, and is rejected if the node's name now belongs to another id.
    AgentWrites {
        id: NodeId,
        #[serde(deserialize_with = "inner")]
        ops: Vec<Op>,
    },
    /// Finds the node with this IP address. If there is none, finds the service with this address.
    /// A blocking read returns only when the owner of the address changes.
    AddressOwner { address: IpAddr },
    /// Lists all prepared queries.
    PreparedQueries,
    /// Reads one prepared query. `id` is the text that the client sent.
    PreparedQuery { id: Name },
    /// Creates, replaces or deletes a prepared query.
    PreparedQueryWrite(Box<QueryWrite>),
    /// Runs the prepared query with this id or name. Never blocks.
    PreparedQueryExecute(Box<QueryExecution>),
    /// Reads the definition of the prepared query that this id or name selects. If the query is a
    /// template, its expressions are replaced by their values. Never blocks.
    PreparedQueryExplain { query: Name },
    /// Runs a prepared query for a server of another datacenter. Never blocks.
    PreparedQueryRemote(Box<RemoteExecution>),
    /// Reads tokens, policies and other objects of access control.
    AclRead(AclRead),
    /// Creates, changes or deletes an object of access control, or logs in or out.
    AclWrite(Box<AclWrite>),
    /// Issues a certificate to an agent. Any server can do this.
    AgentCertificate(Box<CertificateRequest>),
    /// Reads config entries.
    ConfigEntryRead(ConfigEntryRead),
    /// Writes or deletes a config entry, in the primary datacenter.
    ConfigEntryWrite(Box<ConfigEntryWrite>),
    /// Registers a node, services and checks with a new catalog lease; the leader chooses its id.
    LeaseCreate(Box<NewLease>),
    /// Restarts the TTL of a catalog lease. Does not write a log entry.
    LeaseRenew { id: Name },
    /// Ends a catalog lease, and deregisters everything that belongs to it. Succeeds even if the
    /// lease does not exist.
    LeaseRevoke { id: Name },
    /// Removes a service from the catalog and from the agent of its node.
    DeregisterEverywhere { node: Name, service_id: Name },
    /// Lists all nodes with their services and checks, or only the node with this name.
    FullNodes { node: Option<Name> },
    /// Counts the nodes, service instances and checks with each status.
    CatalogHealth,
    /// Lists the keys that sessions have locked, without their values. Returns at most `limit` keys
    /// that the token may read. A blocking read wakes when a key is locked or unlocked.
    LockedKeys { holders: LockHolders, limit: u32 },
    /// Lists all namespaces, or only the one with this name.
    Namespaces { name: Option<Name> },
    /// Creates, changes or deletes a namespace.
    NamespaceWrite(Box<NamespaceCommandV1>),
    /// Reads or changes the configuration centre.
    AppConfig(Box<AppOp>),
    /// Compares, reads, writes and deletes ranges of keys; see [`crate::range`].
    RangeTxn(Box<RangeTxnV1>),
    /// Reads recent changes, or changes how they are kept; see [`crate::history`].
    History(Box<HistoryOp>),
    /// Runs `op`, which is `KvGet`, `KvList` or `KvKeys`, on the keys as they were after the log
    /// entry `index`. The reply has the usual body, and this index. Errors are
    /// [`Rejection::Range`](crate::command::Rejection::Range).
    AtIndex {
        index: LogIndex,
        #[serde(deserialize_with = "inner")]
        op: Box<Op>,
    },
    /// Grants, renews, revokes or reads client leases.
    ClientLease(Box<LeaseOp>),
    /// Reads or changes instances for the clients of Nacos and Eureka.
    ClientInstances(Box<InstanceOp>),
    /// Reads or changes etcd's users and roles.
    EtcdAuth(Box<EtcdAuthOp>),
    /// Reads who holds the lock on a key, and who waits for it. With a `session`, no other waiter is
    /// listed, and a blocking read wakes only when this session begins or stops waiting.
    LockQueue { key: Bytes, session: Option<SessionId> },
    /// Reads what one server knows about Raft and the keys of a namespace, also without a leader.
    ServerStatus,
    /// Reads or changes ZooKeeper's znodes and sessions.
    Znode(Box<ZnodeOp>),
    /// Reads or changes the certificate authority of services or their intentions, or signs a
    /// certificate.
    Connect(Box<ConnectOp>),
    /// Reads or changes traffic rules, or borrows quota.
    Traffic(Box<TrafficOp>),
    /// See [`Retired`].
    RetiredInstanceDelta(Retired),
    /// Collects facts for `muster doctor`.
    Diagnosis(DiagnosisOp),
    /// Sums up what the token may read of the catalog.
    CatalogSummary(SummaryScope),
    /// Tells the agent of a node in which other namespaces the node has something, and what it has in
    /// `rows_of`. Never blocks. If `rows_of` is `default`, a namespace in which the node has only sessions is
    /// listed too.
    NodeCopies { node: Name, rows_of: Option<Name> },
    /// Like `KvList` for any number of keys, but requires `Backend::stream`, and never blocks. The reply is
    /// [`Body::KvExport`]. Each message of its body is a `Vec<KvV1>`, as a
    /// [`WireKind::Answer`](crate::wire::WireKind::Answer). For the anonymous token, [`Meta::filtered`] says
    /// whether it may not read the whole prefix.
    KvExport { prefix: Bytes },
    /// Lists or takes back changes.
    Undo(Box<UndoOp>),
    /// Reads what has happened to instances, nodes and locks. Never blocks.
    Timeline(Box<TimelineRead>),
    /// Only inside `AgentWrites`: reports an action for the audit log, and gives the write that it
    /// [explains](AgentAction::explains) its cause. Needs `node:write` on the agent's node.
    AgentAction(Box<AgentAction>),
    /// Reads the part of a table that matches a filter expression.
    Filtered(Box<FilteredRead>),
    /// Like `SessionCreate`, for a session with a [mark](crate::row::SessionMarkV1).
    MarkedSessionCreate(NewSession),
    /// Concerns replication from the primary datacenter, or its promotion.
    Primary(Box<crate::primary::PrimaryOp>),
    /// Tells the agent of a node whether these namespaces exist, and which of their deletions can be undone.
    /// A blocking read wakes when one of them is created, changed or deleted.
    NamespaceLives { node: Name, names: Vec<Name> },
}

/// The content of a variant that no release sends any more, so it has no values. The variant stays,
/// because the encoding numbers variants by their position, and agents store operations and replies.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Retired {}

/// Decodes the operations inside another operation. They cannot contain further operations, so that
/// received bytes cannot cause unlimited recursion.
pub(crate) fn inner<'de, D: Deserializer<'de>, T: Deserialize<'de>>(
    from: D,
) -> Result<T, D::Error> {
    thread_local!(static INSIDE: Cell<bool> = const { Cell::new(false) });
    struct Leave;
    impl Drop for Leave {
        fn drop(&mut self) {
            INSIDE.set(false);
        }
    }
    if INSIDE.replace(true) {
        return Err(D::Error::custom("an operation within an operation within an operation"));
    }
    let _leave = Leave;
    T::deserialize(from)
}

/// Body of [`Op::AgentCertificate`].
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct CertificateRequest {
    /// Name of the agent's node.
    pub node: Name,
    /// Signing request (PKCS #10, DER). Servers use only its public key.
    pub csr: Bytes,
    /// Additional DNS names for the certificate.
    pub dns_names: Vec<Name>,
    /// Additional IP addresses for the certificate.
    pub addresses: Vec<IpAddr>,
}

/// A certificate with which an agent connects to servers.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AgentCertificate {
    /// The certificate in PEM format.
    pub cert_pem: Name,
    /// Start of the certificate's validity, in Unix milliseconds.
    pub not_before_ms: u64,
    /// End of the certificate's validity, in Unix milliseconds.
    pub not_after_ms: u64,
    /// Root certificates of the cluster's authority, in PEM format.
    pub roots: Vec<Name>,
}

/// Body of [`Op::CoordinateUpdate`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CoordinateUpdate {
    /// The network coordinate to write, with its node.
    pub row: NodeCoordinateV1,
    /// Whether to write the coordinate soon, because a client of the HTTP API may wait to read it.
    /// False if an agent sends its own coordinate, which can wait for the next regular batch.
    pub soon: bool,
}

// `Op` must be hashable, so that equal reads can be found. This type belongs to a write, so hashing
// one field is sufficient.
impl std::hash::Hash for CoordinateUpdate {
    fn hash<H: std::hash::Hasher>(&self, state: &mut H) {
        self.row.node.hash(state);
    }
}

/// Autopilot's configuration to write. Its indexes are zero.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AutopilotWrite(pub AutopilotV1);

// `Op` must be hashable, so that equal reads can be found. This type belongs to a write, so hashing
// one field is sufficient.
impl std::hash::Hash for AutopilotWrite {
    fn hash<H: std::hash::Hasher>(&self, state: &mut H) {
        self.0.max_trailing_logs.hash(state);
    }
}

impl Op {
    /// Returns the inner operation of `Op::Nearest`, `Op::AtIndex` or `Op::Filtered`, and any other
    /// operation unchanged.
    pub fn unordered(&self) -> &Op {
        match self {
            Op::Nearest { op, .. } | Op::AtIndex { op, .. } => op,
            Op::Filtered(read) => &read.op,
            op => op,
        }
    }
}

/// An operation of a transaction, as parsed from the client's request.
#[expect(clippy::large_enum_variant, reason = "nearly all are the large one, 128 at most")]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum TxnOp {
    /// A valid operation.
    Do(TxnOpV1),
    /// An invalid operation. Contains whether it would have been a write, and Consul's error text.
    /// The operation is still sent to the server, because the server reports the errors of all
    /// operations together.
    Wrong(bool, Name),
}

impl TxnOp {
    /// Whether the operation changes something.
    pub fn is_write(&self) -> bool {
        match self {
            TxnOp::Do(op) => op.is_write(),
            TxnOp::Wrong(write, _) => *write,
        }
    }
}

// Hashing one property is sufficient, because the hashes are only used to find equal blocking
// reads.
impl std::hash::Hash for TxnOp {
    fn hash<H: std::hash::Hasher>(&self, state: &mut H) {
        self.is_write().hash(state);
    }
}

/// The checks that `/v1/health/state` returns.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum CheckStateFilter {
    /// Checks with this status.
    Only(crate::row::Status),
    /// No checks, because the text that the client sent is not a status.
    Nothing,
}

/// Selects sessions for [`Op::LockedKeys`], which lists the keys that these sessions have locked.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum LockHolders {
    /// All sessions.
    All,
    /// The session with this id.
    Session(SessionId),
    /// The sessions of the node with this name.
    Node(Name),
}

/// A registration. All indexes in its rows are zero.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Registration {
    /// The node to register.
    pub node: NodeV1,
    /// Whether to leave the record of an existing node unchanged.
    pub skip_node_update: bool,
    /// Services to register. Their `node` is the name of the node.
    pub services: Vec<ServiceV1>,
    /// Checks to register. Their `node` is the name of the node.
    pub checks: Vec<CheckV1>,
}

// `Op` must be hashable, so that equal reads can be found. This type belongs to a write, so hashing
// the node's name is sufficient.
impl std::hash::Hash for Registration {
    fn hash<H: std::hash::Hasher>(&self, state: &mut H) {
        self.node.name.hash(state);
    }
}

/// A catalog lease to create.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct NewLease {
    /// Time to live in milliseconds, within [`NewLease::TTL_MS`].
    pub ttl_ms: u64,
    /// Services and checks that are deregistered when the lease ends, and their node.
    pub registration: Registration,
}

impl NewLease {
    /// The TTLs that a lease can have, in milliseconds: 1 s to 24 h.
    pub const TTL_MS: RangeInclusive<u64> = 1_000..=24 * 3_600_000;
}

/// A catalog lease, as its client sees it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct CatalogLease {
    /// Id of the lease.
    pub id: LeaseId,
    /// Time to live in milliseconds.
    pub ttl_ms: u64,
}

/// A write of keys as requested by a client.
#[expect(missing_docs, reason = "the line above each variant says what its fields are")]
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum KvWrite {
    /// Set unconditionally.
    Set { key: Bytes, value: Bytes, flags: u64 },
    /// Set if the modify index is `index`. An index of 0 requires that the key does not exist.
    Cas { key: Bytes, value: Bytes, flags: u64, index: LogIndex },
    /// Set and lock. `session` is the id as the client wrote it.
    Acquire { key: Bytes, value: Bytes, flags: u64, session: Name },
    /// Set and unlock. `session` is the id as the client wrote it.
    Release { key: Bytes, value: Bytes, flags: u64, session: Name },
    /// Delete one key.
    Delete { key: Bytes },
    /// Delete if the modify index is `index`.
    DeleteCas { key: Bytes, index: LogIndex },
    /// Delete all keys with this prefix.
    DeleteTree { prefix: Bytes },
    /// Like `Acquire`, but the session waits in a queue if it cannot have the lock now.
    AcquireOrWait { key: Bytes, value: Bytes, flags: u64, session: Name },
    /// Set keys, whatever `kv_max_value_size` says. Needs `acl:write`.
    Import(crate::range::KeyImport),
}

/// A session to create. The handler has filled in the defaults.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct NewSession {
    /// Name; need not be unique and may be empty.
    pub name: Name,
    /// Node of the session. The session ends when the node is removed.
    pub node: Name,
    /// Lock-delay in nanoseconds.
    pub lock_delay_ns: u64,
    /// Behavior as the client wrote it. The server rejects anything but `release` and `delete`.
    pub behavior: Name,
    /// Time to live as the client wrote it; the server parses it.
    pub ttl: Name,
    /// See [`SessionV1::node_checks`].
    pub node_checks: Option<Vec<Name>>,
    /// See [`SessionV1::service_checks`].
    pub service_checks: Option<Vec<(Name, Name)>>,
    /// See [`SessionV1::checks`].
    pub checks: Vec<Name>,
}

impl NewSession {
    /// Creates the table row that the leader proposes. `id` is the id of the new session.
    pub fn into_row(self, id: SessionId, ttl_ms: u64, behavior: SessionBehavior) -> SessionV1 {
        SessionV1 {
            name: self.name,
            lock_delay_ns: self.lock_delay_ns,
            behavior,
            ttl: self.ttl,
            ttl_ms,
            node_checks: self.node_checks,
            service_checks: self.service_checks.map(|checks| {
                checks
                    .into_iter()
                    .map(|(id, namespace)| ServiceCheckRefV1 { id, namespace })
                    .collect()
            }),
            checks: self.checks,
            ..SessionV1::new(id, self.node)
        }
    }
}

/// A server that is this far behind the leader is unhealthy for autopilot and for load balancers. Its
/// readers move much sooner, because that costs little.
pub const UNHEALTHY_LAG: Duration = Duration::from_secs(10);

/// Maximum time for sending, checking and restoring an archive.
pub const ARCHIVE_TIME_MAX: Duration = Duration::from_secs(3_600);

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::{WireKind, decode, encode};

    #[test]
    fn operations_are_nested_at_most_once() {
        let near = |op| Op::Nearest { to: "n1".into(), op: Box::new(op) };
        let batch = |ops| Op::AgentWrites { id: NodeId([1; 16]), ops };
        let read = |op: &Op| {
            let bytes = encode(WireKind::Request, &Request::new(op.clone()));
            decode::<Request>(WireKind::Request, &bytes, 1 << 20).map(|request| request.op)
        };
        for op in [near(Op::Coordinates), batch(vec![Op::Coordinates, Op::SessionList])] {
            assert_eq!(read(&op).as_ref(), Ok(&op));
            assert!(read(&near(op.clone())).is_err(), "{op:?}");
            assert!(read(&batch(vec![op])).is_err());
        }
        // A rejected message does not affect decoding of the next one.
        assert_eq!(read(&near(Op::SessionList)), Ok(near(Op::SessionList)));
    }

    #[test]
    fn endless_nesting_is_refused() {
        let empty = Op::AgentWrites { id: NodeId([1; 16]), ops: Vec::new() };
        let batch = encode(WireKind::Request, &Request::new(empty));
        // The byte that selects the variant, the id, and the length of the list.
        let (head, empty) = batch.split_at(batch.len() - 18);
        let with_one = [&empty[..17], &[1]].concat();
        let bytes = [head, &with_one.repeat(1 << 18)].concat();
        assert!(decode::<Request>(WireKind::Request, &bytes, usize::MAX).is_err());
    }
}

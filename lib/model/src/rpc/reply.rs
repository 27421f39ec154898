//! Replies to requests.

use std::sync::Arc;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::acl::AclReply;
use crate::appconfig::AppReply;
use crate::catalog::delta::{ListDelta, ListRows, row_count};
use crate::catalog::instance_list::InstanceList;
use crate::catalog::node_copy::NodeCopies;
use crate::catalog::overview::{CatalogHealth, FullNode};
use crate::catalog::summary::CatalogSummary;
use crate::client_lease::LeaseReply;
use crate::connect::ConnectReply;
use crate::diagnosis::DiagnosisReply;
use crate::etcd_auth::EtcdAuthReply;
use crate::history::{ChangeBatch, HistoryStatus};
use crate::id::{LogIndex, Name, NodeId, QueryId, SessionId};
use crate::instance::{CatalogRegistration, InstanceReply};
use crate::primary::PrimaryReply;
use crate::query::QueryOutcome;
use crate::range::RangeTxnOutcomeV1;
use crate::row::{
    AutopilotV1, CheckV1, ConfigEntryV1, ConnectRootV1, KvV1, NameMap, NamespaceV1,
    NodeCoordinateV1, NodeV1, PreparedQueryV1, ServiceV1, SessionV1, TrafficRulesV1,
};
use crate::timeline::{Timeline, TimelineGap};
use crate::traffic::remote::RemoteService;
use crate::traffic::{QuotaGrant, RuleList};
use crate::txn::TxnOutcomeV1;
use crate::undo::UndoReply;
use crate::znode::ZnodeReply;

use super::{AgentCertificate, CatalogLease, Consistency, RpcError};

/// Metadata of every reply: its index and consistency.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Meta {
    /// Index of the reply (`X-Consul-Index`); at least 1 for reads of tables.
    pub index: LogIndex,
    /// Whether the replying server knew a leader. A server that lags denies it in stale reads of other
    /// nodes, so that they prefer a current one.
    pub known_leader: bool,
    /// How long ago the replying server last had all that the leader had committed, in milliseconds; 0
    /// on the leader.
    pub last_contact_ms: u64,
    /// Consistency mode in which the server actually answered.
    pub consistency: Consistency,
    /// Whether objects that the token may not read were removed from the reply. Like
    /// [`Request::client`](super::Request::client), the field is not part of version 1 of the RPC
    /// protocol.
    #[serde(skip)]
    pub filtered: bool,
}

impl Meta {
    /// Returns the metadata of a complete reply from the leader.
    pub fn new(index: LogIndex, consistency: Consistency) -> Self {
        Self { index, known_leader: true, last_contact_ms: 0, consistency, filtered: false }
    }
}

/// A successful reply. [`Reply::typed`] converts its body into the type that an operation returns.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reply<T = Body> {
    /// Index and consistency of the reply.
    pub meta: Meta,
    /// Content of the reply.
    pub body: T,
}

/// An instance of a service on its node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Instance {
    /// The node that runs the instance.
    pub node: Arc<NodeV1>,
    /// The instance.
    pub service: Arc<ServiceV1>,
    /// Checks of the node, then those of the instance. Empty if the operation does not return
    /// checks.
    pub checks: Vec<Arc<CheckV1>>,
}

impl Instance {
    /// Returns the index of the latest change of the service or of one of the checks.
    pub fn latest_index(&self) -> LogIndex {
        let of_checks = self.checks.iter().map(|check| check.modify_index);
        of_checks.fold(self.service.modify_index, LogIndex::max)
    }
}

/// A server in the Raft configuration.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RaftServer {
    /// Id of the server.
    pub id: NodeId,
    /// Name of the server's node.
    pub node: Name,
    /// Address of the server's RPC listener, as `ip:port`.
    pub address: Name,
    /// Whether the server is the leader.
    pub leader: bool,
    /// Whether the server is a voter.
    pub voter: bool,
    /// Index of the last log entry that this server has, as far as the leader knows.
    pub last_index: u64,
}

/// Content of a reply. Each variant names the operations that return it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Body {
    /// `KvGet`.
    KvEntry(Option<Arc<KvV1>>),
    /// `KvList`.
    KvEntries(Vec<Arc<KvV1>>),
    /// `KvKeys`.
    Keys(Vec<Bytes>),
    /// `SessionGet` (none or one), `SessionList`, `SessionsOfNode`, `SessionRenew` (none or one).
    Sessions(Vec<Arc<SessionV1>>),
    /// `Nodes`.
    Nodes(Vec<Arc<NodeV1>>),
    /// `Services`: names with their distinct tags, both sorted.
    Services(Vec<(Name, Vec<Name>)>),
    /// `AllInstances`, `ServiceNodes`, `HealthService`: sorted by node name, then service id.
    /// Servers keep such a list for each service in memory, so that a reply needs no copy of it.
    Instances(InstanceList),
    /// `NodeServices`: the node, and its services sorted by id.
    Node(Option<(Arc<NodeV1>, Vec<Arc<ServiceV1>>)>),
    /// `HealthNode`, `HealthChecks`, `HealthState`: sorted by node name, then check id.
    Checks(Vec<Arc<CheckV1>>),
    /// `StatusLeader`: `ip:port`, empty when unknown.
    Address(Name),
    /// `StatusPeers`, `Datacenters`.
    Names(Vec<Name>),
    /// `RaftConfiguration`.
    RaftServers {
        /// Index of the log entry that set the configuration.
        index: u64,
        /// Servers in the configuration.
        servers: Vec<RaftServer>,
    },
    /// Writes without a result, and `EventFire`.
    Done,
    /// For `Kv` and `ConfigEntryWrite`, whether the condition of the write was fulfilled. For
    /// `CoordinateUpdate`, whether the node exists.
    Bool(bool),
    /// `SessionCreate`.
    Session(SessionId),
    /// `Batch` and `AgentWrites`: the result of each operation.
    Batch(Vec<Result<Body, RpcError>>),
    /// `AutopilotConfiguration`: `None` until the first leader has written it.
    Autopilot(Option<Arc<AutopilotV1>>),
    /// `AutopilotState`: `None` until the leader has checked the servers for the first time.
    AutopilotState(Option<Arc<AutopilotState>>),
    /// `Txn`.
    Txn(TxnOutcomeV1),
    /// `ConnectRoots`: `None` until the first leader has created them.
    ConnectRoots(Option<Arc<ConnectRoots>>),
    /// `Coordinates`, `CoordinatesOfNode`: sorted by node, then segment.
    Coordinates(Vec<Arc<NodeCoordinateV1>>),
    /// `CoordinateMaps`: this datacenter first.
    CoordinateMaps(Vec<CoordinateMap>),
    /// `Usage`.
    Usage(CatalogUsage),
    /// `AddressOwner`: `None` if no node or service has the address.
    AddressOwner(Option<AddressOwner>),
    /// `PreparedQueries`: sorted by id. `PreparedQuery`: none or one. `PreparedQueryExplain`:
    /// exactly one.
    PreparedQueries(Vec<Arc<PreparedQueryV1>>),
    /// `PreparedQueryWrite`: id of the query.
    PreparedQueryId(QueryId),
    /// `PreparedQueryExecute`, `PreparedQueryRemote`.
    PreparedQueryOutcome(Box<QueryOutcome>),
    /// `AclRead`, `AclWrite`.
    Acl(Box<AclReply>),
    /// `AgentCertificate`.
    AgentCertificate(Box<AgentCertificate>),
    /// `ConfigEntryRead`: sorted by kind, then name. None or one if the operation names one entry.
    ConfigEntries(Vec<Arc<ConfigEntryV1>>),
    /// `LeaseCreate`, `LeaseRenew`.
    Lease(CatalogLease),
    /// `FullNodes`: sorted by node name.
    FullNodes(Vec<FullNode>),
    /// `CatalogHealth`.
    CatalogHealth(Box<CatalogHealth>),
    /// `LockedKeys`: sorted by session, then key.
    LockedKeys(Vec<LockedKey>),
    /// `Namespaces`: sorted by name. `NamespaceWrite`: the namespace that was stored. A deletion,
    /// and a write whose condition did not hold, return [`Body::Bool`] instead.
    Namespaces(Vec<Arc<NamespaceV1>>),
    /// `AppConfig`.
    AppConfig(Box<AppReply>),
    /// `RangeTxn`.
    RangeTxn(Box<RangeTxnOutcomeV1>),
    /// `History`, for a read of changes.
    Changes(Box<ChangeBatch>),
    /// `History`, for everything else.
    History(Vec<HistoryStatus>),
    /// `ClientLease`.
    ClientLease(Box<LeaseReply>),
    /// `ClientInstances`, for a read.
    ClientInstances(Box<InstanceReply>),
    /// `EtcdAuth`.
    EtcdAuth(Box<EtcdAuthReply>),
    /// `LockQueue`.
    LockQueue(Box<LockQueue>),
    /// `ServerStatus`.
    ServerStatus(Box<ServerStatus>),
    /// `Znode`.
    Znode(Box<ZnodeReply>),
    /// `Connect`.
    Connect(Box<ConnectReply>),
    /// `Traffic`, for a read of local parts: sorted by the lower-case name of the service.
    TrafficRules(Vec<Arc<TrafficRulesV1>>),
    /// `Traffic`, for a loan: one for each request.
    QuotaGrants(Vec<QuotaGrant>),
    /// See [`Retired`](super::Retired).
    RetiredInstanceDelta(super::Retired),
    /// `Diagnosis`.
    Diagnosis(Box<DiagnosisReply>),
    /// `ClientInstances`, for the owner of registrations.
    Registrations(Vec<CatalogRegistration>),
    /// Any read with [`Request::known`](super::Request::known).
    ListDelta(Box<ListDelta>),
    /// `CatalogSummary`.
    CatalogSummary(Box<CatalogSummary>),
    /// `NodeCopies`.
    NodeCopies(Box<NodeCopies>),
    /// `KvExport`: the number of keys that follow.
    KvExport(u64),
    /// `Undo`.
    Undo(Box<UndoReply>),
    /// `Timeline`.
    Timeline(Box<Timeline>),
    /// `Traffic`, for a read of whole rules or of the drain.
    RuleList(Box<RuleList>),
    /// `Traffic`, for a read of a service in another datacenter.
    RemoteService(Box<RemoteService>),
    /// `Primary`.
    Primary(Box<PrimaryReply>),
    /// `Timeline`, for a read of the gaps.
    TimelineGaps(Vec<TimelineGap>),
    /// `NamespaceLives`.
    NamespaceLives(Vec<crate::namespace::NamespaceLife>),
}

/// Number of rows above which finding, encoding or freeing them takes more than about a millisecond.
pub const LARGE_ROWS: usize = 2_000;

impl Body {
    /// Whether the body has more than [`LARGE_ROWS`] rows.
    #[inline]
    pub fn is_large(&self) -> bool {
        let rows = match self {
            Self::KvEntries(rows) => rows.len(),
            Self::Keys(rows) => rows.len(),
            Self::Sessions(rows) => rows.len(),
            Self::Nodes(rows) => rows.len(),
            Self::Services(rows) => rows.len(),
            Self::Coordinates(rows) => rows.len(),
            Self::LockedKeys(rows) => rows.len(),
            Self::FullNodes(nodes) => nodes.iter().map(|node| 1 + node.services.len()).sum(),
            Self::RemoteService(service) => service.instances.as_ref().map_or(0, Vec::len),
            Self::Primary(reply) if let PrimaryReply::Objects(Some(list)) = &**reply => {
                list.objects.len()
            }
            Self::CatalogHealth(health) => health.services.len() + health.checks.len(),
            Self::CatalogSummary(summary) => summary.row_count(),
            Self::ListDelta(delta) => match &delta.rows {
                ListRows::Instances(rows) => rows.len(),
                ListRows::Checks(rows) => rows.len(),
                ListRows::Clients(reply) => reply.instances.len(),
                ListRows::Query(outcome, _) => outcome.instances.len(),
                ListRows::Children(children) => children.added.len(),
            },
            other => row_count(other).unwrap_or(0),
        };
        rows > LARGE_ROWS
    }
}

/// The holder of a lock, and the sessions that wait for it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LockQueue {
    /// The session that holds the lock.
    pub holder: Option<SessionId>,
    /// Whether a lock-delay keeps all sessions from acquiring the lock.
    pub is_delayed: bool,
    /// Number of all waiters.
    pub length: u64,
    /// The waiters that were asked for, the next one first.
    pub waiters: Vec<SessionId>,
}

/// One server's figures about Raft and the keys of a namespace.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServerStatus {
    /// An id of the cluster, if it has one.
    pub cluster_id: Option<Name>,
    /// Rises with the term, and never falls while the id stays.
    pub term: u64,
    /// The leader, if one is known.
    pub leader: Option<NodeId>,
    /// The servers in the Raft configuration, without their names.
    pub servers: Vec<RaftServer>,
    /// Index of the last log entry that the server has applied.
    pub applied: LogIndex,
    /// The [revision](crate::range) of the keys.
    pub revision: LogIndex,
    /// Size of all keys and values, in bytes.
    pub kv_bytes: u64,
    /// Whether the server refuses writes as a leader, because disks are nearly full.
    pub is_disk_low: bool,
}

/// A key that a session has locked.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LockedKey {
    /// Name of the key.
    pub key: Bytes,
    /// The session that holds the lock.
    pub session: SessionId,
}

/// Owner of an IP address.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum AddressOwner {
    /// Name of the node that has the address. If several nodes have it, this is the first in
    /// alphabetical order.
    Node(Name),
    /// Name of the service that has an instance with this address. If several instances have it,
    /// this is the first in the order of node name and instance id.
    Service(Name),
}

/// Numbers of objects in the catalog (Consul API docs, /v1/operator/usage).
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CatalogUsage {
    /// Number of nodes.
    pub nodes: u64,
    /// Number of distinct service names, including the service of the servers themselves.
    pub services: u64,
    /// Number of service instances.
    pub instances: u64,
    /// Number of instances that belong neither to the mesh nor to the servers.
    pub applications: u64,
    /// Number of mesh instances of each kind. Kinds without instances are included, with the number
    /// 0.
    pub mesh: Vec<(Name, u64)>,
}

/// Network coordinates of the servers in a datacenter.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CoordinateMap {
    /// Name of the datacenter.
    pub datacenter: Name,
    /// Coordinates of the datacenter's servers, ordered by name.
    pub servers: Vec<NodeCoordinateV1>,
}

/// The public part of the certificate authority, without private keys.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ConnectRoots {
    /// Id of the cluster in the mesh.
    pub cluster_id: Name,
    /// Root certificates, one of them active.
    pub roots: Vec<ConnectRoot>,
    /// Index of the log entry that created the certificates.
    pub create_index: LogIndex,
    /// Index of the log entry that last changed the certificates.
    pub modify_index: LogIndex,
}

/// A root certificate. See [`crate::row::ConnectRootV1`] for the fields.
#[expect(missing_docs, reason = "the row has them")]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ConnectRoot {
    pub id: Name,
    pub name: Name,
    pub serial: u64,
    pub signing_key_id: Name,
    pub not_before_ms: u64,
    pub not_after_ms: u64,
    pub cert_pem: Name,
    pub key_type: Name,
    pub key_bits: u32,
    pub active: bool,
}

impl From<&ConnectRootV1> for ConnectRoot {
    fn from(root: &ConnectRootV1) -> Self {
        Self {
            id: root.id.clone(),
            name: root.name.clone(),
            serial: root.serial,
            signing_key_id: root.signing_key_id.clone(),
            not_before_ms: root.not_before_ms,
            not_after_ms: root.not_after_ms,
            cert_pem: root.cert_pem.clone(),
            key_type: root.key_type.clone(),
            key_bits: root.key_bits,
            active: root.active,
        }
    }
}

/// Autopilot's view of the servers.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AutopilotState {
    /// Whether all servers are healthy.
    pub healthy: bool,
    /// Number of healthy voters that may fail without losing the quorum.
    pub failure_tolerance: u64,
    /// Servers in the Raft configuration, ordered by id.
    pub servers: Vec<AutopilotServer>,
}

/// A server in [`AutopilotState`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AutopilotServer {
    /// Id of the server.
    pub id: NodeId,
    /// Name of the server's node; empty if unknown.
    pub name: Name,
    /// Address of the server's RPC listener, as `ip:port`.
    pub address: Name,
    /// The server's state in gossip, in Consul's words; `none` if gossip does not know the server.
    pub node_status: Name,
    /// Consul release whose API the server implements; empty if unknown.
    pub version: Name,
    /// Milliseconds since the server last heard from the leader. `None` if the server has never
    /// heard from a leader, or does not respond.
    pub last_contact_ms: Option<u64>,
    /// Term of the server's last log entry.
    pub last_term: u64,
    /// Index of the server's last log entry.
    pub last_index: u64,
    /// Whether autopilot considers the server healthy.
    pub healthy: bool,
    /// Time at which `healthy` last changed, in Unix milliseconds.
    pub stable_since_ms: u64,
    /// Whether the server's own configuration excludes it from voting.
    pub read_replica: bool,
    /// Whether the server is the leader.
    pub leader: bool,
    /// Whether the server is a voter.
    pub voter: bool,
    /// Highest version of the replicated state's format that the server supports; 0 if unknown.
    pub state_version: u32,
    /// Metadata of the server's node in the catalog.
    pub meta: NameMap,
}

/// The response to a request.
pub type RpcResult = Result<Reply, RpcError>;

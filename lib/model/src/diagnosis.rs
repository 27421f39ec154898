//! The facts from which an agent judges whether the cluster is healthy and safe (`muster doctor`).

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::id::{Name, NodeId};
use crate::problem_report::{AgentProblems, ProblemReport};
use crate::row::Status;
use crate::rpc::{Body, Op, RpcError};

/// Maximum number of services that a [`ServiceSample`] names.
pub const NAMED_SERVICES_MAX: usize = 5;
/// Maximum number of syncs in a survey, and of pairs in a [`DiagnosisReply`].
pub const LISTED_MAX: usize = 100;
/// The service whose instances report the state of `muster sync`. It is never copied.
pub const SYNC_SERVICE: &str = "muster-sync";
/// Begins the keys of all syncs. They belong to one cluster, and are never copied. The lock of a sync
/// is the key `NAME/lock` below it.
pub const SYNC_KEY_PREFIX: &str = "muster-sync/";
/// Begins the key with the last state of each sync, and is followed by the name of the sync.
pub const SYNC_RECORD_PREFIX: &str = "muster-sync/.status/";
/// The statistic of an agent that lists the servers which it reaches only through another agent. It
/// is in the group `consul`, and missing if there is none.
pub const INDIRECT_SERVERS: &str = "indirect_servers";

/// The [`ExpiringCertificate::place`] of the root that signs for services.
pub const SERVICES_ROOT: &str = "connect ca";
/// The [`ExpiringCertificate::place`] of the root that signs for agents.
pub const FIRST_ROOT: &str = "of the first root";
/// The [`ExpiringCertificate::place`] of the certificate that the first root had before its renewal.
pub const RENEWED_FIRST_ROOT: &str = "of the first root before its renewal";

/// Returns the name and the value of the statistic [`INDIRECT_SERVERS`], unless there are no such servers.
pub fn indirect_servers(
    servers: impl IntoIterator<Item = std::net::SocketAddr>,
) -> Option<(String, String)> {
    let addresses: Vec<String> = servers.into_iter().map(|it| it.to_string()).collect();
    (!addresses.is_empty()).then(|| (INDIRECT_SERVERS.to_owned(), addresses.join(", ")))
}

/// A request for facts. Unless it is for the leader, any server answers it, also without one. In the mode
/// `consistent`, the server first tries to catch up with the leader, and uses no cached facts.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum DiagnosisOp {
    /// Collects the facts of all servers and namespaces, as far as the token may read them.
    Survey,
    /// Returns the facts of the server that receives the request.
    Report,
    /// Finds the services with this name in all namespaces and in all groups of Nacos.
    Namesakes(Name),
    /// Finds the nodes whose agents talk to the servers although gossip cannot reach them.
    BlockedNodes,
    /// Returns what gossip knows about the servers of all datacenters, if the token has `operator:read`.
    Gossip,
    /// Collects the problems of all servers that answer, if the token has `operator:read`.
    Problems,
    /// Returns [`DiagnosisReply::Problems`] with those of the server that receives the request.
    OwnProblems,
    /// Gives the leader the problems of an agent. The reply is [`Body::Done`].
    ReportProblems(Box<ProblemReport>),
    /// Asks the leader for the problems that agents have reported.
    AgentProblems,
}

/// The reply to a [`DiagnosisOp`] of the same name.
#[expect(missing_docs, reason = "the operations describe them")]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum DiagnosisReply {
    Survey(ClusterSurvey),
    Report(Arc<ServerFacts>),
    /// Pairs of namespace and service.
    Namesakes(Vec<(Name, Name)>),
    /// Pairs of node and address for gossip.
    BlockedNodes(Vec<(Name, Name)>),
    Gossip(GossipFacts),
    Problems(Vec<NodeProblem>),
    AgentProblems(AgentProblems),
}

/// Work that fails on a node. It carries its texts, so that agents can show the tasks of later releases.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeProblem {
    /// Name of the node.
    pub node: Name,
    /// Names the work, such as `acl-replication`.
    pub task: Name,
    /// Completes the sentence "The node cannot …".
    pub action: Name,
    /// Time of the first failure, in Unix milliseconds.
    pub since_ms: u64,
    /// The last error.
    pub error: Name,
    /// What the operator should do.
    pub remedy: Name,
    /// Whether it is a failure, and not only a warning.
    pub is_severe: bool,
}

/// What a server knows through gossip.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct GossipFacts {
    /// The datacenter of the server.
    pub datacenter: Name,
    /// The servers of all datacenters.
    pub servers: Vec<GossipServer>,
    /// The largest `bootstrap_expect` among the live servers of its datacenter.
    pub expected_servers: u32,
    /// The addresses from which nodes with another gossip key have lately tried to join.
    pub wrong_keys: Vec<Name>,
}

/// A server as gossip knows it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct GossipServer {
    /// Id of the server.
    pub id: NodeId,
    /// Name of its node. Between datacenters, a dot and its datacenter follow.
    pub name: Name,
    /// Its datacenter.
    pub datacenter: Name,
    /// Whether it responds.
    pub is_alive: bool,
    /// Whether it has left, or autopilot has removed it.
    pub has_left: bool,
}

impl From<DiagnosisOp> for Op {
    fn from(op: DiagnosisOp) -> Self {
        Op::Diagnosis(op)
    }
}

impl From<DiagnosisReply> for Body {
    fn from(reply: DiagnosisReply) -> Self {
        Body::Diagnosis(Box::new(reply))
    }
}

/// The facts about a datacenter that one of its servers has collected.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterSurvey {
    /// Whether the server knows a leader.
    pub has_leader: bool,
    /// Whether the server has caught up with the log since its start.
    pub is_caught_up: bool,
    /// The servers in the Raft configuration. `None` if the token lacks `operator:read`.
    pub servers: Option<Vec<SurveyedServer>>,
    /// The namespaces in which the token can see instances that are not healthy.
    pub namespaces: Vec<NamespaceHealth>,
    /// Whether the token may read all services and nodes of all namespaces.
    pub reads_all_services: bool,
    /// The syncs that do not succeed.
    pub syncs: Vec<FailingSync>,
}

/// A server with its facts.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SurveyedServer {
    /// Id of the server.
    pub id: NodeId,
    /// Name of its node, or else its address.
    pub name: Name,
    /// Whether it votes.
    pub is_voter: bool,
    /// Its answer. `None` if it was not asked, because gossip has marked it as failed or left.
    pub facts: Option<Result<Arc<ServerFacts>, RpcError>>,
}

/// The facts that a server reports about itself.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServerFacts {
    /// The facts that every agent has, with the settings and limits of the server added.
    pub agent: AgentFacts,
    /// The disk of its data directory, or why it cannot be measured. `None` without a directory.
    pub disk: Option<Result<DiskFacts, Name>>,
    /// Ids of the master keys that secret files need, and that it lacks or has with other bytes.
    pub missing_master_keys: Vec<Name>,
    /// Its scheduled snapshots. `None` without a schedule.
    pub backups: Option<BackupFacts>,
    /// If it leads: the servers that autopilot does not consider healthy.
    pub unhealthy_servers: Vec<NodeId>,
}

/// The facts that any agent has about itself.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AgentFacts {
    /// The release of Muster.
    pub version: Name,
    /// The agent's time when it reported, in Unix milliseconds.
    pub now_ms: u64,
    /// Settings that concern safety, or on which servers must agree. The values contain no secrets.
    pub settings: BTreeMap<Name, Name>,
    /// Public ids of the gossip keys, first the one that encrypts.
    pub gossip_keys: Vec<u32>,
    /// Whether plain HTTP listens on an address that other machines can reach.
    pub has_exposed_http: bool,
    /// The certificates that are not valid, or expire soon.
    pub expiring_certificates: Vec<ExpiringCertificate>,
    /// How much of each limit is in use.
    pub limits: Vec<LimitUsage>,
}

/// A certificate that is not valid, or expires soon.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ExpiringCertificate {
    /// Where it is, such as the path of its file.
    pub place: Name,
    /// Start of its validity, in Unix milliseconds.
    pub begins_ms: u64,
    /// End of its validity, in Unix milliseconds.
    pub ends_ms: u64,
}

impl ExpiringCertificate {
    /// Whether a root with this validity needs an operator: in its last 90 days, but only in the last
    /// quarter of its life. The leader renews a generated root before that.
    pub fn is_near_end_for_root(&self, now_ms: u64) -> bool {
        const WARNING_MS: u64 = 90 * 24 * 3_600_000;
        let life_ms = self.ends_ms.saturating_sub(self.begins_ms);
        self.ends_ms.saturating_sub(now_ms) <= WARNING_MS.min(life_ms / 4)
    }
}

/// The use of something that has a maximum.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LimitUsage {
    /// Names the limit, such as `open-files`.
    pub limit: Name,
    /// The namespace to which the limit applies; empty if it applies to none.
    pub namespace: Name,
    /// The amount in use.
    pub used: u64,
    /// The maximum.
    pub max: u64,
}

impl LimitUsage {
    /// Whether at least four fifths are in use.
    pub fn is_high(&self) -> bool {
        u128::from(self.used) * 5 >= u128::from(self.max) * 4 && self.used > 0
    }
}

/// The space on a server's disk, in bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct DiskFacts {
    /// Free space.
    pub free: u64,
    /// The free space below which the server refuses writes.
    pub reserve: u64,
}

/// The scheduled snapshots of a server.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupFacts {
    /// Time between two snapshots, in milliseconds.
    pub interval_ms: u64,
    /// Age of the newest snapshot in the server's folder, in milliseconds.
    pub age_ms: Option<u64>,
    /// Why the folder cannot be written, or why the last attempt has failed.
    pub error: Option<Name>,
    /// Why no snapshot is saved for now.
    pub pause: Option<BackupPause>,
}

/// Reasons for which the leader saves no scheduled snapshot.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum BackupPause {
    /// The cluster has no data.
    Empty,
    /// The newest snapshot in the folder is from an earlier cluster, and none was restored yet.
    AwaitsRestore,
}

/// The services of a namespace that are not healthy.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NamespaceHealth {
    /// Name of the namespace.
    pub name: Name,
    /// Services with critical instances and no usable one.
    pub down: ServiceSample,
    /// Other services with an instance that is not passing.
    pub degraded: ServiceSample,
}

/// A number of services, and the names of the first ones.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServiceSample {
    /// Number of all.
    pub count: u64,
    /// At most [`NAMED_SERVICES_MAX`] names.
    pub names: Vec<Name>,
}

impl ServiceSample {
    /// Counts a service.
    pub fn add(&mut self, name: &Name) {
        self.count += 1;
        if self.names.len() < NAMED_SERVICES_MAX {
            self.names.push(Name::clone(name));
        }
    }
}

/// A `muster sync` whose check does not pass.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FailingSync {
    /// Name of the sync.
    pub name: Name,
    /// The worst status of its checks.
    pub status: Status,
}

/// Returns the current facts of this process. The binary creates it, because neither the agent nor
/// the server knows all of them. A call may block the thread.
#[derive(Clone)]
pub struct AgentFactsSource(pub Arc<dyn Fn() -> AgentFacts + Send + Sync>);

impl Default for AgentFactsSource {
    fn default() -> Self {
        Self(Arc::new(AgentFacts::default))
    }
}

impl fmt::Debug for AgentFactsSource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("AgentFactsSource")
    }
}

//! Settings of a server. The binary has already parsed and checked them and filled in the defaults.

use std::fmt;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use model::acl::DownPolicy;
use model::diagnosis::AgentFactsSource;
use model::row::{AutopilotV1, SecretV1};
use model::undo::UndoSettingsV1;
use model::{Name, NodeId};
use net::PeerPolicy;
use rt::Tunable;
use tls::RpcTlsSource;

use crate::client_limits::ClientLimits;
use crate::master_keys::MasterKeys;
pub use crate::watched::{ConfigEntrySource, TokenSource};

/// Settings of a server.
#[derive(Debug, Clone)]
pub struct Config {
    /// Id of this node, also used in Raft.
    pub node_id: NodeId,
    /// Whether the node id was generated at this start. If the id is older but there is no data,
    /// the server may have lost its disk.
    pub node_id_is_new: bool,
    /// Name of the node.
    pub node_name: String,
    /// Datacenter in lower case.
    pub datacenter: String,
    /// Address on which the RPC listener listens.
    pub rpc_bind: SocketAddr,
    /// Address that other servers and agents connect to.
    pub rpc_advertise: SocketAddr,
    /// Data directory. `None` keeps all data in memory (`-dev`).
    pub data_dir: Option<PathBuf>,
    /// How the first Raft configuration is created.
    pub bootstrap: BootstrapMode,
    /// Multiplies all Raft timeouts; 1 to 10.
    pub raft_multiplier: u32,
    /// Number of log entries after which a snapshot is taken.
    pub raft_snapshot_threshold: Tunable,
    /// Number of log entries that are kept although a snapshot covers them. Followers that lag need
    /// these entries.
    pub raft_trailing_logs: Tunable,
    /// Bytes to keep free on the disk. If less space is free, the leader rejects writes. 0 disables
    /// the check.
    pub disk_reserve_bytes: u64,
    /// How long a request may wait for a leader.
    pub rpc_hold_timeout: Duration,
    /// Rates of requests, and number of connections per client address. A reload changes them.
    pub client_limits: ClientLimits,
    /// Timeout of the handshake of a connection.
    pub rpc_handshake_timeout: Duration,
    /// Minimum TTL of a session.
    pub session_ttl_min: Duration,
    /// How long the sessions of a failed node last after the last sign of life of its agent.
    pub session_grace_period: Duration,
    /// Maximum size of a key's value in bytes.
    pub kv_value_bytes_max: usize,
    /// Default of the protection threshold (see [`model::catalog::protection`]), in millionths. Prepared
    /// queries use it for services that set no threshold.
    pub protection_threshold: Tunable,
    /// How long a leaving server continues to answer requests.
    pub leave_drain_time: Duration,
    /// How long failed members are kept before their nodes are deregistered.
    pub reconnect_timeout: Duration,
    /// Whether this server never becomes a voter. A non-voter takes load off the other servers, but
    /// does not count towards a quorum.
    pub non_voter: bool,
    /// Autopilot's initial configuration, which the first leader writes. Its Raft indexes are zero.
    pub autopilot: AutopilotV1,
    /// Settings of the certificate authority that the first leader creates. `None` if no authority
    /// is created.
    pub connect: Option<ConnectCaSettings>,
    /// Settings for regular archives of the state. `None` turns them off.
    pub snapshot_schedule: Option<SnapshotSchedule>,
    /// What is kept so that changes can be taken back.
    pub undo: UndoConfig,
    /// The znodes whose registrations the leader shows in the catalog.
    pub znode_services: Vec<ZnodeServices>,
    /// The gRPC port that the service `consul` announces. `None` if gRPC is off.
    pub grpc_port: Option<u16>,
    /// Settings of access control.
    pub acl: AclConfig,
    /// The keys that encrypt the data keys of secret files. A reload changes them.
    pub master_keys: MasterKeys,
    /// Config entries that the leader of the primary datacenter creates if they are missing.
    pub config_entries: ConfigEntrySource,
    /// TLS for RPC. A reload changes it.
    pub tls: RpcTlsSource,
    /// The other rules for the peers of RPC.
    pub peer_policy: PeerPolicy,
    /// Gets the lines of the audit log. `None` turns it off.
    pub audit: Option<Arc<dyn AuditSink>>,
    /// The facts of this process for `muster doctor`.
    pub agent_facts: AgentFactsSource,
}

/// The destination of the audit log.
pub trait AuditSink: fmt::Debug + Send + Sync + 'static {
    /// Takes one JSON object, without a line break. Must not block.
    fn write(&self, line: &str);
}

/// Settings of access control.
#[derive(Debug, Clone, Default)]
pub struct AclConfig {
    /// Whether requests need permissions.
    pub enabled: bool,
    /// Whether everything without a rule is allowed (`default_policy`).
    pub default_allow: bool,
    /// Whether connections without an intention are allowed (`default_intention_policy`). If this
    /// is `None`, `default_allow` decides.
    pub default_intention_allow: Option<bool>,
    /// Whether listing keys needs the level `list` (`enable_key_list_policy`).
    pub key_list_policy: bool,
    /// Whether all virtual addresses of Eureka, and taking quota, need `service:write`.
    pub strict_service_permissions: bool,
    /// Secret of the token that the leader creates once, with all permissions. Empty if the leader
    /// creates no token.
    pub initial_management: SecretV1,
    /// The primary datacenter, which owns policies, roles and global tokens. Empty if this
    /// datacenter is the primary one.
    pub primary_datacenter: String,
    /// Whether a secondary datacenter replicates tokens, not only policies and roles.
    pub replicate_tokens: bool,
    /// How long a secondary datacenter without replicated tokens uses what it knows about a token
    /// before it asks the primary datacenter again.
    pub token_ttl: Duration,
    /// How such a datacenter decides about tokens while the primary one does not respond.
    pub down_policy: DownPolicy,
    /// Tokens of the agent in this process. They can change at any time.
    pub tokens: TokenSource,
}

/// Settings for regular archives of the state. The leader saves them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SnapshotSchedule {
    /// Interval between archives; 1 minute to 31 days.
    pub interval: Duration,
    /// Number of archives to keep; at least 1.
    pub retain: usize,
    /// Directory for the archives. It is created if it does not exist.
    pub path: PathBuf,
}

/// Settings of undo.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UndoConfig {
    /// The settings that the leader proposes for all servers.
    pub replicated: UndoSettingsV1,
    /// Maximum size in bytes of this server's undo files and default snapshots together.
    pub disk_bytes_max: u64,
}

impl Default for UndoConfig {
    fn default() -> Self {
        Self { replicated: UndoSettingsV1::default(), disk_bytes_max: 4 << 30 }
    }
}

/// Consul's error text for operations that need the certificate authority when it is disabled.
pub(crate) const NO_CONNECT: &str = "Connect must be enabled in order to use this endpoint";

/// Settings of the certificate authority that the first leader creates.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConnectCaSettings {
    /// Id of the cluster in the service mesh. If this is `None`, a random id is generated.
    pub cluster_id: Option<NodeId>,
    /// The first root, and the settings that apply until the state has others.
    pub config: model::connect::CaConfig,
}

/// A znode below which programs register their services.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ZnodeServices {
    /// Namespace of the znodes and of the services.
    pub namespace: Name,
    /// A valid path, such as `/dubbo`.
    pub path: Name,
    /// How the programs register.
    pub format: RegistrationFormat,
    /// Beginning of the name of each service in the catalog; may be empty.
    pub prefix: Name,
}

/// The layout of registrations in znodes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RegistrationFormat {
    /// `<interface>/providers/<URL>`.
    Dubbo,
    /// `<service>/<id>` with JSON, from Curator's service discovery, Spring Cloud and Dubbo 3.
    Curator,
}

/// How the first Raft configuration is created.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum BootstrapMode {
    /// This server creates the configuration with itself as the only voter, if it has no data yet.
    Alone,
    /// The configuration is created as soon as this many servers are known. The number is at least
    /// 2, and all of these servers must expect the same number.
    Expect(u32),
    /// This server does not create the configuration. It waits until a leader adds it.
    Wait,
}

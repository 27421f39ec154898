//! Rows of the state's tables, version 1. They are replicated in commands, stored in snapshots and
//! sent in replies.
//!
//! Invariant: the types use plain serde derives (no skip, flatten, untagged or default) and never
//! change after a release. To change a row, add a new type with the next version number. A test
//! decodes bytes written by each release.

mod acl;
mod app_review;
mod appconfig;
mod client_lease;
mod config_entry;
mod etcd_auth;
mod instance;
mod lease;
mod lock_waiter;
mod namespace;
mod node_copy;
mod prepared_query;
mod primary;
mod regional;
mod registration;
mod removed_service;
mod service_ca;
mod session_mark;
mod sorted_map;
mod traffic;
mod znode;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::id::{LogIndex, Name, NodeId, SessionId};

pub use acl::{
    AclAuthMethodV1, AclBindingRuleV1, AclPolicyV1, AclRoleV1, AclTokenV1, AclUserV1,
    NodeIdentityV1, ServiceIdentityV1, TemplatedPolicyV1,
};
pub use app_review::{AppReviewV1, DraftReviewV1, ReleaseReviewV1, ReviewPolicyV1, ReviewVoteV1};
pub use appconfig::{
    AppAuthorV1, AppConditionV1, AppContentV1, AppDataKeyV1, AppDraftV1, AppFileIdV1, AppFileV1,
    AppFormatV1, AppNetworkV1, AppPolicyV1, AppReleaseInfoV1, AppReleaseKindV1, AppReleaseV1,
    AppRetentionV1, AppRuleV1, AppTagV1,
};
pub use client_lease::{ClientKindV1, ClientLeaseV1, LeaseKeyV1};
pub use config_entry::ConfigEntryV1;
pub use etcd_auth::{EtcdAuthRowV1, EtcdAuthStatusV1, EtcdPermissionV1, EtcdRoleV1, EtcdUserV1};
pub use instance::{
    InstanceDetailsV1, InstanceKeyV1, InstanceOverrideV1, InstanceStatusV1, InstanceWeightV1,
    KeptOverrideV1, ServiceSettingsV1,
};
pub use lease::LeaseV1;
pub use lock_waiter::LockWaiterV1;
pub use namespace::{NamespaceLimitsV1, NamespaceV1};
pub use node_copy::{DeletedNamespaceV1, NodeCopyV1};
pub use prepared_query::{
    PreparedQueryV1, QueryFailoverV1, QueryServiceV1, QueryTargetV1, QueryTemplateV1,
};
pub use primary::{
    ChangeStampV1, CopyRecordV1, CopyRoundV1, GroupProgressV1, HeldDifferenceV1, HoldReasonV1,
    ObjectGroupV1, ObjectKeyV1, ObjectVersionV1, OwnPeriodV1, PeriodId, PrimaryChoiceV1,
    PrimaryStateV1, SeenChangesV1,
};
pub use regional::{
    DatacenterDrainV1, FailoverV1, InstanceGroupV2, TrafficRouteV2, TrafficRulesV2, UsableMinimumV1,
};
pub use registration::{RegistrationSubjectV1, RegistrationVersionV1};
pub use removed_service::RemovedServiceV1;
pub use service_ca::{CaSettingsV1, IntermediateCaV1, ServiceCaV1, ServiceRootV1};
pub use session_mark::{MarkedDelayV1, SessionMarkV1};
pub use sorted_map::SortedMap;
pub use traffic::{
    CircuitBreakerV1, InstanceGroupV1, LabelConditionV1, NearbyRoutingV1, TrafficLimitV1,
    TrafficRouteV1, TrafficRulesV1,
};
pub use znode::{ZnodeKindV1, ZnodeSessionV1, ZnodeStatV1, ZnodeV1};

/// Sorted map of short texts, such as node metadata or tagged addresses.
pub type NameMap = SortedMap<Name>;

/// Id of the check that reflects a node's state in gossip. The leader maintains it for each member.
pub const SERF_HEALTH: &str = "serfHealth";

/// The flags by which Consul's clients mark the keys of a lock and of a semaphore.
const LOCK_FLAGS: [u64; 2] = [0x2ddc_cbc0_58a5_0c18, 0xe0f6_9a2b_aa41_4de0];

/// Whether a key with these numbers is or was used as a lock. Those of etcd have a lease. Applying commands
/// depends on this, so it must never change.
pub fn is_lock_key(flags: u64, lock_index: u64, lease: Option<u64>) -> bool {
    lock_index > 0 || lease.is_some() || LOCK_FLAGS.contains(&flags)
}
/// Id of the critical check that takes the services of a failed node out of use while its sessions
/// still last. A critical [`SERF_HEALTH`] would end the sessions.
pub const AGENT_ABSENT: &str = "_agent_absent";

/// Id of the check that marks a node as in maintenance mode.
pub const NODE_MAINTENANCE: &str = "_node_maintenance";
/// Prefix of the check id that marks a service as in maintenance mode.
pub const SERVICE_MAINTENANCE: &str = "_service_maintenance:";

/// Status of a health check.
#[derive(
    Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub enum Status {
    /// The service or node is healthy.
    Passing,
    /// The service or node works but needs attention.
    Warning,
    /// The service or node must not be used. As in Consul, a check without a status is critical.
    #[default]
    Critical,
}

impl Status {
    /// The status as clients see it.
    pub fn as_str(self) -> &'static str {
        match self {
            Status::Passing => "passing",
            Status::Warning => "warning",
            Status::Critical => "critical",
        }
    }

    /// Parses a status; `None` if the text is not one.
    pub fn parse(text: &str) -> Option<Status> {
        match text {
            "passing" => Some(Status::Passing),
            "warning" => Some(Status::Warning),
            "critical" => Some(Status::Critical),
            _ => None,
        }
    }
}

/// Region and zone where a node or service runs.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LocalityV1 {
    /// Region, for example `eu-west-1`.
    pub region: Name,
    /// Zone within the region; empty when not given.
    pub zone: Name,
}

/// A node of the catalog. Names are unique without regard to case.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeV1 {
    /// Name in its original case.
    pub name: Name,
    /// Id of the node. `None` if it was registered without one.
    pub id: Option<NodeId>,
    /// IP address or host name.
    pub address: Name,
    /// Additional addresses of the node, by tag. If the client never gave any, this is `None`, and
    /// responses contain `null`.
    pub tagged_addresses: Option<NameMap>,
    /// Metadata of the node. If the client never gave any, this is `None`, and responses contain
    /// `null`.
    pub meta: Option<NameMap>,
    /// Region and zone, if given. Boxed, because few rows have them.
    pub locality: Option<Box<LocalityV1>>,
    /// Index of the log entry that created the record. Set when the command is applied; zero in
    /// commands.
    pub create_index: LogIndex,
    /// Index of the log entry that last changed the record. Set when the command is applied; zero
    /// in commands.
    pub modify_index: LogIndex,
}

/// One of the tagged addresses of a service.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServiceAddressV1 {
    /// IP address or host name.
    pub address: Name,
    /// Port; 0 if none.
    pub port: u16,
}

/// Weights of a service instance in DNS responses. The weight used depends on the instance's
/// health.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct WeightsV1 {
    /// Weight while the instance is passing; at least 1.
    pub passing: u16,
    /// Weight while the instance is in warning state.
    pub warning: u16,
}

impl Default for WeightsV1 {
    fn default() -> Self {
        Self { passing: 1, warning: 1 }
    }
}

/// An instance of a service on a node. Identified by node and id.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServiceV1 {
    /// Name of the node that runs the instance.
    pub node: Name,
    /// Id of the instance, unique on its node.
    pub id: Name,
    /// Name of the service.
    pub name: Name,
    /// Kind of the instance: empty for an ordinary service, otherwise `connect-proxy`,
    /// `mesh-gateway` and so on.
    pub kind: Name,
    /// Tags, in the order given.
    pub tags: Vec<Name>,
    /// Address of the instance. If empty, the address of the node is used.
    pub address: Name,
    /// Port; 0 if none.
    pub port: u16,
    /// Path of a Unix socket; empty if none.
    pub socket_path: Name,
    /// Further addresses by tag, and named ports: see [`Self::addresses`] and [`Self::ports`].
    pub tagged_addresses: SortedMap<ServiceAddressV1>,
    /// Metadata. If the client never gave any, this is `None`, and health responses contain `null`.
    pub meta: Option<NameMap>,
    /// Weights in DNS responses.
    pub weights: WeightsV1,
    /// Whether tags that a client changed in the catalog take precedence over the agent's tags.
    pub enable_tag_override: bool,
    /// The `Proxy` object as normalised JSON; `None` if it was empty.
    pub proxy_json: Option<Name>,
    /// Whether the service takes part in the service mesh itself, without a proxy
    /// (`Connect.Native`).
    pub connect_native: bool,
    /// Region and zone, if given. Boxed, because few rows have them.
    pub locality: Option<Box<LocalityV1>>,
    /// Index of the log entry that created the record. Set when the command is applied; zero in
    /// commands.
    pub create_index: LogIndex,
    /// Index of the log entry that last changed the record. Set when the command is applied; zero
    /// in commands.
    pub modify_index: LogIndex,
}

impl ServiceV1 {
    /// Returns the name of the service to which a proxy forwards; `None` if this is no proxy.
    pub fn proxy_destination(&self) -> Option<String> {
        #[derive(Deserialize)]
        struct Destination {
            #[serde(rename = "DestinationServiceName", default)]
            name: String,
        }
        let json = self.proxy_json.as_deref().filter(|_| &*self.kind == "connect-proxy")?;
        let Destination { name } = serde_json::from_str(json).ok()?;
        (!name.is_empty()).then_some(name)
    }
}

/// A health check of a node or of a service on it. Identified by node and id.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CheckV1 {
    /// Name of the node that the check belongs to.
    pub node: Name,
    /// Id of the check, unique on its node.
    pub id: Name,
    /// Display name.
    pub name: Name,
    /// Current status.
    pub status: Status,
    /// Notes for operators.
    pub notes: Name,
    /// Last output. The agent limits its length.
    pub output: Name,
    /// Id of the service that is checked; empty for a check of the node itself.
    pub service_id: Name,
    /// Name of the service, filled in when the command is applied.
    pub service_name: Name,
    /// Tags of the service, filled in when the command is applied.
    pub service_tags: Vec<Name>,
    /// Type of the check, such as `http` or `ttl`; may be empty.
    pub kind: Name,
    /// Interval between checks, as text.
    pub interval: Name,
    /// Timeout of the check, as text.
    pub timeout: Name,
    /// Port on which a proxy exposes the check's endpoint; 0 if none.
    pub exposed_port: u16,
    /// The `Definition` object as normalised JSON; `None` if empty.
    pub definition_json: Option<Name>,
    /// Index of the log entry that created the record. Set when the command is applied; zero in
    /// commands.
    pub create_index: LogIndex,
    /// Index of the log entry that last changed the record. Set when the command is applied; zero
    /// in commands.
    pub modify_index: LogIndex,
}

/// A key and its value.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct KvV1 {
    /// The key; any bytes.
    pub key: Bytes,
    /// The value; any bytes. A setting limits its size.
    pub value: Bytes,
    /// Number chosen by the client; not interpreted.
    pub flags: u64,
    /// Number of times the lock was acquired. The key, the session and this number together form a
    /// fencing token.
    pub lock_index: u64,
    /// Session that holds the lock.
    pub session: Option<SessionId>,
    /// Version of the key: 1 when created, and one more with each change.
    pub version: u64,
    /// Id of the client lease of etcd that owns the key.
    pub lease: Option<u64>,
    /// Index of the log entry that created the key. Set when the command is applied.
    pub create_index: LogIndex,
    /// Index of the log entry that last changed the key. Set when the command is applied.
    pub modify_index: LogIndex,
}

/// Says what happens to locked keys when the session that holds the locks ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum SessionBehavior {
    /// The locks are released, and the keys remain.
    Release,
    /// The keys are deleted.
    Delete,
}

/// A service check on which a session depends.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServiceCheckRefV1 {
    /// Id of the check.
    pub id: Name,
    /// Consul's namespace field, returned as given.
    pub namespace: Name,
}

/// A session, which can hold locks on keys. When the session ends, the locked keys are unlocked or
/// deleted.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SessionV1 {
    /// Id of the session, created by the leader.
    pub id: SessionId,
    /// Name; need not be unique and may be empty.
    pub name: Name,
    /// Node of the session. The session ends when the node is removed.
    pub node: Name,
    /// Lock-delay in nanoseconds, as the client gave it. If it is longer than 60 s, only 60 s are
    /// used.
    pub lock_delay_ns: u64,
    /// The effect of the session's end on its keys.
    pub behavior: SessionBehavior,
    /// Time to live as the client wrote it; empty if none.
    pub ttl: Name,
    /// Time to live in milliseconds; 0 if none.
    pub ttl_ms: u64,
    /// Node checks on which the session depends.
    pub node_checks: Option<Vec<Name>>,
    /// Service checks on which the session depends.
    pub service_checks: Option<Vec<ServiceCheckRefV1>>,
    /// Checks given in the deprecated `Checks` field.
    pub checks: Vec<Name>,
    /// Index of the log entry that created the session. Set when the command is applied.
    pub create_index: LogIndex,
    /// Index of the log entry that last changed the session. Set when the command is applied.
    pub modify_index: LogIndex,
}

impl SessionV1 {
    /// Creates a session that has no TTL and depends on no checks. It has Consul's default
    /// lock-delay, 15 s.
    pub fn new(id: SessionId, node: Name) -> Self {
        Self {
            id,
            name: Name::default(),
            node,
            lock_delay_ns: 15_000_000_000,
            behavior: SessionBehavior::Release,
            ttl: Name::default(),
            ttl_ms: 0,
            node_checks: None,
            service_checks: None,
            checks: Vec::new(),
            create_index: LogIndex::ZERO,
            modify_index: LogIndex::ZERO,
        }
    }

    /// Whether the session has a TTL and no checks. Its node may then be in another datacenter.
    pub fn lives_by_ttl(&self) -> bool {
        self.ttl_ms > 0 && self.check_ids().next().is_none()
    }

    /// Ids of all checks that the session depends on, from all three fields.
    pub fn check_ids(&self) -> impl Iterator<Item = &Name> {
        self.checks
            .iter()
            .chain(self.node_checks.iter().flatten())
            .chain(self.service_checks.iter().flatten().map(|check| &check.id))
    }
}

/// Record of a deleted key or prefix, so that blocking reads notice the deletion.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TombstoneV1 {
    /// The key or prefix that was deleted.
    pub key: Bytes,
    /// Index of the log entry that deleted the key or prefix.
    pub index: LogIndex,
}

/// Configuration of autopilot; one row for the whole cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AutopilotV1 {
    /// Whether failed servers are removed.
    pub cleanup_dead_servers: bool,
    /// Maximum time without contact to the leader, in nanoseconds. After a longer time, a server
    /// counts as unhealthy.
    pub last_contact_threshold_ns: i64,
    /// Maximum number of log entries by which a healthy server may be behind the leader.
    pub max_trailing_logs: u64,
    /// Minimum number of voters that must remain when failed servers are removed.
    pub min_quorum: u64,
    /// Time in nanoseconds for which a server must be healthy before it becomes a voter.
    pub server_stabilization_time_ns: i64,
    /// Stored for clients; has no effect.
    pub redundancy_zone_tag: Name,
    /// Stored for clients; has no effect.
    pub disable_upgrade_migration: bool,
    /// Stored for clients; has no effect.
    pub upgrade_version_tag: Name,
    /// Index of the log entry that created the configuration. Set when the command is applied; zero
    /// in commands.
    pub create_index: LogIndex,
    /// Index of the log entry that last changed the configuration. Set when the command is applied;
    /// zero in commands.
    pub modify_index: LogIndex,
}

impl Default for AutopilotV1 {
    /// Consul's defaults.
    fn default() -> Self {
        Self {
            cleanup_dead_servers: true,
            last_contact_threshold_ns: 200_000_000,
            max_trailing_logs: 250,
            min_quorum: 0,
            server_stabilization_time_ns: 10_000_000_000,
            redundancy_zone_tag: "".into(),
            disable_upgrade_migration: false,
            upgrade_version_tag: "".into(),
            create_index: LogIndex::ZERO,
            modify_index: LogIndex::ZERO,
        }
    }
}

/// A secret text. Debug output shows `(hidden)`, to keep the secret out of logs and responses.
#[derive(Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct SecretV1(pub Name);

impl std::fmt::Debug for SecretV1 {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("(hidden)")
    }
}

/// A root certificate of the built-in certificate authority, with its private key.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ConnectRootV1 {
    /// SHA-1 hash of the certificate as lower-case hexadecimal bytes separated by colons.
    pub id: Name,
    /// Display name.
    pub name: Name,
    /// Serial number of the certificate.
    pub serial: u64,
    /// SHA-256 hash of the public key, in the format of `id`.
    pub signing_key_id: Name,
    /// Start of the certificate's validity, in Unix milliseconds.
    pub not_before_ms: u64,
    /// End of the certificate's validity, in Unix milliseconds.
    pub not_after_ms: u64,
    /// The certificate in PEM format.
    pub cert_pem: Name,
    /// The private key in PEM format (PKCS #8).
    pub key_pem: SecretV1,
    /// Type of the key: `ec` or `rsa`.
    pub key_type: Name,
    /// Size of the key in bits.
    pub key_bits: u32,
    /// Whether new certificates are signed with this root.
    pub active: bool,
}

/// Network coordinate of a node for estimating round-trip times (Vivaldi, with height and
/// adjustment). All numbers except the error are in seconds. See [`crate::gossip::coordinate`] for
/// calculations.
///
/// Invariant: all numbers are finite. Check received coordinates with [`CoordinateV1::is_finite`].
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub struct CoordinateV1 {
    /// Position in eight dimensions.
    pub position: [f64; 8],
    /// Uncertainty of the coordinate, from 0 (certain) to 1.5, without unit.
    pub error: f64,
    /// Correction in seconds that is added to estimated distances, for effects that position and
    /// height cannot express.
    pub adjustment: f64,
    /// Time in seconds from the node to the core of the network. An estimated distance includes the
    /// heights of both nodes.
    pub height: f64,
}

impl Eq for CoordinateV1 {}

/// The coordinate of a node in a segment. Identified by node and segment.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeCoordinateV1 {
    /// Name of the node.
    pub node: Name,
    /// Network segment; empty for the default segment, which all nodes share.
    pub segment: Name,
    /// The coordinate.
    pub coordinate: CoordinateV1,
}

/// The first root; one row for the whole cluster. It signs the certificates of agents, and those of
/// services until there is a [`ServiceCaV1`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ConnectCaV1 {
    /// Id of the cluster in the mesh, a UUID. The trust domain is this id followed by `.consul`.
    pub cluster_id: Name,
    /// The last certificate is active and has the key. After a renewal, the previous one precedes it
    /// until it expires.
    pub roots: Vec<ConnectRootV1>,
    /// Index of the log entry that created the authority. Set when the command is applied; zero in
    /// commands.
    pub create_index: LogIndex,
    /// Index of the log entry that last changed the authority. Set when the command is applied;
    /// zero in commands.
    pub modify_index: LogIndex,
}

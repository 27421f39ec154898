//! The commands of the Raft log, and the outcomes of applying them.
//!
//! Invariant: a command is self-contained. The leader fills in timestamps, random ids and defaults
//! before proposing it, so that applying it needs no clock and no random source. Released types
//! never change; new variants are only appended.

mod namespace;
mod outcome;
mod properties;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

pub use self::namespace::{NamespaceCommandV1, NamespaceSettingsV1};
pub use self::outcome::{Outcome, Rejection};
pub use self::properties::{CommandProperties, DataGrowth};
use crate::appconfig::AppCommandV1;
use crate::client_lease::ClientLeaseCommandV1;
use crate::etcd_auth::EtcdAuthCommandV1;
use crate::history::HistoryCommandV1;
use crate::id::{AclId, LeaseId, LogIndex, Name, NodeId, QueryId, SessionId};
use crate::instance::{InstanceCommandV1, InstanceCommandV2};
use crate::range::RangeTxnV1;
use crate::row::{
    AclAuthMethodV1, AclBindingRuleV1, AclPolicyV1, AclRoleV1, AclTokenV1, AclUserV1, AutopilotV1,
    CheckV1, ConfigEntryV1, ConnectCaV1, NodeCoordinateV1, NodeV1, PreparedQueryV1, ServiceCaV1,
    ServiceV1, SessionV1,
};
use crate::traffic::TrafficCommandV1;
use crate::txn::TxnOpV1;
use crate::undo::UndoCommandV1;
use crate::znode::ZnodeCommandV1;

/// Identifies a write, so that a write that is sent several times is applied only once.
///
/// The origin is the process that accepted the write from a client. For each origin, the replicated
/// state stores the outcomes of the writes from number `oldest_open` on, at most
/// [`OPEN_RETRIES_MAX`] of them. If an origin sends no command for 60 s of cluster time, its
/// outcomes are deleted.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct RetryV1 {
    /// Id of the process that accepted the client's request. The process gets a new id at each
    /// start.
    pub origin: NodeId,
    /// Number of the write. Each origin counts its writes from 1.
    pub seq: u64,
    /// Lowest `seq` of the origin's writes that have no response yet.
    pub oldest_open: u64,
}

/// Maximum number of writes that one process may have in progress. Further writes are rejected with
/// status 429.
pub const OPEN_RETRIES_MAX: usize = 4_096;

/// A log entry: a command with its timestamps and the identity of the caller.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct EnvelopeV1 {
    /// Namespace that the command applies to. The command is rejected if it does not exist.
    pub namespace: Name,
    /// Identifies the write if it came from a client, so that it is applied only once.
    pub retry: Option<RetryV1>,
    /// Issuer of the command: the accessor id of a token, or the name of an internal task. Empty
    /// if anonymous.
    pub actor: Name,
    /// Reason given by the client, for history and audit; empty if none.
    pub reason: Name,
    /// Cluster time in milliseconds: a clock that the leader advances through the log. Never
    /// decreases.
    pub cluster_time_ms: u64,
    /// Wall clock of the leader in Unix milliseconds. For display only.
    pub wall_ms: u64,
    /// The command to apply.
    pub command: Command,
}

/// All commands that the log can contain.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Command {
    /// Register a node with services and checks. All or nothing, and idempotent.
    RegisterV1(RegisterV1),
    /// Remove a check, a service, or a node with everything registered on it.
    DeregisterV1(DeregisterV1),
    /// Write or delete keys.
    KvV1(KvCommandV1),
    /// Create a session.
    SessionCreateV1(SessionV1),
    /// End a session, and release or delete its keys.
    SessionDestroyV1(SessionId),
    /// Remove all tombstones (records of deleted keys) up to and including this index.
    TombstoneReapV1(LogIndex),
    /// Do nothing except advance cluster time.
    TickV1,
    /// Raise the state version, which is the version of the replicated state's format. From now on,
    /// the log may contain commands that need this version or a lower one. Never decreases.
    StateVersionV1(u32),
    /// Write autopilot's configuration.
    AutopilotV1(AutopilotCommandV1),
    /// Add a piece of a snapshot that is being restored. The pieces are collected separately, and
    /// the current tables stay in use.
    RestoreChunkV1(RestoreChunkV1),
    /// Replace the tables by the snapshot whose pieces were collected. The catalog keeps the nodes
    /// that are alive and the services with a lease.
    RestoreCommitV1(RestoreCommitV1),
    /// Drop the pieces collected for the restore with this id.
    RestoreAbortV1(RestoreId),
    /// Run these operations in order. If one of them fails, none of them changes anything.
    TxnV1(Vec<TxnOpV1>),
    /// Store the certificate authority unless the state already has one. The first leader proposes
    /// this.
    ConnectCaSeedV1(Box<ConnectCaV1>),
    /// Store network coordinates of nodes. Coordinates of nodes that are not in the catalog are
    /// dropped.
    CoordinatesV1(Vec<NodeCoordinateV1>),
    /// Write to the catalog on behalf of the node with this id. Rejected if the node's name now
    /// belongs to another id.
    NodeWriteV1(NodeWriteV1),
    /// Create, replace or delete a prepared query.
    PreparedQueryV1(PreparedQueryCommandV1),
    /// Write or delete tokens, policies and other objects of access control.
    AclV1(AclCommandV1),
    /// Write or delete config entries.
    ConfigEntryV1(ConfigEntryCommandV1),
    /// Create or end a catalog lease.
    LeaseV1(LeaseCommandV1),
    /// Remove a service from the catalog, and keep the agent of its node from registering it again.
    DeregisterEverywhereV1(DeregisterEverywhereV1),
    /// Create, change or delete a namespace.
    NamespaceV1(Box<NamespaceCommandV1>),
    /// Change files, drafts, tags, policies or data keys of the configuration centre.
    AppConfigV1(Box<AppCommandV1>),
    /// Compare, read, write and delete ranges of keys.
    RangeTxnV1(Box<RangeTxnV1>),
    /// Turn the history on, change its settings, or compact it.
    HistoryV1(HistoryCommandV1),
    /// Create, end or revive client leases.
    ClientLeaseV1(Box<ClientLeaseCommandV1>),
    /// Register, change or remove instances of Nacos or Eureka.
    InstancesV1(Box<InstanceCommandV1>),
    /// Change etcd's users or roles.
    EtcdAuthV1(Box<EtcdAuthCommandV1>),
    /// Change znodes or a session of ZooKeeper.
    ZnodeV1(Box<ZnodeCommandV1>),
    /// Store the certificate authority of services, unless the stored one has another modify index.
    ServiceCaV1(Box<ServiceCaV1>),
    /// Write or delete the traffic rules of a service.
    TrafficV1(Box<TrafficCommandV1>),
    /// Like [`Command::InstancesV1`], and keeps the versions and the owners of registrations.
    InstancesV2(Box<InstanceCommandV2>),
    /// Remove a limited number of the rows of a namespace whose time is over. Writes do that too, so only
    /// a quiet namespace needs this command.
    RemoveExpiredV1,
    /// Take back changes, or change what is kept for that.
    UndoV1(Box<UndoCommandV1>),
    /// Apply a command, unless it would replace or delete a row that has changed after this index. So
    /// the index 0 only lets it create rows. The outcome is otherwise [`Rejection::Changed`].
    IfIndexV1(LogIndex, #[serde(deserialize_with = "crate::rpc::inner")] Box<Command>),
    /// Create a session with a [mark](crate::row::SessionMarkV1).
    MarkedSessionCreateV1(SessionV1),
    /// Change this datacenter's part in replication. The namespace does not matter.
    PrimaryV1(Box<crate::primary::PrimaryCommandV1>),
    /// Replace the roots of the [`ConnectCaV1`], unless it has another modify index than this one.
    ConnectCaRenewV1(LogIndex, Vec<crate::row::ConnectRootV1>),
}

/// Identifies one restore; chosen by the leader.
pub type RestoreId = NodeId;

/// Maximum size of a piece in [`RestoreChunkV1`], in bytes.
pub const RESTORE_CHUNK_BYTES_MAX: usize = 512 << 10;

/// Body of [`Command::RestoreChunkV1`]. The concatenated pieces contain the blocks of a snapshot.
/// Each block is preceded by its length as a 32-bit little-endian number.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RestoreChunkV1 {
    /// Id of the restore. Only one restore can be in progress at a time. A piece at offset 0 starts
    /// a new restore.
    pub id: RestoreId,
    /// Total size of the previous pieces, in bytes.
    pub offset: u64,
    /// Bytes of the piece: at least one, at most [`RESTORE_CHUNK_BYTES_MAX`].
    pub bytes: Bytes,
}

/// Body of [`Command::RestoreCommitV1`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RestoreCommitV1 {
    /// Id of the restore.
    pub id: RestoreId,
    /// Total size of all pieces, in bytes.
    pub length: u64,
    /// SHA-256 of all pieces.
    pub sha256: [u8; 32],
}

/// Highest version of the replicated state's format that this release supports.
pub const STATE_VERSION: u32 = 14;

/// State version of the previous release. Every server supports it, and no cluster works below it.
pub const STATE_VERSION_MIN: u32 = 13;

/// Body of [`Command::AutopilotV1`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum AutopilotCommandV1 {
    /// Replace the configuration.
    Set(AutopilotV1),
    /// Replace the configuration if its current modify index equals this index.
    Cas(AutopilotV1, LogIndex),
    /// Write the configuration unless the state already has one. The first leader does this with
    /// the settings from its own configuration.
    Seed(AutopilotV1),
}

/// Body of [`Command::RegisterV1`]. The node is written first, then its services, then its checks.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RegisterV1 {
    /// The node to register. If `skip_node_update` is set and the node exists, only the name is
    /// used.
    pub node: NodeV1,
    /// Whether to leave the record of an existing node unchanged. A missing node is still created.
    pub skip_node_update: bool,
    /// Services of the node.
    pub services: Vec<ServiceV1>,
    /// Checks of the node and its services.
    pub checks: Vec<CheckV1>,
}

/// Body of [`Command::DeregisterV1`]. Removes the service if one is given, otherwise the check if
/// one is given, otherwise the node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeregisterV1 {
    /// Name of the node.
    pub node: Name,
    /// Service to remove.
    pub service_id: Option<Name>,
    /// Check to remove.
    pub check_id: Option<Name>,
}

/// Body of [`Command::LeaseV1`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum LeaseCommandV1 {
    /// Create a lease, and register services and checks that belong to it. If they belonged to
    /// another lease before, they move to the new lease.
    Create {
        /// Id of the new lease.
        id: LeaseId,
        /// See [`crate::row::LeaseV1::ttl_ms`].
        ttl_ms: u64,
        /// See [`crate::row::LeaseV1::owner`].
        owner: Option<AclId>,
        /// The node, services and checks to register.
        register: Box<RegisterV1>,
    },
    /// End a lease, and deregister everything that belongs to it. Does nothing if the lease does
    /// not exist.
    End(LeaseId),
}

/// Body of [`Command::DeregisterEverywhereV1`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeregisterEverywhereV1 {
    /// Name of the node.
    pub node: Name,
    /// Service to remove.
    pub service_id: Name,
}

/// Body of [`Command::NodeWriteV1`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeWriteV1 {
    /// Id of the node on whose behalf the write is made.
    pub id: NodeId,
    /// The write. It contains the name of the node.
    pub write: CatalogWriteV1,
}

impl NodeWriteV1 {
    /// Returns the name of the node that must already exist for this write. `None` if the write
    /// also registers the node. Such a write needs no check here, because the registration checks
    /// the node's name itself.
    pub fn under(&self) -> Option<&Name> {
        match &self.write {
            CatalogWriteV1::Register(register) => {
                register.skip_node_update.then_some(&register.node.name)
            }
            CatalogWriteV1::Deregister(gone) => Some(&gone.node),
        }
    }
}

/// A write to the catalog.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum CatalogWriteV1 {
    /// See [`Command::RegisterV1`].
    Register(RegisterV1),
    /// See [`Command::DeregisterV1`].
    Deregister(DeregisterV1),
}

impl From<CatalogWriteV1> for Command {
    fn from(write: CatalogWriteV1) -> Self {
        match write {
            CatalogWriteV1::Register(register) => Self::RegisterV1(register),
            CatalogWriteV1::Deregister(gone) => Self::DeregisterV1(gone),
        }
    }
}

/// Body of [`Command::PreparedQueryV1`]. The state checks what depends on other rows: whether the
/// name is unique, and whether the session exists.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum PreparedQueryCommandV1 {
    /// Store a new query. Rejected if another query already has this id.
    Create(Box<PreparedQueryV1>),
    /// Replace the whole definition of the query with this id. Rejected if there is no such query.
    Update(Box<PreparedQueryV1>),
    /// Delete the query with this id. Rejected if there is no such query.
    Delete(QueryId),
}

/// Body of [`Command::AclV1`]. Each command is applied completely or not at all.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum AclCommandV1 {
    /// Store the first token with all permissions, and remember the index of this log entry.
    /// Rejected if there was such a command before, unless `reset` is the index of that entry.
    Bootstrap {
        /// The token.
        token: Box<AclTokenV1>,
        /// Index of the log entry of the previous bootstrap, as given by an operator who has lost
        /// the token; 0 if none. [`AclCommandV1::INITIAL_MANAGEMENT`] if the token is from the
        /// server's configuration.
        reset: LogIndex,
    },
    /// Store these objects. Their indexes are set when the command is applied. Objects that do not
    /// change keep their indexes. Rejected if names or secrets would not be unique, or if
    /// the auth method of a binding rule does not exist.
    Put(Vec<AclRowV1>, AclPutModeV1),
    /// Delete the objects with these keys. Ignores those that do not exist. Deleting an auth method
    /// also deletes its binding rules and the tokens that it created. If the method creates only
    /// local tokens, global tokens with the same method name stay, because they come from a method
    /// of the primary datacenter. Deleting a token also deletes its user.
    Delete(Vec<AclKeyV1>),
    /// Note that the cluster has had a token with the secret in `acl.tokens.initial_management`, so that
    /// no leader creates it again. Does nothing after a further restore, whose state may never have had it.
    RecordSecret {
        /// See [`secret_hash`](crate::acl::secret_hash).
        hash: [u8; 32],
        /// Number of restores at the time when the leader saw the token.
        epoch: u64,
    },
}

impl AclCommandV1 {
    /// Value of `reset` in [`AclCommandV1::Bootstrap`] for the token in the configuration of the
    /// servers (`acl.tokens.initial_management`).
    ///
    /// With this value, the command is accepted even after an earlier bootstrap, and the state
    /// keeps the index of the earlier one. If a token already has this secret, the command changes
    /// nothing. So each new leader can propose it.
    pub const INITIAL_MANAGEMENT: LogIndex = LogIndex(u64::MAX);
}

/// Condition of [`AclCommandV1::Put`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum AclPutModeV1 {
    /// Rejected if an object with the same key exists, or if the auth method of a token does not
    /// exist.
    Create,
    /// Rejected unless an object with the same key exists.
    Update,
    /// Creates or replaces the objects.
    Any,
    /// Like `Update`, if each token of the command was last changed at this index. Otherwise, the
    /// outcome is `false`.
    UpdateAt(LogIndex),
}

/// An object of access control.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[expect(missing_docs, reason = "the rows say what they are")]
pub enum AclRowV1 {
    Token(Box<AclTokenV1>),
    Policy(Box<AclPolicyV1>),
    Role(Box<AclRoleV1>),
    AuthMethod(Box<AclAuthMethodV1>),
    BindingRule(Box<AclBindingRuleV1>),
    User(Box<AclUserV1>),
}

/// Identifies an object of access control.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum AclKeyV1 {
    /// Accessor id of a token.
    Token(AclId),
    /// Id of a policy.
    Policy(AclId),
    /// Id of a role.
    Role(AclId),
    /// Name of an auth method.
    AuthMethod(Name),
    /// Id of a binding rule.
    BindingRule(AclId),
    /// Accessor id of a user's token. Deleting this key leaves the token.
    User(AclId),
}

/// Body of [`Command::ConfigEntryV1`]. The outcome of `Put` and `Delete` says whether their
/// condition was fulfilled.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum ConfigEntryCommandV1 {
    /// Store an entry. If there is an index, it must be the current modify index, and 0 requires
    /// that the entry does not exist. If the stored entry already has the same content, nothing is
    /// written, and the condition counts as fulfilled.
    Put(Box<ConfigEntryV1>, Option<LogIndex>),
    /// Delete an entry. If there is an index, it must be the current modify index. An entry that
    /// does not exist fulfils any condition.
    Delete(ConfigEntryKeyV1, Option<LogIndex>),
    /// Make these changes, which were read from the primary datacenter.
    Copy {
        /// Entries to delete. Those that do not exist are ignored.
        deleted: Vec<ConfigEntryKeyV1>,
        /// Entries to store after the deletions.
        stored: Vec<ConfigEntryV1>,
    },
}

/// Identifies a config entry.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ConfigEntryKeyV1 {
    /// Kind of the entry.
    pub kind: Name,
    /// Name of the entry, in upper or lower case.
    pub name: Name,
}

/// Body of [`Command::KvV1`]. The Consul API docs, /v1/kv, define the effects.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum KvCommandV1 {
    /// Set unconditionally.
    Set(KvPutV1),
    /// Set if the key's current modify index equals this index. An index of 0 requires that the key
    /// does not exist.
    Cas(KvPutV1, LogIndex),
    /// Set and lock, unless another session holds the lock or a lock-delay is active.
    Acquire(KvPutV1, SessionId),
    /// Set and unlock, if the session holds the lock. If it waits for the lock, it stops waiting.
    Release(KvPutV1, SessionId),
    /// Delete one key. Succeeds even if the key does not exist.
    Delete(Bytes),
    /// Delete one key if its current modify index equals this index. Succeeds if the key does not
    /// exist.
    DeleteCas(Bytes, LogIndex),
    /// Delete all keys with this prefix.
    DeleteTree(Bytes),
    /// Like `Acquire`. If the lock cannot be acquired now, the session waits for it in a queue. While
    /// sessions wait, only the first of them can acquire the lock.
    AcquireOrWait(KvPutV1, SessionId),
    /// Give the lock on this key to the first waiter, if it is free. Other commands do this by
    /// themselves, except at the end of a lock-delay and after a restore.
    PassLock(Bytes),
    /// Set a key with its create index and version.
    Import(Box<crate::range::ImportedKeyV1>),
}

/// A key, its new value and flags.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct KvPutV1 {
    /// The key; any bytes, but not empty.
    pub key: Bytes,
    /// The new value; any bytes.
    pub value: Bytes,
    /// Number chosen by the client; not interpreted.
    pub flags: u64,
}

//! The rows that a log entry changed, before and after the change. These changes wake blocking
//! reads.

use std::sync::Arc;

use model::row::{
    AclAuthMethodV1, AclBindingRuleV1, AclPolicyV1, AclRoleV1, AclTokenV1, AppDataKeyV1,
    AppDraftV1, AppFileV1, AppPolicyV1, AppReleaseV1, AppTagV1, CheckV1, ClientLeaseV1,
    ConfigEntryV1, InstanceDetailsV1, KeptOverrideV1, LeaseV1, NamespaceV1, NodeCoordinateV1,
    NodeV1, PreparedQueryV1, RemovedServiceV1, ServiceSettingsV1, ServiceV1, SessionV1,
    TombstoneV1, TrafficRulesV1,
};
use model::row::{AclUserV1, EtcdAuthRowV1, LockWaiterV1, ZnodeSessionV1};
use model::wire::{self, WireKind};
use model::{LogIndex, Name, NodeId};
use serde::{Deserialize, Serialize};

use crate::kv_row::KvRow;
use crate::state::Space;
use crate::table::{HistoryRowV1, HistoryTopicV1, Rows, TableRecord, ZnodeRow};

/// Defines [`Table`] and [`Row`] from a list of tables and their row types. Methods of both enums
/// call the [`TableRecord`] implementation of the row type.
macro_rules! tables {
    ($($(#[$doc:meta])+ $table:ident: $variant:ident($row:ty),)+) => {
        /// Tables of a namespace. Each table has its own index: the index of the last log entry
        /// that changed the table.
        #[derive(
            Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
        )]
        pub enum Table {
            $($(#[$doc])+ $table,)+
        }

        impl Table {
            /// All tables, in the order of their numbers.
            pub const ALL: [Table; [$(Table::$table),+].len()] = [$(Table::$table),+];

            /// Returns all rows of the table, ordered by key. Copying the table takes constant
            /// time.
            pub(crate) fn rows(self, space: &Space) -> Rows {
                match self {
                    $(Table::$table => <$row as TableRecord>::rows(space),)+
                }
            }

            /// Checks the invariants of the table.
            pub(crate) fn verify(self, space: &Space) -> Result<(), String> {
                match self {
                    $(Table::$table => <$row as TableRecord>::verify(space),)+
                }
            }
        }

        /// A row of any table.
        #[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
        pub enum Row {
            $(
                #[doc = concat!("A row of [`Table::", stringify!($table), "`].")]
                $variant($row),
            )+
        }

        impl Row {
            /// The table that the row belongs to.
            pub(crate) fn table(&self) -> Table {
                match self {
                    $(Row::$variant(_) => Table::$table,)+
                }
            }

            pub(crate) fn record(&self) -> &dyn TableRecord {
                match self {
                    $(Row::$variant(row) => row,)+
                }
            }

            pub(crate) fn record_mut(&mut self) -> &mut dyn TableRecord {
                match self {
                    $(Row::$variant(row) => row,)+
                }
            }

            /// Inserts the row into its table. Returns whether it replaced a row with the same key.
            pub(crate) fn put(self, space: &mut Space) -> bool {
                match self {
                    $(Row::$variant(row) => row.put(space),)+
                }
            }

            /// Replaces the content of the buffer by the encoded row, without the number of its
            /// table.
            pub(crate) fn encode(&self, buffer: &mut Vec<u8>) {
                let mut bytes = std::mem::take(buffer);
                bytes.clear();
                *buffer = match self {
                    $(Row::$variant(row) => wire::append(bytes, WireKind::SnapshotBlock, row),)+
                };
            }
        }

        $(
            impl From<$row> for Row {
                fn from(row: $row) -> Self {
                    Row::$variant(row)
                }
            }
        )+
    };
}

// The position of a table in this list is its number in snapshots and in the hash that replicas
// compare. So add new tables only at the end.
tables! {
    /// Nodes of the catalog.
    Nodes: Node(Arc<NodeV1>),
    /// Instances of services.
    Services: Service(Arc<ServiceV1>),
    /// Health checks.
    Checks: Check(Arc<CheckV1>),
    /// Keys and values.
    Kv: Kv(KvRow),
    /// Records of deleted keys. They are not listed as changes, because the deletion of the key is
    /// already listed.
    Tombstones: Tombstone(TombstoneV1),
    /// Sessions.
    Sessions: Session(Arc<SessionV1>),
    /// Network coordinates of nodes.
    Coordinates: Coordinate(Arc<NodeCoordinateV1>),
    /// Prepared queries.
    PreparedQueries: PreparedQuery(Arc<PreparedQueryV1>),
    /// ACL tokens.
    AclTokens: AclToken(Arc<AclTokenV1>),
    /// ACL policies.
    AclPolicies: AclPolicy(Arc<AclPolicyV1>),
    /// ACL roles.
    AclRoles: AclRole(Arc<AclRoleV1>),
    /// ACL auth methods.
    AclAuthMethods: AclAuthMethod(Arc<AclAuthMethodV1>),
    /// ACL binding rules.
    AclBindingRules: AclBindingRule(Arc<AclBindingRuleV1>),
    /// Config entries.
    ConfigEntries: ConfigEntry(Arc<ConfigEntryV1>),
    /// Catalog leases.
    Leases: Lease(Arc<LeaseV1>),
    /// Services that were deregistered everywhere.
    RemovedServices: RemovedService(Arc<RemovedServiceV1>),
    /// The row that describes the namespace.
    Namespaces: Namespace(Arc<NamespaceV1>),
    /// Data keys of the configuration centre.
    AppDataKeys: AppDataKey(Arc<AppDataKeyV1>),
    /// Policies of apps.
    AppPolicies: AppPolicy(Arc<AppPolicyV1>),
    /// Configuration files.
    AppFiles: AppFile(Arc<AppFileV1>),
    /// Releases of configuration files.
    AppReleases: AppRelease(Arc<AppReleaseV1>),
    /// Drafts of configuration files.
    AppDrafts: AppDraft(Arc<AppDraftV1>),
    /// Tags of apps.
    AppTags: AppTag(Arc<AppTagV1>),
    /// Settings of the history of each topic.
    HistoryTopics: HistoryTopic(Arc<HistoryTopicV1>),
    /// The changes that the history keeps. They are not listed as changes themselves.
    HistoryRows: HistoryRow(Arc<HistoryRowV1>),
    /// Users with passwords.
    AclUsers: AclUser(Arc<AclUserV1>),
    /// etcd's users and roles.
    EtcdAuth: EtcdAuth(Arc<EtcdAuthRowV1>),
    /// Sessions that wait for locks.
    LockWaiters: LockWaiter(Arc<LockWaiterV1>),
    /// Leases of the clients of etcd, Nacos and Eureka.
    ClientLeases: ClientLease(Arc<ClientLeaseV1>),
    /// Details of the instances of Nacos and Eureka.
    InstanceDetails: InstanceDetails(Arc<InstanceDetailsV1>),
    /// Overrides of instances that have just gone.
    KeptOverrides: KeptOverride(Arc<KeptOverrideV1>),
    /// Settings of services.
    ServiceSettings: ServiceSettings(Arc<ServiceSettingsV1>),
    /// The certificate authority of services.
    ServiceCa: ServiceCa(Arc<model::row::ServiceCaV1>),
    /// Sessions of ZooKeeper.
    ZnodeSessions: ZnodeSession(Arc<ZnodeSessionV1>),
    /// Znodes.
    Znodes: Znode(ZnodeRow),
    /// Traffic rules of services.
    TrafficRules: TrafficRules(Arc<TrafficRulesV1>),
    /// Approvals of the configuration centre.
    AppReviews: AppReview(Arc<model::row::AppReviewV1>),
    /// Versions and owners of the registrations of Nacos, Eureka and Polaris.
    RegistrationVersions: RegistrationVersion(Arc<model::row::RegistrationVersionV1>),
    /// Marks of the nodes that are copies of agents' nodes.
    NodeCopies: NodeCopy(Arc<model::row::NodeCopyV1>),
    /// Namespaces that were deleted. They are not listed as changes, because the deletion already is.
    DeletedNamespaces: DeletedNamespace(Arc<model::row::DeletedNamespaceV1>),
    /// Marks of sessions.
    SessionMarks: SessionMark(Arc<model::row::SessionMarkV1>),
    /// Lock-delays of marked sessions. Their removal is not listed as a change.
    MarkedDelays: MarkedDelay(Arc<model::row::MarkedDelayV1>),
    /// The traffic rules that name other datacenters. Their local parts are in `TrafficRules`.
    RegionalRules: RegionalRules(Arc<model::row::TrafficRulesV2>),
    /// The drain of the whole datacenter.
    DatacenterDrain: DatacenterDrain(Arc<model::row::DatacenterDrainV1>),
    /// This datacenter's part in replication.
    PrimaryState: PrimaryState(Arc<model::row::PrimaryStateV1>),
    /// What this datacenter remembers about each global object that it has compared with another one's.
    CopyRecords: CopyRecord(Arc<model::row::CopyRecordV1>),
}

/// The nodes and services whose own indexes were raised by a change of the catalog. The indexes of
/// whole tables are not included.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct RaisedIndexes {
    /// Id of the changed node, or of the node that the changed row belongs to. `None` if the node
    /// has no id. If the change replaced the id, this is the old id.
    pub node_id: Option<NodeId>,
    /// Services whose index rose, in lower case. After a change of a node or a node-level check,
    /// these are all services on the node. Otherwise it is only the service of the changed row.
    pub services: Vec<Name>,
    /// Services whose index for mesh-capable instances rose, in lower case.
    pub connects: Vec<Name>,
}

/// A row that a log entry changed. `before` is `None` if the row was created, and `after` is `None`
/// if it was deleted. A change with neither only wakes the reads of its table.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Change {
    /// Namespace of the row.
    pub namespace: Name,
    /// Index of the log entry that made the change.
    pub index: LogIndex,
    /// Table of the row.
    pub table: Table,
    /// The row before the change.
    pub before: Option<Row>,
    /// The row after the change.
    pub after: Option<Row>,
    /// Further indexes that rose. Only set for changes of the catalog.
    pub raised: Option<Box<RaisedIndexes>>,
}

/// All changes of one log entry, in order.
pub type Changes = Vec<Change>;

impl Change {
    /// Returns the row before the change and the row after it, if they exist. Both have the same
    /// key.
    pub(crate) fn rows(&self) -> impl Iterator<Item = &Row> {
        self.before.iter().chain(&self.after)
    }
}

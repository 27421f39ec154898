//! The replicated state of a datacenter as one value.

use std::sync::{Arc, LazyLock};

use imbl::{OrdMap, OrdSet};
use model::history::TopicV1;
use model::row::{
    AutopilotV1, CheckV1, ConnectCaV1, KvV1, LeaseV1, MarkedDelayV1, NamespaceLimitsV1,
    NamespaceV1, NodeCoordinateV1, NodeV1, ServiceV1, SessionV1,
};
use model::undo::UndoEventV1;
use model::{DEFAULT_NAMESPACE, LeaseId, LogIndex, Name, NodeId, SessionId};

use crate::change::Table;
use crate::fold::fold_str;
use crate::indexes::Indexes;
use crate::intern::Interner;
use crate::kv_row::KvRow;
use crate::retries::RetryTable;
use crate::stage::StagedRestore;
use crate::table::{
    Acl, AppConfig, Checks, ClientTables, ConfigEntries, Coordinates, DeletedNamespaces,
    EtcdAuthTables, History, Kv, Leases, LockDelays, LockWaiters, MarkedDelays, NodeCopyMarks,
    Nodes, PreparedQueries, PrimaryTables, RemovedServices, Services, SessionMarks, Sessions,
    Tombstones, TrafficTable, ZnodeTree,
};
use crate::timeline::TimelineLogs;
use crate::undo::{LostData, UndoRecords};

/// Maximum number of configured secrets that the state remembers. A further one replaces the oldest.
pub(crate) const CONFIGURED_SECRETS_MAX: usize = 256;

/// Sizes of some tables, over all namespaces.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct TableSizes {
    /// Number of nodes.
    pub nodes: usize,
    /// Number of different service names.
    pub services: usize,
    /// Number of instances of services.
    pub instances: usize,
    /// Number of keys.
    pub keys: usize,
    /// Number of keys that are locked by a session.
    pub locks: usize,
    /// Size of the history in bytes.
    pub history_bytes: usize,
}

/// All tables with their indexes. A clone is O(1) and serves as a snapshot: [`crate::apply()`] on
/// the clone does not change the original.
#[derive(Debug, Clone, Default)]
pub struct State {
    pub(crate) applied: LogIndex,
    /// See [`State::index_offset`].
    pub(crate) index_offset: u64,
    pub(crate) cluster_time_ms: u64,
    pub(crate) epoch: u64,
    pub(crate) hash: u64,
    /// Tables by namespace. Having separate tables saves memory, because rows need not store their
    /// namespace.
    pub(crate) spaces: OrdMap<Name, Arc<Space>>,
    /// An index of the copies of agents' nodes: the node in lower case, and the namespace of the copy.
    pub(crate) copies_by_node: OrdSet<(Name, Name)>,
    pub(crate) retries: RetryTable,
    pub(crate) names: Arc<Interner>,
    /// See [`State::version`]; 0 until it is first raised.
    pub(crate) version: u32,
    pub(crate) autopilot: Option<Arc<AutopilotV1>>,
    pub(crate) connect: Option<Arc<ConnectCaV1>>,
    /// See [`crate::AclTables::bootstrap_index`].
    pub(crate) acl_bootstrap: LogIndex,
    /// See [`crate::AclTables::has_had_secret`]. The oldest hash comes first.
    pub(crate) configured_secrets: Arc<Vec<[u8; 32]>>,
    /// The restore in progress.
    pub(crate) stage: Option<Arc<StagedRestore>>,
    pub(crate) undo: Arc<UndoRecords>,
    pub(crate) timeline: Arc<TimelineLogs>,
    /// See [`State::take_lost_data`]. It is not replicated.
    pub(crate) lost_data: Vec<(UndoEventV1, LostData)>,
}

/// The tables of one namespace.
#[derive(Debug, Clone, Default)]
pub(crate) struct Space {
    /// Only the namespace `default` can be without its row.
    pub(crate) namespace: Option<Arc<NamespaceV1>>,
    pub(crate) nodes: Nodes,
    pub(crate) services: Services,
    pub(crate) checks: Checks,
    pub(crate) kv: Kv,
    pub(crate) sessions: Sessions,
    pub(crate) tombstones: Tombstones,
    pub(crate) lock_delays: LockDelays,
    pub(crate) coordinates: Coordinates,
    pub(crate) prepared_queries: PreparedQueries,
    pub(crate) acl: Acl,
    pub(crate) config_entries: ConfigEntries,
    pub(crate) leases: Leases,
    pub(crate) removed_services: RemovedServices,
    pub(crate) traffic: Arc<TrafficTable>,
    pub(crate) appconfig: Arc<AppConfig>,
    pub(crate) history: Arc<History>,
    pub(crate) etcd_auth: Arc<EtcdAuthTables>,
    pub(crate) lock_waiters: Arc<LockWaiters>,
    pub(crate) clients: Arc<ClientTables>,
    pub(crate) service_ca: Option<Arc<model::row::ServiceCaV1>>,
    pub(crate) znodes: Arc<ZnodeTree>,
    pub(crate) node_copies: NodeCopyMarks,
    pub(crate) deleted_namespaces: DeletedNamespaces,
    pub(crate) session_marks: SessionMarks,
    pub(crate) marked_delays: MarkedDelays,
    pub(crate) primary: Arc<PrimaryTables>,
    pub(crate) indexes: Indexes,
}

impl State {
    /// Index of the last entry applied.
    pub fn applied(&self) -> LogIndex {
        self.applied
    }

    /// Amount by which the index of a new entry exceeds its position in the Raft log. It is 0
    /// until an archive with higher indexes is restored. Rows and clients see only indexes, and
    /// Raft only positions.
    pub fn index_offset(&self) -> u64 {
        self.index_offset
    }

    /// Returns the position in the Raft log at which this state reaches an index.
    pub fn log_position(&self, index: LogIndex) -> LogIndex {
        LogIndex(index.0.saturating_sub(self.index_offset))
    }

    /// Cluster time in milliseconds: the highest timestamp in any applied entry.
    pub fn cluster_time_ms(&self) -> u64 {
        self.cluster_time_ms
    }

    /// Number of restores so far.
    pub fn epoch(&self) -> u64 {
        self.epoch
    }

    /// Running hash over the results of all entries. Replicas that have applied the same entries
    /// have the same hash.
    pub fn hash(&self) -> u64 {
        self.hash
    }

    /// Version of the replicated state's format. The log may contain the commands of this version
    /// and of all earlier ones. All voters supported the version when it was raised, and servers
    /// that do not support it can no longer join.
    pub fn version(&self) -> u32 {
        self.version.max(1)
    }

    /// Autopilot's configuration. `None` until the first leader has written it.
    pub fn autopilot(&self) -> Option<Arc<AutopilotV1>> {
        self.autopilot.clone()
    }

    /// The certificate authority. `None` until the first leader has created it.
    pub fn connect(&self) -> Option<Arc<ConnectCaV1>> {
        self.connect.clone()
    }

    /// Returns the sizes of some tables. Takes the same time for small and large tables.
    pub fn sizes(&self) -> TableSizes {
        let mut sizes = TableSizes::default();
        for space in self.spaces.values() {
            sizes.nodes += space.nodes.count() - space.node_copies.len();
            let (names, instances) = space.services.counts();
            sizes.services += names;
            sizes.instances += instances;
            sizes.keys += space.kv.count();
            sizes.locks += space.kv.held_count();
            sizes.history_bytes += space.history.bytes() as usize;
        }
        sizes
    }

    /// All sessions that have a TTL, from all namespaces, each with its TTL in milliseconds.
    pub fn sessions_with_ttl(&self) -> Vec<(SessionId, u64)> {
        self.spaces.values().flat_map(|space| space.sessions.with_ttl()).collect()
    }

    /// All catalog leases that have not ended, from all namespaces, each with its TTL in
    /// milliseconds.
    pub fn leases_with_ttl(&self) -> Vec<(LeaseId, u64)> {
        let rows = self.spaces.values().flat_map(|space| space.leases.iter());
        rows.filter(|row| row.ttl_ms > 0).map(|row| (row.id, row.ttl_ms)).collect()
    }

    /// Highest index of a tombstone, if there is one. The leader later removes all tombstones up to
    /// this index.
    pub fn tombstone_max(&self) -> Option<LogIndex> {
        self.spaces.values().filter_map(|space| space.tombstones.max()).max()
    }

    /// Names of all namespaces. `default` is missing until something is written to it.
    pub fn namespaces(&self) -> impl Iterator<Item = &Name> {
        self.spaces.keys()
    }

    /// Number of namespaces, including `default`.
    pub fn namespace_count(&self) -> usize {
        self.spaces.len() + usize::from(!self.spaces.contains_key(DEFAULT_NAMESPACE))
    }

    /// Whether a namespace exists.
    pub fn has_namespace(&self, namespace: &str) -> bool {
        namespace == DEFAULT_NAMESPACE || self.spaces.contains_key(namespace)
    }

    /// Returns the index at which a namespace was created, if it exists. It is 0 for `default`.
    pub fn namespace_created(&self, namespace: &str) -> Option<LogIndex> {
        match namespace {
            DEFAULT_NAMESPACE => Some(LogIndex::ZERO),
            _ => self.space(namespace).namespace.as_ref().map(|row| row.create_index),
        }
    }

    /// Whether there is a namespace other than `default`, or a namespace was changed or deleted
    /// since the last restore or migration.
    pub fn uses_namespaces(&self) -> bool {
        let indexes = &self.space(DEFAULT_NAMESPACE).indexes;
        self.namespace_count() > 1 || indexes.table(Table::Namespaces) > indexes.floor
    }

    /// Returns the name of the namespace that has the catalog lease with this id.
    pub fn namespace_of_lease(&self, id: LeaseId) -> Option<Name> {
        let found = self.spaces.iter().find(|(_, space)| space.leases.get(id).is_some());
        found.map(|(name, _)| Name::clone(name))
    }

    /// Returns the name of the namespace that has the session with this id.
    pub fn namespace_of_session(&self, id: SessionId) -> Option<Name> {
        let found = self.spaces.iter().find(|(_, space)| space.sessions.get(id).is_some());
        found.map(|(name, _)| Name::clone(name))
    }

    /// Returns the limits of a namespace.
    pub fn limits(&self, namespace: &str) -> NamespaceLimitsV1 {
        self.space(namespace).limits()
    }

    /// Index of the last change of a table.
    pub fn table_index(&self, namespace: &str, table: Table) -> LogIndex {
        self.space(namespace).indexes.table(table)
    }

    /// Whether a lock-delay on this key is active at the current cluster time.
    pub fn lock_delayed(&self, namespace: &str, key: &[u8]) -> bool {
        self.space(namespace).lock_delays.active(key, self.cluster_time_ms)
    }

    /// Returns a node by name, without regard to case.
    pub fn node(&self, namespace: &str, name: &str) -> Option<Arc<NodeV1>> {
        self.space(namespace).nodes.get(&fold_str(name)).cloned()
    }

    /// Returns a node by id.
    pub fn node_by_id(&self, namespace: &str, id: NodeId) -> Option<Arc<NodeV1>> {
        self.space(namespace).nodes.by_id(&id).cloned()
    }

    /// Returns whether any session belongs to this node. The node's name is compared without regard
    /// to case.
    pub fn has_sessions(&self, namespace: &str, node: &str) -> bool {
        self.space(namespace).sessions.on_node(&fold_str(node)).next().is_some()
    }

    /// Returns whether any namespace has a marked session.
    pub fn has_marked_sessions(&self) -> bool {
        self.spaces.values().any(|space| !space.session_marks.is_empty())
    }

    /// Returns whether more than `count` locks and prepared queries end together with a session.
    pub fn session_owns_more_than(&self, namespace: &str, id: SessionId, count: usize) -> bool {
        let space = self.space(namespace);
        let (locks, queries) = (space.kv.held_by(id), space.prepared_queries.of_session(id));
        locks.map(drop).chain(queries.map(drop)).nth(count).is_some()
    }

    /// Returns all nodes, ordered by name.
    pub fn nodes(&self, namespace: &str) -> Vec<Arc<NodeV1>> {
        self.space(namespace).nodes.iter().map(|(_, row)| Arc::clone(row)).collect()
    }

    /// Returns an instance of a service by node and id, without regard to case.
    pub fn service(&self, namespace: &str, node: &str, id: &str) -> Option<Arc<ServiceV1>> {
        self.space(namespace).services.get(&fold_str(node), &fold_str(id)).cloned()
    }

    /// Returns the instances on a node, ordered by id.
    pub fn services_of_node(&self, namespace: &str, node: &str) -> Vec<Arc<ServiceV1>> {
        self.space(namespace).services.on_node(&fold_str(node)).cloned().collect()
    }

    /// Returns the instances of a service, ordered by node and id.
    pub fn instances(&self, namespace: &str, service: &str) -> Vec<Arc<ServiceV1>> {
        self.space(namespace).services.named(&fold_str(service)).cloned().collect()
    }

    /// Returns the first result of `find` for the instances of a service, without copying them.
    pub fn find_instance<T>(
        &self,
        namespace: &str,
        service: &str,
        find: impl FnMut(&Arc<ServiceV1>) -> Option<T>,
    ) -> Option<T> {
        self.space(namespace).services.named(&fold_str(service)).find_map(find)
    }

    /// Returns the names of the services that have instances, in each of their spellings.
    pub fn service_names(&self, namespace: &str) -> impl Iterator<Item = &Name> {
        self.space(namespace).services.names()
    }

    /// Returns a check by node and id, without regard to case.
    pub fn check(&self, namespace: &str, node: &str, id: &str) -> Option<Arc<CheckV1>> {
        self.space(namespace).checks.get(&fold_str(node), &fold_str(id)).cloned()
    }

    /// Returns the checks on a node, including those of its instances, ordered by id.
    pub fn checks_of_node(&self, namespace: &str, node: &str) -> Vec<Arc<CheckV1>> {
        self.space(namespace).checks.on_node(&fold_str(node)).cloned().collect()
    }

    /// Returns a session.
    pub fn session(&self, namespace: &str, id: SessionId) -> Option<Arc<SessionV1>> {
        self.space(namespace).sessions.get(id).cloned()
    }

    /// Returns a catalog lease, unless it has ended.
    pub fn lease(&self, namespace: &str, id: LeaseId) -> Option<Arc<LeaseV1>> {
        self.space(namespace).leases.get(id).filter(|row| row.ttl_ms > 0).cloned()
    }

    /// Whether a client has deregistered this service everywhere (in the catalog and at the agent),
    /// and the agent of the node has not removed it yet.
    pub fn is_removed_service(&self, namespace: &str, node: &str, id: &str) -> bool {
        let space = self.space(namespace);
        let node = space.nodes.get(&fold_str(node)).and_then(|node| node.id);
        node.is_some_and(|node| space.removed_services.contains(node, &fold_str(id)))
    }

    /// Returns the coordinates of a node, ordered by segment.
    pub fn coordinates_of_node(&self, namespace: &str, node: &str) -> Vec<Arc<NodeCoordinateV1>> {
        self.space(namespace).coordinates.of_node(&fold_str(node)).cloned().collect()
    }

    /// Returns a key with its value.
    pub fn kv(&self, namespace: &str, key: &[u8]) -> Option<Arc<KvV1>> {
        self.space(namespace).kv.get(key).map(KvRow::unpack_shared)
    }

    /// Size of all keys and values of a namespace, in bytes.
    pub fn kv_bytes(&self, namespace: &str) -> u64 {
        self.space(namespace).kv.bytes() as u64
    }

    /// Returns the znodes and ZooKeeper's sessions of a namespace.
    pub fn znodes(&self, namespace: &str) -> &ZnodeTree {
        &self.space(namespace).znodes
    }

    /// Returns the [revision](model::znode) of the znodes of a namespace.
    pub fn znode_revision(&self, namespace: &str) -> LogIndex {
        self.space(namespace).revision(TopicV1::Znodes)
    }

    /// Returns the tables of a namespace; empty ones if nothing was ever written in it.
    pub(crate) fn space(&self, namespace: &str) -> &Space {
        static EMPTY: LazyLock<Space> = LazyLock::new(Space::default);
        match self.spaces.get(namespace) {
            Some(space) => space,
            None => &EMPTY,
        }
    }
}

impl Space {
    pub(crate) fn limits(&self) -> NamespaceLimitsV1 {
        self.namespace.as_ref().map_or(NamespaceLimitsV1::DEFAULT, |row| row.limits)
    }

    /// Adapts the tables after a restore. Sets every index to the index of the log entry that
    /// completed the restore. So no index falls, and every blocking read wakes. Lock-delays keep
    /// their remaining time.
    pub(crate) fn restored(&mut self, index: LogIndex, then_ms: u64, now_ms: u64) {
        self.indexes.raise_all(index);
        Arc::make_mut(&mut self.history).restored(index);
        // Tombstones are not needed any more: every index is now above those for which blocking
        // reads wait.
        self.tombstones = Tombstones::default();
        // Their ends are in the time of another cluster.
        if !self.clients.kept_overrides.is_empty() {
            self.clients_mut().kept_overrides = Default::default();
        }

        let shifted = |until_ms: u64| now_ms.saturating_add(until_ms.saturating_sub(then_ms));
        for (key, until_ms) in std::mem::take(&mut self.lock_delays).rows() {
            self.lock_delays.put(key, shifted(until_ms));
        }
        for row in std::mem::take(&mut self.marked_delays).iter() {
            let until_ms = shifted(row.until_ms);
            self.marked_delays.put(Arc::new(MarkedDelayV1 { until_ms, ..(**row).clone() }));
        }
    }

    /// Returns whether anything was ever written to this namespace.
    pub(crate) fn touched(&self) -> bool {
        self.indexes != Indexes::default()
    }
}

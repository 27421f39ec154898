//! States that have only a part of the data: one namespace, or some of its keys. Undo files and the pieces of
//! a partial restore are snapshots of such states.

use std::sync::Arc;

use model::row::{InstanceKeyV1, SERF_HEALTH, ServiceV1};
use model::undo::UndoEventV1;
use model::{LogIndex, Name};

use super::KeyChangeV1;
use crate::change::{Row, Table};
use crate::fold::fold;
use crate::kv_row::KvRow;
use crate::state::{Space, State};
use crate::table::{LeasedRow, LoggedChange as _, is_built_in};

/// What a log entry has destroyed. A clone is O(1).
#[derive(Debug, Clone)]
pub struct LostData(Arc<LostRows>);

#[derive(Debug)]
enum LostRows {
    State(Box<State>),
    /// The changes of one entry, with its namespace and index.
    Keys(Vec<KeyChangeV1>, Name, LogIndex),
}

impl LostData {
    pub(super) fn of_state(state: State) -> Self {
        Self(Arc::new(LostRows::State(Box::new(state))))
    }

    pub(super) fn of_keys(event: &UndoEventV1, changes: Vec<KeyChangeV1>) -> Self {
        Self(Arc::new(LostRows::Keys(changes, Name::clone(&event.namespace), event.index)))
    }

    /// Returns the content of the undo file. It takes as long as inserting its keys.
    pub fn to_state(&self) -> State {
        match &*self.0 {
            LostRows::State(state) => State::clone(state),
            LostRows::Keys(changes, namespace, index) => {
                let mut first_changes: Vec<_> = changes.iter().collect();
                first_changes.sort_by(|one, other| one.key().cmp(other.key()));
                first_changes.dedup_by(|next, one| next.key() == one.key());
                let rows = first_changes.into_iter().filter_map(KeyChangeV1::before);
                with_space(namespace, *index, space_of_keys(rows, *index))
            }
        }
    }
}

/// What decides whether an instance is registered.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum InstanceOwner {
    /// The agent of its node.
    Agent,
    /// The lease of a client.
    Lease,
    /// Nothing: it stays until somebody removes it.
    Catalog,
}

impl InstanceOwner {
    pub(crate) fn of(space: &Space, service: &ServiceV1) -> Self {
        let key = InstanceKeyV1 { node: fold(&service.node), id: fold(&service.id) };
        let row = LeasedRow::Service(Name::clone(&key.node), Name::clone(&key.id));
        let has_client_lease = space.clients.details.get(&key).is_some_and(|it| it.lease.is_some());

        match has_client_lease || space.leases.of(&row).is_some() {
            true => Self::Lease,
            false => owner_of_node(space, &key.node),
        }
    }
}

/// Returns whether a node is that of an agent. `node` is in lower case.
pub(crate) fn owner_of_node(space: &Space, node: &Name) -> InstanceOwner {
    let has_agent = space.node_copies.contains_key(node)
        || space.checks.get(node, &fold(&SERF_HEALTH.into())).is_some();
    if has_agent { InstanceOwner::Agent } else { InstanceOwner::Catalog }
}

impl State {
    /// Returns the state without what is kept for undo, so that archives do not spread deleted values.
    pub fn for_archive(&self) -> State {
        State {
            undo: Arc::default(),
            timeline: Arc::default(),
            lost_data: Vec::new(),
            stage: None,
            ..self.clone()
        }
    }

    /// Returns a state that has only one namespace, without its ACL objects and config entries.
    pub fn namespace_part(&self, namespace: &Name) -> State {
        let Space { acl, config_entries, history, service_ca, .. } = Space::default();
        let rest = self.space(namespace).clone();
        let space = Space { acl, config_entries, history, service_ca, ..rest };
        with_space(namespace, self.applied, space)
    }

    /// Returns a state that has only the keys with a prefix, and the settings of their namespace.
    pub fn prefix_part(&self, namespace: &Name, prefix: &[u8]) -> State {
        let whole = self.space(namespace);
        let keys = space_of_keys(whole.kv.under(prefix), self.applied);
        with_space(namespace, self.applied, Space { namespace: whole.namespace.clone(), ..keys })
    }

    /// Returns the rows of a namespace that a recovery from this state may write, and that have rules of
    /// their own in ACLs.
    pub fn recoverable_rows<'a>(&'a self, namespace: &str) -> impl Iterator<Item = Row> + use<'a> {
        const TABLES: [Table; 10] = [
            Table::Kv,
            Table::AppFiles,
            Table::AppDrafts,
            Table::Znodes,
            Table::Nodes,
            Table::Services,
            Table::TrafficRules,
            Table::ServiceSettings,
            Table::PreparedQueries,
            Table::EtcdAuth,
        ];
        let space = self.space(namespace);

        TABLES.into_iter().flat_map(|table| table.rows(space)).filter(|row| match row {
            Row::Znode(row) => !is_built_in(&row.path()),
            Row::Node(row) => owner_of_node(space, &fold(&row.name)) == InstanceOwner::Catalog,
            Row::Service(row) => InstanceOwner::of(space, row) == InstanceOwner::Catalog,
            _ => true,
        })
    }

    /// Estimates the size of the data in bytes, without compression.
    pub fn data_bytes(&self) -> u64 {
        const INSTANCE_BYTES: u64 = 1 << 10;
        let stored = self.spaces.values().map(|space| {
            let tables = space.appconfig.bytes() + space.znodes.totals().bytes;
            space.kv.bytes() as u64 + tables + space.history.bytes()
        });
        stored.sum::<u64>() + self.sizes().instances as u64 * INSTANCE_BYTES
    }
}

/// Returns tables with these keys. Those of locks stay only so that reports can name them.
fn space_of_keys<'a>(rows: impl Iterator<Item = &'a KvRow>, index: LogIndex) -> Space {
    let mut space = Space::default();
    space.indexes.raise_all(index);

    for row in rows {
        space.kv.put(if row.is_lock() { row.as_released_lock() } else { row.clone() });
    }
    space
}

fn with_space(namespace: &Name, applied: LogIndex, space: Space) -> State {
    let mut state = State { applied, ..State::default() };
    state.spaces.insert(Name::clone(namespace), Arc::new(space));
    state.copies_by_node = state.index_node_copies();
    state
}

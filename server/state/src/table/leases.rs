//! Catalog leases. They can be looked up by id, by node, and by the services and checks that belong
//! to them.
//!
//! Unlike a session, a lease depends on no checks and locks no keys.

use std::sync::Arc;

use imbl::{OrdMap, OrdSet};
use model::row::LeaseV1;
use model::{LeaseId, LogIndex, Name};

use super::record::{Rows, TableRecord, cap_both, on_node};
use crate::change::Table;
use crate::fold::fold;
use crate::hash::RunningHash;
use crate::intern::Interner;
use crate::state::Space;

const FIRST: LeaseId = LeaseId([0; 16]);

/// A service or check that can belong to a lease. The names of nodes and the ids are in lower case.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum LeasedRow {
    /// Node and id of a service.
    Service(Name, Name),
    /// Node and id of a check.
    Check(Name, Name),
}

/// Rows by id.
#[derive(Debug, Clone, Default)]
pub(crate) struct Leases {
    rows: OrdMap<LeaseId, Arc<LeaseV1>>,
    by_node: OrdSet<(Name, LeaseId)>,
    by_object: OrdMap<LeasedRow, LeaseId>,
}

/// Returns the services and checks that belong to a lease.
fn objects(row: &LeaseV1) -> impl Iterator<Item = LeasedRow> {
    let node = fold(&row.node);
    let services = row.services.iter().map(|id| (true, id));
    let checks = row.checks.iter().map(|id| (false, id));
    services.chain(checks).map(move |(is_service, id)| {
        let (node, id) = (Name::clone(&node), Name::clone(id));
        if is_service { LeasedRow::Service(node, id) } else { LeasedRow::Check(node, id) }
    })
}

impl Leases {
    pub(crate) fn get(&self, id: LeaseId) -> Option<&Arc<LeaseV1>> {
        self.rows.get(&id)
    }

    /// Returns the lease that a service or check belongs to.
    pub(crate) fn of(&self, object: &LeasedRow) -> Option<&Arc<LeaseV1>> {
        self.rows.get(self.by_object.get(object)?)
    }

    /// Leases on a node, ordered by id. `node` is in lower case.
    pub(crate) fn on_node(&self, node: &Name) -> impl Iterator<Item = &Arc<LeaseV1>> {
        self.by_node
            .range((Name::clone(node), FIRST)..)
            .take_while(move |(at, _)| at == node)
            .filter_map(|(_, id)| self.rows.get(id))
    }

    pub(crate) fn put(&mut self, row: Arc<LeaseV1>) -> Option<Arc<LeaseV1>> {
        let before = self.remove(row.id);
        self.by_object.extend(objects(&row).map(|object| (object, row.id)));
        self.by_node.insert((fold(&row.node), row.id));
        self.rows.insert(row.id, row);
        before
    }

    pub(crate) fn remove(&mut self, id: LeaseId) -> Option<Arc<LeaseV1>> {
        let row = self.rows.remove(&id)?;
        for object in objects(&row) {
            self.by_object.remove(&object);
        }
        self.by_node.remove(&(fold(&row.node), id));
        Some(row)
    }

    /// All rows, ordered by id.
    pub(crate) fn iter(&self) -> impl Iterator<Item = &Arc<LeaseV1>> {
        self.rows.values()
    }

    /// Invariant: secondary indexes match the rows, and nothing belongs to two leases.
    fn verify(&self) -> Result<(), String> {
        let mut rebuilt = Self::default();
        for row in self.iter() {
            rebuilt.put(Arc::clone(row));
        }
        let held: usize = self.iter().map(|row| row.services.len() + row.checks.len()).sum();
        if rebuilt.by_node != self.by_node
            || rebuilt.by_object != self.by_object
            || held != self.by_object.len()
        {
            return Err("indexes of leases do not follow from their rows".into());
        }
        Ok(())
    }
}

impl TableRecord for Arc<LeaseV1> {
    fn type_name(&self) -> &'static str {
        "Lease"
    }

    fn hash_key(&self, hash: &mut RunningHash) {
        hash.bytes(&self.id.0);
    }

    fn snapshot_bytes(&self) -> usize {
        let ids = self.services.iter().chain(&self.checks);
        128 + self.node.len() + ids.map(|id| id.len() + 2).sum::<usize>()
    }

    fn intern(&mut self, names: &Interner) {
        let row = Arc::make_mut(self);
        names.name(&mut row.node);
        for ids in [&mut row.services, &mut row.checks] {
            let shared = std::mem::take(ids).into_iter().map(|mut id| {
                names.name(&mut id);
                id
            });
            *ids = shared.collect();
        }
    }

    fn cap_indexes(&mut self, cap: LogIndex) {
        let row = Arc::make_mut(self);
        cap_both(&mut row.create_index, &mut row.modify_index, cap);
    }

    fn admit(&self, space: &Space) -> Result<(), &'static str> {
        on_node(space, &self.node)?;
        if objects(self).any(|object| !exists(space, &object)) {
            return Err("a lease has a service or check that does not exist");
        }
        if objects(self).any(|object| space.leases.of(&object).is_some()) {
            return Err("a service or check belongs to two leases");
        }
        Ok(())
    }

    fn put(self, space: &mut Space) -> bool {
        space.leases.put(self).is_some()
    }

    fn rows(space: &Space) -> Rows {
        Box::new(space.leases.rows.clone().into_iter().map(|(_, row)| row.into()))
    }

    /// Invariants: the node, services and checks of a lease exist. A lease without services and
    /// checks has ended. Such a lease remains only if it owns its node, and only until the last
    /// session on this node is gone.
    fn verify(space: &Space) -> Result<(), String> {
        space.leases.verify()?;
        for row in space.leases.iter() {
            space.indexes.verify_row(Table::Leases, row.create_index, row.modify_index)?;
            let (id, node) = (row.id, fold(&row.node));
            if space.nodes.get(&node).is_none() {
                return Err(format!("lease {id} is on node {node}, which does not exist"));
            }
            if let Some(gone) = objects(row).find(|object| !exists(space, object)) {
                return Err(format!("lease {id} has {gone:?}, which does not exist"));
            }
            let waits =
                row.ttl_ms == 0 && row.owns_node && space.sessions.on_node(&node).next().is_some();
            if row.is_empty() != waits {
                return Err(format!(
                    "lease {id} is empty without waiting for a session, or waits while not empty"
                ));
            }
        }
        Ok(())
    }
}

fn exists(space: &Space, object: &LeasedRow) -> bool {
    match object {
        LeasedRow::Service(node, id) => space.services.get(node, id).is_some(),
        LeasedRow::Check(node, id) => space.checks.get(node, id).is_some(),
    }
}

//! Sessions. They can be looked up by id, by node, and by the checks that they depend on.

use std::sync::Arc;

use imbl::{OrdMap, OrdSet};
use model::row::{SessionV1, Status};
use model::{LogIndex, Name, SessionId};

use super::record::{Rows, TableRecord, cap_both, on_node};
use crate::change::{Change, Row, Table};
use crate::fold::fold;
use crate::hash::RunningHash;
use crate::intern::Interner;
use crate::state::Space;
use crate::watch::{AffectedData, WatchedData};

const FIRST: SessionId = SessionId([0; 16]);

/// Rows by id.
#[derive(Debug, Clone, Default)]
pub(crate) struct Sessions {
    rows: OrdMap<SessionId, Arc<SessionV1>>,
    by_node: OrdSet<(Name, SessionId)>,
    /// Sessions by the checks that they depend on: node, check id and session id.
    by_check: OrdSet<(Name, Name, SessionId)>,
    /// Time to live in milliseconds of the sessions that have one.
    with_ttl: OrdMap<SessionId, u64>,
}

impl Sessions {
    pub(crate) fn get(&self, id: SessionId) -> Option<&Arc<SessionV1>> {
        self.rows.get(&id)
    }

    /// Sessions of a node, ordered by id.
    pub(crate) fn on_node(&self, node: &Name) -> impl Iterator<Item = &Arc<SessionV1>> {
        self.by_node
            .range((Name::clone(node), FIRST)..)
            .take_while(move |(at, _)| at == node)
            .filter_map(|(_, id)| self.rows.get(id))
    }

    /// Sessions that depend on a check, ordered by id.
    pub(crate) fn on_check(&self, node: &Name, check: &Name) -> impl Iterator<Item = SessionId> {
        self.by_check
            .range((Name::clone(node), Name::clone(check), FIRST)..)
            .take_while(move |(at, id, _)| at == node && id == check)
            .map(|(_, _, session)| *session)
    }

    pub(crate) fn with_ttl(&self) -> impl Iterator<Item = (SessionId, u64)> {
        self.with_ttl.iter().map(|(id, ttl_ms)| (*id, *ttl_ms))
    }

    pub(crate) fn put(&mut self, row: Arc<SessionV1>) -> Option<Arc<SessionV1>> {
        let before = self.remove(row.id);
        let node = fold(&row.node);
        for check in row.check_ids() {
            self.by_check.insert((Name::clone(&node), fold(check), row.id));
        }
        self.by_node.insert((node, row.id));
        if row.ttl_ms > 0 {
            self.with_ttl.insert(row.id, row.ttl_ms);
        }
        self.rows.insert(row.id, row);
        before
    }

    pub(crate) fn remove(&mut self, id: SessionId) -> Option<Arc<SessionV1>> {
        let row = self.rows.remove(&id)?;
        let node = fold(&row.node);
        for check in row.check_ids() {
            self.by_check.remove(&(Name::clone(&node), fold(check), id));
        }
        self.by_node.remove(&(node, id));
        self.with_ttl.remove(&id);
        Some(row)
    }

    /// All rows, ordered by id.
    pub(crate) fn iter(&self) -> impl Iterator<Item = &Arc<SessionV1>> {
        self.rows.values()
    }

    /// Invariant: secondary indexes match the rows.
    fn verify(&self) -> Result<(), String> {
        let mut rebuilt = Self::default();
        for row in self.iter() {
            rebuilt.put(Arc::clone(row));
        }
        if rebuilt.by_node != self.by_node
            || rebuilt.by_check != self.by_check
            || rebuilt.with_ttl != self.with_ttl
        {
            return Err("indexes of sessions do not follow from their rows".into());
        }
        Ok(())
    }
}

impl TableRecord for Arc<SessionV1> {
    fn type_name(&self) -> &'static str {
        "Session"
    }

    fn hash_key(&self, hash: &mut RunningHash) {
        hash.bytes(&self.id.0);
    }

    fn snapshot_bytes(&self) -> usize {
        128 + 64 * self.check_ids().count()
    }

    fn intern(&mut self, names: &Interner) {
        let row = Arc::make_mut(self);
        for name in [&mut row.name, &mut row.node, &mut row.ttl] {
            names.name(name);
        }
        row.checks.iter_mut().for_each(|id| names.name(id));
        row.node_checks.iter_mut().flatten().for_each(|id| names.name(id));
    }

    fn cap_indexes(&mut self, cap: LogIndex) {
        let row = Arc::make_mut(self);
        cap_both(&mut row.create_index, &mut row.modify_index, cap);
    }

    fn touch(&self, change: &Change, touched: &mut AffectedData) {
        touched.key(change, WatchedData::Session(self.id));
        for row in change.rows() {
            if let Row::Session(row) = row {
                touched.key(change, WatchedData::NodeSessions(fold(&row.node)));
            }
        }
    }

    fn admit(&self, space: &Space) -> Result<(), &'static str> {
        if self.lives_by_ttl() { Ok(()) } else { on_node(space, &self.node) }
    }

    fn put(self, space: &mut Space) -> bool {
        space.sessions.put(self).is_some()
    }

    fn rows(space: &Space) -> Rows {
        Box::new(space.sessions.rows.clone().into_iter().map(|(_, row)| row.into()))
    }

    /// Invariant: all checks of a session exist, and none of them is critical. Its node exists too,
    /// unless the session lives by its TTL.
    fn verify(space: &Space) -> Result<(), String> {
        space.sessions.verify()?;
        for row in space.sessions.iter() {
            space.indexes.verify_row(Table::Sessions, row.create_index, row.modify_index)?;
            let node = fold(&row.node);
            if !row.lives_by_ttl() && space.nodes.get(&node).is_none() {
                return Err(format!("session {} is on node {node}, which does not exist", row.id));
            }
            for id in row.check_ids() {
                match space.checks.get(&node, &fold(id)) {
                    Some(check) if check.status != Status::Critical => {}
                    _ => return Err(format!("check {id} should have ended session {}", row.id)),
                }
            }
        }
        Ok(())
    }
}

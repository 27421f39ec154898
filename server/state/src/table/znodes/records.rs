//! Describes the tables of znodes and of their sessions to the rest of the crate.

use std::sync::Arc;

use model::LogIndex;
use model::row::{ClientKindV1, LeaseKeyV1, ZnodeSessionV1};
use model::znode::parent_of;

use super::{ByKey, ZnodeRow, ZnodeTree, built_in_rows};
use crate::change::{Row, Table};
use crate::hash::RunningHash;
use crate::state::Space;
use crate::table::record::{Rows, TableRecord, cap_both};

impl TableRecord for ZnodeRow {
    fn type_name(&self) -> &'static str {
        "Znode"
    }

    fn hash_key(&self, hash: &mut RunningHash) {
        hash.bytes(self.key());
    }

    fn snapshot_bytes(&self) -> usize {
        self.bytes()
    }

    fn cap_indexes(&mut self, cap: LogIndex) {
        let mut stat = self.stat();
        cap_both(&mut stat.create_index, &mut stat.modify_index, cap);
        stat.children_index = stat.children_index.min(cap);
        *self = self.with_stat(stat);
    }

    fn admit(&self, space: &Space) -> Result<(), &'static str> {
        if space.znodes.get(parent_of(&self.path())).is_none() {
            return Err("the parent of a znode does not exist");
        }
        match self.stat().kind.owner().is_none_or(|id| space.znodes.session(id).is_some()) {
            true => Ok(()),
            false => Err("a znode belongs to a session that does not exist"),
        }
    }

    fn put(self, space: &mut Space) -> bool {
        let row = match self.acl().is_open() {
            true => self,
            false => self.with_acl(space.znodes.shared(self.acl()), self.stat()),
        };
        space.znodes_mut().put(row).is_some_and(|before| !built_in_rows().contains(&before))
    }

    /// Leaves out the built-in znodes that are unchanged, as the format of snapshots demands.
    fn rows(space: &Space) -> Rows {
        let built_in = built_in_rows();
        let rows = space.znodes.rows.clone().into_iter().map(|ByKey(row)| row);
        Box::new(rows.filter(move |row| !built_in.contains(row)).map(Row::from))
    }

    /// Invariants: the indexes match the rows, parents and sessions exist, and each znode knows the
    /// number of its children.
    fn verify(space: &Space) -> Result<(), String> {
        let (tree, mut rebuilt) = (&*space.znodes, ZnodeTree::without_rows());
        for ByKey(row) in &tree.rows {
            let (path, stat) = (row.path(), row.stat());
            row.admit(space).map_err(|what| format!("{path}: {what}"))?;
            if tree.children(&path, "").count() != stat.children as usize {
                return Err(format!("the znode {path} does not have {} children", stat.children));
            }
            let changed = [stat.modify_index, stat.children_index];
            let possible = stat.create_index..=space.indexes.table(Table::Znodes);
            if !changed.iter().all(|index| possible.contains(index)) {
                return Err(format!("the indexes of the znode {path} are impossible"));
            }
            rebuilt.reindex(row, [None, Some(row)]);
        }
        let is_equal = (rebuilt.bytes, &rebuilt.ephemerals, &rebuilt.disposable, &rebuilt.acls)
            == (tree.bytes, &tree.ephemerals, &tree.disposable, &tree.acls);
        if is_equal { Ok(()) } else { Err("the indexes of znodes do not follow from them".into()) }
    }
}

impl TableRecord for Arc<ZnodeSessionV1> {
    fn type_name(&self) -> &'static str {
        "ZnodeSession"
    }

    fn hash_key(&self, hash: &mut RunningHash) {
        hash.number(self.id);
    }

    fn snapshot_bytes(&self) -> usize {
        0
    }

    fn cap_indexes(&mut self, _: LogIndex) {}

    fn admit(&self, space: &Space) -> Result<(), &'static str> {
        match space.clients.leases.get(LeaseKeyV1::zookeeper(self.id)) {
            Some(_) => Ok(()),
            None => Err("a session of ZooKeeper has no lease"),
        }
    }

    fn put(self, space: &mut Space) -> bool {
        space.znodes_mut().sessions.insert(self.id, *self).is_some()
    }

    fn rows(space: &Space) -> Rows {
        let rows = space.znodes.sessions.clone().into_iter();
        Box::new(rows.map(|(_, row)| Row::from(Arc::new(row))))
    }

    /// Invariant: the sessions and the leases of ZooKeeper have the same ids.
    fn verify(space: &Space) -> Result<(), String> {
        let leases = space.clients.leases.of_kind(ClientKindV1::ZooKeeper, None);
        match leases.map(|lease| &lease.key.id).eq(space.znodes.sessions.keys()) {
            true => Ok(()),
            false => Err("the sessions of ZooKeeper do not match their leases".into()),
        }
    }
}

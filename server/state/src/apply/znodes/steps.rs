//! Applies the steps of a write to the tree. Each step checks its conditions in ZooKeeper's order
//! before it changes anything, so only a write with several steps can need to be undone.

use std::sync::Arc;

use model::Name;
use model::row::{ZnodeKindV1, ZnodeStatV1, ZnodeV1};
use model::znode::{
    StepFailureV1, ZnodeCallerV1, ZnodeCreateV1, ZnodeErrorV1, ZnodeResultV1, ZnodeStepV1,
    parent_of, permission,
};

use crate::apply::ApplyContext;
use crate::change::Table;
use crate::table::{ZnodeRow, is_built_in};

/// Maximum size of the znodes of a namespace, in bytes. Applying commands depends on this number, so
/// it must never change. Tests get one that they can reach.
const NAMESPACE_BYTES_MAX: u64 = if cfg!(test) { 4 << 20 } else { 4 << 30 };

/// The connection that writes, and the time of its write.
pub(super) struct ZnodeWriter<'a> {
    pub(super) session: u64,
    pub(super) caller: &'a ZnodeCallerV1,
    /// The leader's clock in Unix milliseconds.
    pub(super) wall_ms: u64,
}

impl ApplyContext<'_> {
    /// Applies all steps or none.
    pub(super) fn write_znodes(
        &mut self,
        writer: &ZnodeWriter<'_>,
        steps: &[ZnodeStepV1],
    ) -> Result<Vec<ZnodeResultV1>, StepFailureV1> {
        let before = (steps.len() > 1).then(|| Arc::clone(&self.space.znodes));
        let mut results = Vec::with_capacity(steps.len());
        for (step, position) in steps.iter().zip(0..) {
            match self.znode_step(writer, step) {
                Ok(result) => results.push(result),
                Err(error) => {
                    if let Some(before) = before {
                        self.space.znodes = before;
                        self.changes.clear();
                    }
                    return Err(StepFailureV1 { position, error });
                }
            }
        }
        if !self.changes.is_empty() {
            self.raise(Table::Znodes);
        }
        Ok(results)
    }

    fn znode_step(
        &mut self,
        writer: &ZnodeWriter<'_>,
        step: &ZnodeStepV1,
    ) -> Result<ZnodeResultV1, ZnodeErrorV1> {
        match step {
            ZnodeStepV1::Create(new) => self.create_znode(writer, new),
            ZnodeStepV1::Delete { path, .. } if is_built_in(path) => {
                Err(ZnodeErrorV1::BadArguments)
            }
            ZnodeStepV1::Delete { path, version } => {
                self.permitted(writer, parent_of(path), permission::DELETE)?;
                let row = self.space.znodes.get(path).ok_or(ZnodeErrorV1::NoNode)?.clone();
                let stat = row.stat();
                next_version(stat.version, *version)?;
                if stat.children > 0 {
                    return Err(ZnodeErrorV1::NotEmpty);
                }
                self.remove_znode(path, row);
                Ok(ZnodeResultV1::Done)
            }
            ZnodeStepV1::SetData { path, data, version } => {
                let old = self.permitted(writer, path, permission::WRITE)?;
                let mut stat = old.stat();
                stat.version = next_version(stat.version, *version)?;
                (stat.modify_index, stat.modify_ms) = (self.index, writer.wall_ms);
                let (old_bytes, row) = (old.bytes(), old.with_data(data.as_ref(), stat));
                self.store_znode(old_bytes, row).map(ZnodeResultV1::Changed)
            }
            ZnodeStepV1::SetAcl { path, acl, version } => {
                let old = self.permitted(writer, path, permission::ADMIN)?;
                let mut stat = old.stat();
                stat.acl_version = next_version(stat.acl_version, *version)?;
                let (old_bytes, row) =
                    (old.bytes(), old.with_acl(self.space.znodes.shared(acl), stat));
                self.store_znode(old_bytes, row).map(ZnodeResultV1::Changed)
            }
            ZnodeStepV1::Check { path, version } => {
                let stat = self.permitted(writer, path, permission::READ)?.stat();
                next_version(stat.version, *version).map(|_| ZnodeResultV1::Done)
            }
            ZnodeStepV1::Fail(error) => Err(*error),
        }
    }

    fn create_znode(
        &mut self,
        writer: &ZnodeWriter<'_>,
        new: &ZnodeCreateV1,
    ) -> Result<ZnodeResultV1, ZnodeErrorV1> {
        let parent = self.permitted(writer, parent_of(&new.path), permission::CREATE)?.clone();
        let mut of_parent = parent.stat();
        let path = match new.is_sequential {
            true => Name::from(format!("{}{:010}", new.path, of_parent.creations)),
            false => Name::clone(&new.path),
        };
        if self.space.znodes.get(&path).is_some() {
            return Err(ZnodeErrorV1::NodeExists);
        }
        if of_parent.kind.owner().is_some() {
            return Err(ZnodeErrorV1::NoChildrenForEphemerals);
        }
        let stat = ZnodeStatV1 {
            kind: new.kind.owner().map_or(new.kind, |_| ZnodeKindV1::Ephemeral(writer.session)),
            create_index: self.index,
            modify_index: self.index,
            children_index: self.index,
            create_ms: writer.wall_ms,
            modify_ms: writer.wall_ms,
            ..ZnodeStatV1::default()
        };
        let acl = self.space.znodes.shared(&new.acl);
        let stat = self.store_znode(0, ZnodeRow::new(&path, new.data.as_ref(), acl, stat))?;
        of_parent.creations = of_parent.creations.wrapping_add(1);
        of_parent.children = of_parent.children.saturating_add(1);
        of_parent.children_index = self.index;
        self.put_znode(parent.with_stat(of_parent));
        Ok(ZnodeResultV1::Created(path, stat))
    }

    /// Stores the znodes of a migration, and returns those that it could not store.
    pub(super) fn import_znodes(
        &mut self,
        znodes: &[ZnodeV1],
        keeps_zxids: bool,
    ) -> Vec<StepFailureV1> {
        let failures = znodes.iter().zip(0..).filter_map(|(znode, position)| {
            Some(StepFailureV1 { position, error: self.import_znode(znode, keeps_zxids).err()? })
        });
        let failures = failures.collect();
        if !self.changes.is_empty() {
            self.raise(Table::Znodes);
        }
        failures
    }

    fn import_znode(&mut self, new: &ZnodeV1, keeps_zxids: bool) -> Result<(), ZnodeErrorV1> {
        let (tree, index) = (&self.space.znodes, self.index);
        let parent = tree.get(parent_of(&new.path)).ok_or(ZnodeErrorV1::NoNode)?.clone();
        let (old, mut of_parent) = (tree.get(&new.path).cloned(), parent.stat());
        let mut stat = ZnodeStatV1 { kind: ZnodeKindV1::Persistent, children: 0, ..new.stat };
        (stat.create_index, stat.modify_index, stat.children_index) = (index, index, index);
        if of_parent.kind.owner().is_some() {
            return Err(ZnodeErrorV1::NoChildrenForEphemerals);
        }
        if let Some(old) = &old {
            let was = old.stat();
            if was.kind.owner().is_some() {
                return Err(ZnodeErrorV1::NodeExists);
            }
            if was.version == stat.version && old.data() == new.data {
                stat.modify_index = was.modify_index;
            }
            (stat.create_index, stat.children_index) = (was.create_index, was.children_index);
            (stat.children, stat.creations) = (was.children, was.creations.max(stat.creations));
        }
        if keeps_zxids && new.stat.create_index.0 > 0 {
            stat.create_index = new.stat.create_index.min(index);
            // Clients may have seen an existing znode, so its `mzxid` must not go back.
            let modified = if old.is_some() { stat.modify_index } else { new.stat.modify_index };
            stat.modify_index = modified.clamp(stat.create_index, index);
            stat.children_index = stat.children_index.max(stat.create_index);
        }
        let row = ZnodeRow::new(&new.path, new.data.as_ref(), tree.shared(&new.acl), stat);
        self.store_znode(old.as_ref().map_or(0, ZnodeRow::bytes), row)?;
        if old.is_none() {
            // The imported number of the parent's creations includes this child.
            of_parent.children = of_parent.children.saturating_add(1);
            of_parent.children_index = index;
            self.put_znode(parent.with_stat(of_parent));
        }
        Ok(())
    }

    /// Creates a znode of an earlier state again, with a new index. It must not be ephemeral.
    pub(in crate::apply) fn recover_znode(&mut self, row: &ZnodeRow) -> Result<(), ZnodeErrorV1> {
        let znode = row.unpack();
        self.import_znode(&znode, false)?;
        self.raise(Table::Znodes);

        let kind = znode.stat.kind;
        if let Some(stored) = self.space.znodes.get(&znode.path).filter(|it| it.stat().kind != kind)
        {
            self.put_znode(stored.with_stat(ZnodeStatV1 { kind, ..stored.stat() }));
        }
        Ok(())
    }

    /// Keeps a znode from giving its next children the numbers of those that come back.
    pub(in crate::apply) fn continue_sequence(&mut self, path: &str, creations: i32) {
        if let Some(row) =
            self.space.znodes.get(path).filter(|row| row.stat().creations < creations)
        {
            self.put_znode(row.with_stat(ZnodeStatV1 { creations, ..row.stat() }));
            self.raise(Table::Znodes);
        }
    }

    /// Returns a znode, if its ACL gives the writer this permission.
    fn permitted(
        &self,
        writer: &ZnodeWriter<'_>,
        path: &str,
        permission: i32,
    ) -> Result<&ZnodeRow, ZnodeErrorV1> {
        let row = self.space.znodes.get(path).ok_or(ZnodeErrorV1::NoNode)?;
        if row.acl().allows(writer.caller, permission) {
            Ok(row)
        } else {
            Err(ZnodeErrorV1::NoAuth)
        }
    }

    /// Stores a row in place of one with this size, unless the namespace has no room for it.
    fn store_znode(
        &mut self,
        old_bytes: usize,
        row: ZnodeRow,
    ) -> Result<ZnodeStatV1, ZnodeErrorV1> {
        let growth = row.bytes().saturating_sub(old_bytes) as u64;
        let bytes = self.space.znodes.totals().bytes + growth;
        if growth > 0 && bytes > NAMESPACE_BYTES_MAX {
            return Err(ZnodeErrorV1::QuotaExceeded);
        }
        let stat = row.stat();
        self.put_znode(row);
        Ok(stat)
    }

    fn put_znode(&mut self, row: ZnodeRow) {
        let before = self.space.znodes_mut().put(row.clone());
        self.list_change(before, Some(row), None);
    }

    /// Removes a znode without children. The caller raises the index of the table.
    pub(super) fn remove_znode(&mut self, path: &str, row: ZnodeRow) {
        self.space.znodes_mut().remove(&row);
        self.list_change(Some(row), None, None);
        if let Some(parent) = self.space.znodes.get(parent_of(path)) {
            let mut stat = parent.stat();
            (stat.children, stat.children_index) = (stat.children.saturating_sub(1), self.index);
            let parent = parent.with_stat(stat);
            self.put_znode(parent);
        }
    }
}

/// Returns the version after `current`, if the client expects the current one or any. No znode has
/// the version -1, which stands for any.
fn next_version(current: i32, expected: i32) -> Result<i32, ZnodeErrorV1> {
    match current.wrapping_add(1) {
        _ if expected != -1 && expected != current => Err(ZnodeErrorV1::BadVersion),
        -1 => Ok(0),
        next => Ok(next),
    }
}

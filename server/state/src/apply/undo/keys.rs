//! Returns keys to earlier values, from the history or from a part of another state.
//!
//! The texts of the rejections are outcomes, which servers compare. So they must never change.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use model::LogIndex;
use model::command::Rejection;
use model::text::date::rfc3339;
use model::undo::{EffectV1, ItemKindV1, PastPointV1, RecoveryV1, RollbackV1};

use crate::apply::ApplyContext;
use crate::apply::kv::KeyPut;
use crate::kv_row::KvRow;
use crate::state::Space;
use crate::table::LoggedChange as _;
use crate::undo::{KeyChangeV1, ReportBuilder, UndoRecords};

/// Keys with their earlier rows; `None` for a key that did not exist.
type EarlierKeys<'a> = BTreeMap<&'a [u8], Option<&'a KvRow>>;

impl ApplyContext<'_> {
    /// Takes back the changes of one entry in the history.
    pub(super) fn take_back(
        &mut self,
        kept: &UndoRecords,
        index: LogIndex,
        report: &mut ReportBuilder,
    ) -> Result<(), Rejection> {
        let log = kept.log(&self.namespace).into_iter();
        let earlier = before_changes(log.flat_map(|log| log.of_entry(index)));
        if earlier.is_empty() {
            return Err(Rejection::Other(format!("the history has no changes with index {index}")));
        }

        self.put_back_unless_later(kept, index, earlier, report);
        Ok(())
    }

    pub(super) fn roll_back(
        &mut self,
        kept: &UndoRecords,
        rollback: &RollbackV1,
        report: &mut ReportBuilder,
    ) -> Result<(), Rejection> {
        let current = self.space.kv.get(&rollback.key).cloned();
        let modified = current.as_ref().map_or(LogIndex::ZERO, KvRow::modify_index);
        if rollback.cas.is_some_and(|expected| expected != modified) {
            return Err(Rejection::Other("the key has changed in the meantime".into()));
        }

        let range = rollback.range();
        let log = kept.log(&self.namespace).into_iter();
        let changes = log.flat_map(|log| log.after(LogIndex::ZERO, Some(&range)));
        let mut earlier = before_changes(changes.skip_while(|change| match rollback.to {
            PastPointV1::Index(index) => change.at.index <= index,
            PastPointV1::Time(wall_ms) => change.at.wall_ms <= wall_ms,
        }));
        if !rollback.is_prefix {
            earlier.entry(&rollback.key).or_insert(current.as_ref());
        }
        self.require_reach(kept, rollback, &earlier)?;

        for (key, row) in earlier {
            self.put_back(key, row, false, report);
        }
        Ok(())
    }

    /// Fails unless `earlier` is certain to be the state that a rollback asks for.
    fn require_reach(
        &self,
        kept: &UndoRecords,
        rollback: &RollbackV1,
        earlier: &EarlierKeys<'_>,
    ) -> Result<(), Rejection> {
        if !kept.is_on() {
            return Err(Rejection::Other("undo is turned off, so keys have no history".into()));
        }

        let reach = kept.reach(&self.namespace);
        let only_row = earlier.values().flatten().next().filter(|_| !rollback.is_prefix);
        let is_known = match rollback.to {
            // A row says itself since when it was the current one.
            PastPointV1::Index(index) => {
                index >= reach.index || only_row.is_some_and(|row| row.modify_index() <= index)
            }
            PastPointV1::Time(wall_ms) => wall_ms >= reach.wall_ms,
        };
        if is_known {
            return Ok(());
        }
        let since = rfc3339(reach.wall_ms);
        Err(Rejection::Other(format!(
            "the history of keys reaches back only to index {}, at {since}",
            reach.index
        )))
    }

    pub(super) fn recover_keys(
        &mut self,
        kept: &UndoRecords,
        source: &Space,
        recovery: &RecoveryV1,
        report: &mut ReportBuilder,
    ) {
        match recovery {
            RecoveryV1::UndoFile { index, prefix } => {
                let current = self.space.kv.clone();
                let created =
                    current.under(prefix).filter(|it| it.numbers().create_index == *index);
                let created = created.map(|row| (row.key(), None));
                let earlier = created.chain(source.kv.iter().map(|row| (row.key(), Some(row))));
                self.put_back_unless_later(kept, *index, earlier.collect(), report);
            }
            RecoveryV1::Snapshot { overwrites } => {
                for row in source.kv.iter() {
                    let stays = !overwrites && self.space.kv.get(row.key()).is_some();
                    self.put_back(row.key(), Some(row), stays, report);
                }
            }
        }
    }

    /// Takes back the entry with this index, except for the keys that later entries have changed.
    fn put_back_unless_later(
        &mut self,
        kept: &UndoRecords,
        index: LogIndex,
        earlier: EarlierKeys<'_>,
        report: &mut ReportBuilder,
    ) {
        let log = kept.log(&self.namespace).into_iter();
        let changes = log.flat_map(|log| log.after(index, None));
        // Only the history knows of later deletions.
        let deleted_later: BTreeSet<&[u8]> =
            changes.map(KeyChangeV1::key).filter(|key| earlier.contains_key(key)).collect();

        for (key, row) in earlier {
            let stays = match self.space.kv.get(key) {
                Some(current) => current.modify_index() != index,
                None => deleted_later.contains(key),
            };
            self.put_back(key, row, stays, report);
        }
    }

    /// Gives a key its earlier value, or deletes it. If it `stays`, only reports a difference.
    fn put_back(
        &mut self,
        key: &[u8],
        earlier: Option<&KvRow>,
        stays: bool,
        report: &mut ReportBuilder,
    ) {
        let current = self.space.kv.get(key);
        let [now, then] =
            [current, earlier].map(|row| row.map(|it| (it.value(), it.numbers().flags)));
        let effect = match (current, earlier) {
            _ if current.into_iter().chain(earlier).any(KvRow::is_lock) => EffectV1::Held,
            _ if now == then => EffectV1::Unchanged,
            _ if stays => EffectV1::ChangedSince,
            (None, _) => EffectV1::Restored,
            (Some(_), Some(_)) => EffectV1::Replaced,
            (Some(_), None) => EffectV1::Deleted,
        };
        report.add(ItemKindV1::Key, effect, key);

        match (effect, earlier) {
            (EffectV1::Restored | EffectV1::Replaced, Some(row)) => {
                self.set(KeyPut { key, value: row.value(), flags: row.numbers().flags });
            }
            (EffectV1::Deleted, _) => self.delete_key(&Bytes::copy_from_slice(key)),
            _ => {}
        }
    }
}

/// Returns the keys as they were before these changes.
fn before_changes<'a>(changes: impl Iterator<Item = &'a KeyChangeV1>) -> EarlierKeys<'a> {
    let mut earlier = EarlierKeys::new();
    for change in changes {
        earlier.entry(change.key()).or_insert(change.before());
    }
    earlier
}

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
use crate::retained::{EntryTimes, LogPointV1};
use crate::state::{Space, State};
use crate::table::LoggedChange as _;
use crate::undo::{KeyChangeV1, ReportBuilder, UndoRecords};

/// A key at an earlier time.
#[derive(Clone, Copy)]
struct EarlierKey<'a> {
    /// `None` if the key did not exist.
    row: Option<&'a KvRow>,
    /// Whether the row's value must not return.
    is_erased: bool,
}

impl<'a> From<Option<&'a KvRow>> for EarlierKey<'a> {
    fn from(row: Option<&'a KvRow>) -> Self {
        Self { row, is_erased: false }
    }
}

type EarlierKeys<'a> = BTreeMap<&'a [u8], EarlierKey<'a>>;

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
        require_no_merged_gap(kept, &self.namespace, self.space, index, earlier.keys().copied())?;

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
        let target = RollbackTarget { to: rollback.to, times: kept.clock.times() };
        let mut earlier = before_changes(changes.skip_while(|change| target.includes(change.at)));
        if !rollback.is_prefix {
            earlier.entry(&rollback.key).or_insert(current.as_ref().into());
        }
        self.require_reach(kept, rollback, &target, &earlier)?;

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
        target: &RollbackTarget,
        earlier: &EarlierKeys<'_>,
    ) -> Result<(), Rejection> {
        if !kept.is_on() {
            return Err(Rejection::Other("undo is turned off, so keys have no history".into()));
        }

        let only = earlier.values().next().filter(|_| !rollback.is_prefix);
        if only.is_some_and(|key| key.is_erased) {
            return Err(Rejection::Other("the earlier values of the key were erased".into()));
        }
        // A row says itself since when it was the current one.
        if let (PastPointV1::Index(index), Some(row)) = (rollback.to, only.and_then(|key| key.row))
            && row.modify_index() <= index
        {
            return Ok(());
        }

        let reach = kept.reach(&self.namespace);
        if !target.includes(reach) {
            return Err(target.too_early("keys", reach));
        }
        let Some(log) = kept.log(&self.namespace) else { return Ok(()) };

        let is_meant = |name: &[u8], is_prefix: bool| match is_prefix {
            true if rollback.key.starts_with(name) => true,
            // A rollback never changes a lock.
            false if self.space.kv.get(name).is_some_and(KvRow::is_lock) => false,
            _ => *name == rollback.key || rollback.is_prefix && name.starts_with(&rollback.key),
        };
        let crossed = log.open_gaps().filter(|(.., up_to)| !target.includes(*up_to));
        let crossed = crossed.filter(|(name, is_prefix, _)| is_meant(name, *is_prefix));
        match crossed.max_by_key(|(.., up_to)| *up_to) {
            None => Ok(()),
            Some((name, is_prefix, up_to)) => {
                let what = if is_prefix { "the keys with the prefix" } else { "the key" };
                let name = String::from_utf8_lossy(name);
                Err(target.too_early(&format!("{what} \"{name}\""), up_to))
            }
        }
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
                let created = created.map(|row| (row.key(), EarlierKey::from(None)));
                let saved = source.kv.iter().map(|row| {
                    let is_erased = kept.erasures.covers(&self.namespace, row.key(), *index);
                    (row.key(), EarlierKey { row: Some(row), is_erased })
                });
                let earlier = created.chain(saved).collect();
                self.put_back_unless_later(kept, *index, earlier, report);
            }
            RecoveryV1::Snapshot { overwrites } => {
                for row in source.kv.iter() {
                    let stays = !overwrites && self.space.kv.get(row.key()).is_some();
                    self.put_back(row.key(), Some(row).into(), stays, report);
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
        let log = kept.log(&self.namespace);
        let changes = log.into_iter().flat_map(|log| log.after(index, None));
        let last_missing = |key| log.and_then(|log| log.gaps.exactly(key)).unwrap_or_default();
        // Only the history and its gaps know of later deletions.
        let deleted_later: BTreeSet<&[u8]> =
            changes.map(KeyChangeV1::key).filter(|key| earlier.contains_key(key)).collect();

        for (key, row) in earlier {
            let stays = match self.space.kv.get(key) {
                Some(current) => current.modify_index() != index,
                None => deleted_later.contains(key) || last_missing(key).index > index,
            };
            self.put_back(key, row, stays, report);
        }
    }

    /// Gives a key its earlier value, or deletes it. If it `stays`, only reports a difference.
    fn put_back(
        &mut self,
        key: &[u8],
        EarlierKey { row: earlier, is_erased }: EarlierKey<'_>,
        stays: bool,
        report: &mut ReportBuilder,
    ) {
        let current = self.space.kv.get(key);
        let [now, then] =
            [current, earlier].map(|row| row.map(|it| (it.value(), it.numbers().flags)));
        let effect = match (current, earlier) {
            _ if current.into_iter().chain(earlier).any(KvRow::is_lock) => EffectV1::Held,
            _ if is_erased => EffectV1::Erased,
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

/// The point in the past to which a rollback returns.
struct RollbackTarget {
    to: PastPointV1,
    times: EntryTimes,
}

impl RollbackTarget {
    /// Whether an entry had been applied by then.
    fn includes(&self, entry: LogPointV1) -> bool {
        match self.to {
            PastPointV1::Index(index) => entry.index <= index,
            PastPointV1::Time(wall_ms) => self.times.wall_ms(entry) <= wall_ms,
        }
    }

    fn too_early(&self, what: &str, reach: LogPointV1) -> Rejection {
        let since = rfc3339(self.times.wall_ms(reach));
        Rejection::Other(format!(
            "the history of {what} reaches back only to index {}, at {since}",
            reach.index
        ))
    }
}

/// Fails unless it is known which keys of `source` were deleted again after it became an undo file.
pub(super) fn require_recoverable(
    state: &State,
    namespace: &str,
    source: &Space,
    recovery: &RecoveryV1,
) -> Result<(), Rejection> {
    let RecoveryV1::UndoFile { index, .. } = recovery else { return Ok(()) };
    let keys = source.kv.iter().filter(|row| !row.is_lock()).map(KvRow::key);
    require_no_merged_gap(&state.undo, namespace, state.space(namespace), *index, keys)
}

/// Fails if one of these keys is missing from `space`, and only a merged gap would tell whether it was deleted
/// after the entry with this index.
fn require_no_merged_gap<'a>(
    kept: &UndoRecords,
    namespace: &str,
    space: &Space,
    index: LogIndex,
    mut keys: impl Iterator<Item = &'a [u8]>,
) -> Result<(), Rejection> {
    let Some(gaps) = kept.log(namespace).map(|log| &log.gaps) else { return Ok(()) };
    if !gaps.iter().any(|(_, is_prefix, up_to)| is_prefix && up_to.index > index) {
        return Ok(());
    }

    let is_later = |gap: Option<LogPointV1>| gap.is_some_and(|up_to| up_to.index > index);
    let is_unknown = |key: &&[u8]| {
        space.kv.get(key).is_none() && is_later(gaps.of(key)) && !is_later(gaps.exactly(key))
    };
    match keys.find(is_unknown) {
        None => Ok(()),
        Some(key) => Err(Rejection::Other(format!(
            "the history no longer tells whether the key \"{}\" was deleted again after index \
             {index}; snapshot restore -prefix brings back keys from a snapshot",
            String::from_utf8_lossy(key)
        ))),
    }
}

/// Returns the keys as they were before these changes.
fn before_changes<'a>(changes: impl Iterator<Item = &'a KeyChangeV1>) -> EarlierKeys<'a> {
    let mut earlier = EarlierKeys::new();
    for change in changes {
        let key = EarlierKey { row: change.before(), is_erased: change.is_erased() };
        earlier.entry(change.key()).or_insert(key);
    }
    earlier
}

//! The recent changes of the keys of one namespace.

use model::LogIndex;
use model::range::KeyRangeV1;
use serde::{Deserialize, Serialize};

use super::LogPointV1;
use crate::change::{Change, Row};
use crate::kv_row::KvRow;
use crate::table::{ChangeLog, LoggedChange};

/// Bytes that each change counts in addition to its key and value. It must never change.
const CHANGE_BYTES: usize = 128;

/// One change of a key. The key after it is in the next change, or else in the table.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct KeyChangeV1 {
    pub(crate) at: LogPointV1,
    kind: KeyChangeKindV1,
    /// The row before the change. For a new key, it is the new row, of which only the key counts.
    row: KvRow,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
enum KeyChangeKindV1 {
    Created,
    Overwritten,
    Deleted,
}

impl KeyChangeV1 {
    /// Returns `None` for a change of another table.
    pub(super) fn of(change: &Change, wall_ms: u64) -> Option<Self> {
        let (kind, row) = match (&change.before, &change.after) {
            (None, Some(Row::Kv(row))) => (KeyChangeKindV1::Created, row),
            (Some(Row::Kv(row)), Some(_)) => (KeyChangeKindV1::Overwritten, row),
            (Some(Row::Kv(row)), None) => (KeyChangeKindV1::Deleted, row),
            _ => return None,
        };
        Some(Self { at: LogPointV1 { index: change.index, wall_ms }, kind, row: row.clone() })
    }

    /// Returns the row before the change, if the key existed.
    pub(crate) fn before(&self) -> Option<&KvRow> {
        (self.kind != KeyChangeKindV1::Created).then_some(&self.row)
    }

    pub(super) fn is_deletion(&self) -> bool {
        self.kind == KeyChangeKindV1::Deleted
    }

    /// Whether the key belongs to a lock, a semaphore or a lease.
    pub(super) fn is_of_lock(&self) -> bool {
        self.row.is_lock()
    }

    /// Leaves out the value of a new key, which snapshots have elsewhere.
    pub(super) fn into_stored(self) -> Self {
        match self.kind {
            KeyChangeKindV1::Created => Self { row: self.row.without_value(), ..self },
            KeyChangeKindV1::Overwritten | KeyChangeKindV1::Deleted => self,
        }
    }
}

impl LoggedChange for KeyChangeV1 {
    fn index(&self) -> LogIndex {
        self.at.index
    }

    fn bytes(&self) -> u64 {
        (CHANGE_BYTES + self.key().len() + self.before().map_or(0, |row| row.value().len())) as u64
    }

    fn key(&self) -> &[u8] {
        self.row.key()
    }
}

/// The changes of one namespace. It has all changes of an entry, or none.
#[derive(Debug, Clone, Default)]
pub(crate) struct KeyLog {
    pub(super) changes: ChangeLog<KeyChangeV1>,
    /// The last entry whose changes were dropped.
    pub(super) dropped: Option<LogPointV1>,
}

impl KeyLog {
    pub(super) fn bytes(&self) -> u64 {
        self.changes.bytes()
    }

    /// Returns the time of the oldest change, in Unix milliseconds.
    pub(super) fn first_ms(&self) -> Option<u64> {
        self.changes.first().map(|change| change.at.wall_ms)
    }

    pub(super) fn drop_first_entry(&mut self) {
        let Some(entry) = self.changes.first().map(|change| change.at) else { return };

        while self.changes.first().is_some_and(|change| change.at.index == entry.index) {
            self.changes.remove_first();
        }
        self.dropped = Some(entry);
    }

    /// Returns the kept changes above an index in order, for the keys of a range or for all.
    pub(crate) fn after<'a>(
        &'a self,
        index: LogIndex,
        range: Option<&'a KeyRangeV1>,
    ) -> impl Iterator<Item = &'a KeyChangeV1> {
        let index = self.dropped.map_or(index, |dropped| dropped.index.max(index));
        self.changes.after(index, range.map_or(&[], std::slice::from_ref))
    }

    /// Returns the changes of the entry with this index.
    pub(crate) fn of_entry(&self, index: LogIndex) -> impl Iterator<Item = &KeyChangeV1> {
        let from_entry = self.after(LogIndex(index.0.saturating_sub(1)), None);
        from_entry.take_while(move |change| change.at.index == index)
    }
}

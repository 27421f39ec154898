//! The changes of keys, as undo keeps them.

use model::LogIndex;
use serde::{Deserialize, Serialize};

use crate::change::{Change, Row};
use crate::kv_row::KvRow;
use crate::retained::{LogPointV1, RetainedChange, RetainedLog};
use crate::table::LoggedChange;

/// Bytes that each change counts in addition to its key and value. It must never change.
const CHANGE_BYTES: usize = 128;

/// The changes of one namespace.
pub(crate) type KeyLog = RetainedLog<KeyChangeV1>;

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
    /// Like `Overwritten`, but the row has lost its value.
    OverwrittenAndErased,
    /// Like `Deleted`, but the row has lost its value.
    DeletedAndErased,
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

    /// Whether the value of [`Self::before`] was erased.
    pub(crate) fn is_erased(&self) -> bool {
        use KeyChangeKindV1::{DeletedAndErased, OverwrittenAndErased};
        matches!(self.kind, OverwrittenAndErased | DeletedAndErased)
    }

    /// Returns the change without any value. It still tells that the key was changed.
    pub(super) fn erased(&self) -> Self {
        let kind = match self.kind {
            KeyChangeKindV1::Overwritten => KeyChangeKindV1::OverwrittenAndErased,
            KeyChangeKindV1::Deleted => KeyChangeKindV1::DeletedAndErased,
            same => same,
        };
        Self { at: self.at, kind, row: self.row.without_value() }
    }

    /// Returns the size that the deletion of a row counts.
    pub(super) fn bytes_of_deletion(row: &KvRow) -> u64 {
        (CHANGE_BYTES + row.key().len() + row.value().len()) as u64
    }

    /// Whether the key belongs to a lock, a semaphore or a lease.
    pub(super) fn is_of_lock(&self) -> bool {
        self.row.is_lock()
    }

    /// Leaves out the value of a new key, which snapshots have elsewhere.
    pub(super) fn into_stored(self) -> Self {
        if self.kind == KeyChangeKindV1::Created { self.erased() } else { self }
    }
}

impl LoggedChange for KeyChangeV1 {
    fn index(&self) -> LogIndex {
        self.at.index
    }

    fn bytes(&self) -> u64 {
        self.before().map_or((CHANGE_BYTES + self.key().len()) as u64, Self::bytes_of_deletion)
    }

    fn key(&self) -> &[u8] {
        self.row.key()
    }
}

impl RetainedChange for KeyChangeV1 {
    const HAS_WHOLE_ENTRIES: bool = true;

    fn at(&self) -> LogPointV1 {
        self.at
    }

    fn is_deletion(&self) -> bool {
        matches!(self.kind, KeyChangeKindV1::Deleted | KeyChangeKindV1::DeletedAndErased)
    }
}

//! Changes as subscribers get them.

use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use model::history::{ChangeEntry, RowChange};
use model::{LogIndex, wire};

/// Memory of a change in addition to its encoded rows, in bytes.
const OVERHEAD_BYTES: usize = 384;

/// The change of one row. All subscribers of a shared read get the same object.
#[derive(Debug)]
pub struct FeedChange {
    /// Index of the log entry that made the change.
    pub index: LogIndex,
    /// The row before and after it.
    pub row: RowChange,
    /// Estimated memory in bytes, without `encoded`.
    pub(super) bytes: usize,
    encoded: [OnceLock<Bytes>; 2],
}

/// The next part of a subscription.
#[derive(Debug, Clone)]
pub struct FeedUpdate {
    /// The changes of whole log entries, oldest first. Empty if the update only reports progress.
    pub changes: Vec<Arc<FeedChange>>,
    /// The index up to which the subscriber has now got all its changes.
    pub complete: LogIndex,
}

impl FeedChange {
    /// Returns the changes of these entries, in their order.
    pub(super) fn all(entries: Vec<ChangeEntry>) -> Vec<Arc<Self>> {
        let changes = entries.into_iter().flat_map(|ChangeEntry { index, changes }| {
            changes.into_iter().map(move |row| {
                let bytes = wire::encoded_length(&row) + OVERHEAD_BYTES;
                Arc::new(Self { index, row, bytes, encoded: Default::default() })
            })
        });
        changes.collect()
    }

    /// Returns the changed key; empty for the catalog.
    pub fn key(&self) -> &[u8] {
        match &self.row {
            RowChange::Key(versions) => versions.latest().map_or(&[][..], |row| &row.key[..]),
            _ => &[],
        }
    }

    /// Returns the change in the subscriber's protocol, which may have a short and a long form. Only
    /// the first subscriber that needs a form runs `encode`. Protocols never share a change.
    pub fn encoded(&self, is_long: bool, encode: impl FnOnce() -> Vec<u8>) -> &Bytes {
        self.encoded[usize::from(is_long)].get_or_init(|| encode().into())
    }
}

impl FeedUpdate {
    /// Returns the index and the changes of each log entry.
    pub fn entries(&self) -> impl Iterator<Item = (LogIndex, &[Arc<FeedChange>])> {
        let entries = self.changes.chunk_by(|one, next| one.index == next.index);
        entries.filter_map(|entry| Some((entry.first()?.index, entry)))
    }
}

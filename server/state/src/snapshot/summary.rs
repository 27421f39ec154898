//! Counts what a snapshot contains, without building its tables.

use std::collections::{BTreeMap, BTreeSet};

use model::{Name, wire};

use super::item::SnapshotItemV1;
use super::load::{DecodedBlock, SnapshotError};
use crate::change::Row;

/// The sums of the blocks so far. It holds one block at a time, so unlike a
/// [`SnapshotLoader`](super::SnapshotLoader), it does not check whether the rows agree with each other.
#[derive(Debug, Default)]
pub struct SnapshotSummary {
    /// Number and total size in bytes of the rows, by type.
    pub rows: BTreeMap<&'static str, (u64, u64)>,
    /// Ids of the master keys that the secret files need.
    pub master_keys: BTreeSet<Name>,
    blocks: u64,
    items: u64,
    /// Whether the last item so far is the end mark, with the right number of items.
    is_complete: bool,
}

impl SnapshotSummary {
    /// Decodes and counts the next block. `on_key` gets each key of the key-value store, with the
    /// size of its row in bytes.
    pub fn push(
        &mut self,
        block: &[u8],
        mut on_key: impl FnMut(&[u8], u64),
    ) -> Result<(), SnapshotError> {
        let DecodedBlock(block) = DecodedBlock::decode(self.blocks, block)?;
        self.blocks += 1;

        for item in &block.items {
            self.is_complete =
                matches!(item, SnapshotItemV1::End { items } if *items == self.items);
            self.items += 1;

            let Some(name) = item.type_name() else { continue };
            let size = wire::size(item);
            let (number, bytes) = self.rows.entry(name).or_default();
            *number += 1;
            *bytes = bytes.saturating_add(size);

            match item {
                SnapshotItemV1::Kv(row) => on_key(row.key(), size),
                SnapshotItemV1::Row(Row::AppDataKey(row)) => {
                    self.master_keys.insert(Name::clone(&row.master_key));
                }
                _ => {}
            }
        }
        Ok(())
    }

    /// Fails unless the blocks so far are a whole snapshot.
    pub fn require_complete(&self) -> Result<(), SnapshotError> {
        if self.is_complete {
            Ok(())
        } else {
            Err(SnapshotError::Incomplete { blocks: self.blocks })
        }
    }
}

//! Records of deleted keys and prefixes. They make the index of a list rise when a key below its
//! prefix is deleted.

use std::collections::BTreeMap;
use std::ops::Bound;

use bytes::Bytes;
use imbl::{OrdMap, OrdSet};
use model::LogIndex;
use model::row::TombstoneV1;

use super::record::{Rows, TableRecord};
use crate::change::{Change, Table};
use crate::hash::RunningHash;
use crate::state::Space;
use crate::watch::AffectedData;

/// Maximum number of rows in a block. The index of a list is computed from the summaries of all
/// blocks below the prefix and the rows of at most two blocks. With 100,000 tombstones, these are a
/// few hundred summaries and a few hundred rows.
const BLOCK_ROWS_MAX: usize = 512;

/// Tombstones: the index of the deletion for each deleted key or prefix.
#[derive(Debug, Clone, Default)]
pub(crate) struct Tombstones {
    rows: OrdMap<Bytes, LogIndex>,
    by_index: OrdSet<(LogIndex, Bytes)>,
    /// Blocks of adjacent rows, by the key at which the block begins. The block ends where the next
    /// one begins.
    blocks: OrdMap<Bytes, BlockSummary>,
}

/// Summary of the rows of a block.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct BlockSummary {
    rows: usize,
    /// Highest index in the block. It remains correct when tombstones are removed, because those
    /// with lower indexes are removed first.
    max: LogIndex,
}

impl Tombstones {
    pub(crate) fn count(&self) -> usize {
        self.rows.len()
    }

    /// Highest index of the tombstones whose key starts with the prefix.
    pub(crate) fn max_under(&self, prefix: &[u8]) -> LogIndex {
        let mut blocks = self
            .blocks
            .range::<_, [u8]>((Bound::Excluded(prefix), Bound::Unbounded))
            .take_while(|(start, _)| start.starts_with(prefix))
            .peekable();
        let first = blocks.peek().map(|(start, _)| *start);
        let mut highest = self.max_between(prefix, first, prefix);
        while let Some((start, block)) = blocks.next() {
            highest = highest.max(match blocks.peek() {
                // The block lies between two keys that start with the prefix, so all its keys start
                // with the prefix.
                Some(_) => block.max,
                None => self.max_between(start, None, prefix),
            });
        }
        highest
    }

    /// Returns the highest index of the rows whose key is at least `from`, below `to`, and starts
    /// with `prefix`.
    fn max_between(&self, from: &[u8], to: Option<&Bytes>, prefix: &[u8]) -> LogIndex {
        let to = to.map_or(Bound::Unbounded, |to| Bound::Excluded(&**to));
        self.rows
            .range::<_, [u8]>((Bound::Included(from), to))
            .take_while(|(key, _)| key.starts_with(prefix))
            .map(|(_, index)| *index)
            .max()
            .unwrap_or(LogIndex::ZERO)
    }

    /// Returns the highest index of the tombstones whose key is a prefix of this text. If such a
    /// tombstone comes from a recursive delete, the delete also removed the keys below this text.
    pub(crate) fn max_above(&self, text: &[u8]) -> LogIndex {
        let mut highest = LogIndex::ZERO;
        let mut rest = text;
        while let Some((key, index)) =
            self.rows.range::<_, [u8]>((Bound::Unbounded, Bound::Included(rest))).next_back()
        {
            // `key` is the last tombstone at or before `rest` in sort order. Any other prefix of
            // `rest` that is longer than their common part would sort after `key`, so no such
            // tombstone exists. Continue with the common part.
            let common = key.iter().zip(rest).take_while(|(a, b)| a == b).count();
            let shorter = if common == key.len() {
                highest = highest.max(*index);
                common.checked_sub(1)
            } else {
                Some(common)
            };
            match shorter.and_then(|len| rest.get(..len)) {
                Some(shorter) => rest = shorter,
                None => break,
            }
        }
        highest
    }

    pub(crate) fn max(&self) -> Option<LogIndex> {
        self.by_index.get_max().map(|(index, _)| *index)
    }

    pub(crate) fn put(&mut self, key: Bytes, index: LogIndex) -> Option<LogIndex> {
        let before = self.rows.insert(key.clone(), index);
        if let Some(before) = before {
            self.by_index.remove(&(before, key.clone()));
        }
        let (start, mut block) = match self.block_of(&key) {
            Some((start, block)) => (start.clone(), *block),
            None => (key.clone(), BlockSummary { rows: 0, max: LogIndex::ZERO }),
        };
        block.rows += usize::from(before.is_none());
        block.max = block.max.max(index);
        self.by_index.insert((index, key));
        match block.rows > BLOCK_ROWS_MAX {
            true => self.split(start),
            false => _ = self.blocks.insert(start, block),
        }
        before
    }

    /// Returns the block that a key belongs to.
    fn block_of(&self, key: &[u8]) -> Option<(&Bytes, &BlockSummary)> {
        self.blocks.range::<_, [u8]>((Bound::Unbounded, Bound::Included(key))).next_back()
    }

    /// Splits the block that begins at this key into two.
    fn split(&mut self, start: Bytes) {
        let after = (Bound::Excluded(&*start), Bound::Unbounded);
        let end = self.blocks.range::<_, [u8]>(after).next().map(|(end, _)| end.clone());
        let end = end.as_ref().map_or(Bound::Unbounded, |end| Bound::Excluded(&**end));
        let rows = self.rows.range::<_, [u8]>((Bound::Included(&*start), end));
        let rows: Vec<(Bytes, LogIndex)> = rows.map(|(key, at)| (key.clone(), *at)).collect();
        let (lower, upper) = rows.split_at(rows.len() / 2);
        let block = |rows: &[(Bytes, LogIndex)]| {
            let max = rows.iter().map(|(_, index)| *index).max().unwrap_or(LogIndex::ZERO);
            BlockSummary { rows: rows.len(), max }
        };
        self.blocks.insert(start, block(lower));
        if let Some((middle, _)) = upper.first() {
            self.blocks.insert(middle.clone(), block(upper));
        }
    }

    /// Removes the tombstones whose index is at most `up_to`.
    pub(crate) fn reap(&mut self, up_to: LogIndex) {
        while let Some((index, key)) = self.by_index.get_min().cloned() {
            if index > up_to {
                break;
            }
            self.by_index.remove(&(index, key.clone()));
            self.rows.remove(&key);
            let Some((start, block)) = self.block_of(&key) else { continue };
            let (start, block) = (start.clone(), BlockSummary { rows: block.rows - 1, ..*block });
            match block.rows {
                0 => _ = self.blocks.remove(&start),
                _ => _ = self.blocks.insert(start, block),
            }
        }
    }

    /// Invariant: secondary indexes match the rows.
    fn verify(&self) -> Result<(), String> {
        let by_index: OrdSet<_> =
            self.rows.iter().map(|(key, index)| (*index, key.clone())).collect();
        if by_index != self.by_index {
            return Err("index of tombstones does not follow from their rows".into());
        }
        let mut blocks: BTreeMap<&Bytes, BlockSummary> = BTreeMap::new();
        for (key, index) in &self.rows {
            let (start, _) = self.block_of(key).ok_or("a tombstone is in no block")?;
            let block =
                blocks.entry(start).or_insert(BlockSummary { rows: 0, max: LogIndex::ZERO });
            *block = BlockSummary { rows: block.rows + 1, max: block.max.max(*index) };
        }
        if !blocks.into_iter().eq(self.blocks.iter().map(|(start, block)| (start, *block))) {
            return Err("blocks of tombstones do not follow from their rows".into());
        }
        Ok(())
    }
}

impl TableRecord for TombstoneV1 {
    fn type_name(&self) -> &'static str {
        "Tombstone"
    }

    fn hash_key(&self, hash: &mut RunningHash) {
        hash.bytes(&self.key);
    }

    fn snapshot_bytes(&self) -> usize {
        self.key.len()
    }

    /// Does nothing, because a restore drops all tombstones.
    fn cap_indexes(&mut self, _: LogIndex) {}

    /// Does nothing, because reads depend on the deleted keys and not on their tombstones.
    fn touch(&self, _: &Change, _: &mut AffectedData) {}

    fn put(self, space: &mut Space) -> bool {
        space.tombstones.put(self.key, self.index).is_some()
    }

    fn rows(space: &Space) -> Rows {
        let rows = space.tombstones.rows.clone().into_iter();
        Box::new(rows.map(|(key, index)| TombstoneV1 { key, index }.into()))
    }

    fn verify(space: &Space) -> Result<(), String> {
        space.tombstones.verify()?;
        if space.tombstones.max() > Some(space.indexes.table(Table::Tombstones)) {
            return Err("a tombstone has a higher index than its table".into());
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn key(number: u32) -> Bytes {
        format!("{}/{number:05}", number % 3).into()
    }

    /// Listing a prefix below which 100,000 keys were deleted must not read all their tombstones.
    #[test]
    fn many_deleted_keys_are_looked_at_in_blocks() {
        let mut tombstones = Tombstones::default();
        for number in 0..30_000 {
            tombstones.put(key(number), LogIndex(u64::from(number) + 1));
        }
        tombstones.verify().expect("consistent");
        let blocks = tombstones.blocks.len();
        assert!((30_000 / BLOCK_ROWS_MAX..=2 * 30_000 / BLOCK_ROWS_MAX + 3).contains(&blocks));
        assert!(tombstones.blocks.values().all(|block| block.rows <= BLOCK_ROWS_MAX));
        assert_eq!(tombstones.max_under(b"1/"), LogIndex(29_999));
        tombstones.reap(LogIndex(29_998));
        tombstones.verify().expect("consistent");
        assert_eq!(tombstones.max_under(b"0/"), LogIndex::ZERO);
        assert_eq!(tombstones.max_under(b"2/2999"), LogIndex(30_000));
        tombstones.reap(LogIndex(30_000));
        assert!(tombstones.blocks.is_empty());
    }

    proptest! {
        #![proptest_config(ProptestConfig { cases: 24, ..ProptestConfig::default() })]

        #[test]
        fn blocks_find_what_a_scan_finds(
            first in 0_u32..5_000,
            steps in prop::collection::vec((0_u32..9_000, prop::option::weighted(0.002, 0_u64..3_000)), 1..3_000),
        ) {
            let mut tombstones = Tombstones::default();
            for number in first..first + 1_500 {
                tombstones.put(key(number), LogIndex(1));
            }
            for (at, (number, reap)) in (2_u64..).zip(steps) {
                tombstones.put(key(number), LogIndex(at));
                if let Some(back) = reap {
                    tombstones.reap(LogIndex(at.saturating_sub(back)));
                }
            }
            prop_assert_eq!(tombstones.verify(), Ok(()));
            for prefix in ["", "0", "0/", "1/00", "1/000", "2/0123", "2/01234", "3", "1/9"] {
                let under = tombstones.rows.iter().filter(|(key, _)| key.starts_with(prefix.as_bytes()));
                let wanted = under.map(|(_, index)| *index).max().unwrap_or(LogIndex::ZERO);
                prop_assert_eq!(tombstones.max_under(prefix.as_bytes()), wanted, "{}", prefix);
            }
        }
    }
}

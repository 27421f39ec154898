//! The changes of one topic, in the order of the log.
//!
//! A write only appends. An index of all changes by key would triple the work of a write, because
//! the state is cloned after each batch, so that each insertion and removal copies a path of a large
//! tree. Instead, the changes are cut into immutable segments, and each segment is sorted by key
//! once. A search for keys then needs a few comparisons for each thousand changes.
//!
//! Replicas may cut their segments at different places, so no result may depend on them.

use std::sync::Arc;

use imbl::{OrdMap, Vector};
use model::LogIndex;
use model::range::KeyRangeV1;

use super::change::KeptChange;

/// Maximum number of changes in a segment. Tests use small segments, so that they have many.
const SEGMENT_CHANGES_MAX: usize = if cfg!(test) { 5 } else { 1_024 };
/// Size in bytes at which a segment is closed. Memory is only freed for whole segments.
const SEGMENT_BYTES: u64 = 1 << 20;

/// A queue of changes. A clone is O(1).
#[derive(Debug, Clone, Default)]
pub(crate) struct ChangeLog {
    /// Segments by the index of their last change, and a number that rises with each segment.
    segments: OrdMap<(LogIndex, u64), Arc<Segment>>,
    /// The changes after the last segment.
    open: Vector<KeptChange>,
    open_bytes: u64,
    /// Number of removed changes at the start of the first segment, or else of `open`.
    removed: usize,
    len: u64,
    bytes: u64,
}

#[derive(Debug)]
struct Segment {
    changes: Vec<KeptChange>,
    /// The positions of the changes, sorted by key.
    by_key: Vec<u16>,
}

impl ChangeLog {
    /// Number of changes.
    pub(crate) fn len(&self) -> u64 {
        self.len
    }

    /// Sum of the sizes of the changes.
    pub(crate) fn bytes(&self) -> u64 {
        self.bytes
    }

    pub(super) fn push(&mut self, change: KeptChange) {
        let index = change.index;
        self.len += 1;
        self.bytes += change.bytes;
        self.open_bytes += change.bytes;
        self.open.push_back(change);
        if self.open.len() >= SEGMENT_CHANGES_MAX || self.open_bytes >= SEGMENT_BYTES {
            let number = self.segments.get_max().map_or(0, |((_, number), _)| number + 1);
            let changes = std::mem::take(&mut self.open).into_iter().collect();
            self.segments.insert((index, number), Arc::new(Segment::new(changes)));
            self.open_bytes = 0;
        }
    }

    pub(super) fn first(&self) -> Option<&KeptChange> {
        match self.segments.get_min() {
            Some((_, segment)) => segment.changes.get(self.removed),
            None => self.open.get(self.removed),
        }
    }

    pub(super) fn remove_first(&mut self) {
        let Some(bytes) = self.first().map(|change| change.bytes) else { return };
        self.len -= 1;
        self.bytes -= bytes;
        self.removed += 1;
        let first = self.segments.get_min().map(|(key, segment)| (*key, segment.changes.len()));
        if let Some((key, _)) = first.filter(|(_, len)| *len == self.removed) {
            self.segments.remove(&key);
            self.removed = 0;
        }
    }

    /// Returns the changes above an index in the order of the log, for keys in these ranges, or for
    /// all rows if there are no ranges. No change above the index may have been removed.
    pub(crate) fn after<'a>(
        &'a self,
        index: LogIndex,
        ranges: &[KeyRangeV1],
    ) -> impl Iterator<Item = &'a KeptChange> {
        let segments = self.segments.range((index, u64::MAX)..);
        let closed = segments.flat_map(move |(_, segment)| segment.after(index, ranges));
        let newer = self.open.iter().rev().take_while(|change| change.index > index);
        let is_wanted = |change: &&KeptChange| {
            ranges.is_empty() || ranges.iter().any(|range| range.contains(change.key()))
        };
        let open: Vec<&KeptChange> = newer.filter(is_wanted).collect();
        closed.chain(open.into_iter().rev())
    }

    /// Returns all changes in order, from an O(1) copy.
    pub(super) fn rows(&self) -> impl Iterator<Item = KeptChange> + Send + use<> {
        let closed = self.segments.clone().into_iter().flat_map(|(_, all)| all.changes.clone());
        closed.chain(self.open.clone()).skip(self.removed)
    }
}

impl Segment {
    fn new(changes: Vec<KeptChange>) -> Self {
        let mut keys: Vec<(&[u8], u16)> = changes.iter().map(KeptChange::key).zip(0..).collect();
        // Only the changes of the key-value table have keys.
        if keys.iter().any(|(key, _)| !key.is_empty()) {
            keys.sort_unstable();
        }
        let by_key = keys.into_iter().map(|(_, position)| position).collect();
        Self { changes, by_key }
    }

    /// Like [`ChangeLog::after`].
    fn after(&self, index: LogIndex, ranges: &[KeyRangeV1]) -> Vec<&KeptChange> {
        let first = self.changes.partition_point(|change| change.index <= index);
        if ranges.is_empty() {
            return self.changes[first..].iter().collect();
        }
        let key = |position: &u16| self.changes[usize::from(*position)].key();
        let mut positions: Vec<usize> = Vec::new();
        for range in ranges {
            let start = self.by_key.partition_point(|position| key(position) < &range.start[..]);
            let inside = self.by_key[start..].iter().take_while(|at| range.contains(key(at)));
            positions.extend(inside.map(|at| usize::from(*at)).filter(|at| *at >= first));
        }
        positions.sort_unstable();
        positions.dedup();
        positions.into_iter().map(|position| &self.changes[position]).collect()
    }
}

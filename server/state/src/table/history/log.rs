//! A queue of changes in the order of the log: those of one topic, of undo, or of the timeline.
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

/// Maximum number of changes in a segment. Tests use small segments, so that they have many.
const SEGMENT_CHANGES_MAX: usize = if cfg!(test) { 5 } else { 1_024 };
/// Size in bytes at which a segment is closed. Memory is only freed for whole segments.
const SEGMENT_BYTES: u64 = 1 << 20;

/// A change in a [`ChangeLog`].
pub(crate) trait LoggedChange: Clone + Send + Sync {
    /// The index of its log entry.
    fn index(&self) -> LogIndex;
    /// The size that counts towards the limit of its log.
    fn bytes(&self) -> u64;
    /// The key that has changed, or the service of an event. It is empty for other rows.
    fn key(&self) -> &[u8];
}

/// A queue of changes. A clone is O(1).
#[derive(Debug, Clone)]
pub(crate) struct ChangeLog<C> {
    /// Segments by the index of their last change, and a number that rises with each segment.
    segments: OrdMap<(LogIndex, u64), Arc<Segment<C>>>,
    /// The changes after the last segment.
    open: Vector<C>,
    open_bytes: u64,
    /// Number of removed changes at the start of the first segment, or else of `open`.
    removed: usize,
    len: u64,
    bytes: u64,
}

#[derive(Debug)]
struct Segment<C> {
    changes: Vec<C>,
    /// The positions of the changes, sorted by key.
    by_key: Vec<u16>,
    bytes: u64,
}

impl<C> Default for ChangeLog<C> {
    fn default() -> Self {
        let open = Vector::new();
        Self { segments: OrdMap::new(), open, open_bytes: 0, removed: 0, len: 0, bytes: 0 }
    }
}

impl<C: LoggedChange> ChangeLog<C> {
    /// Number of changes.
    pub(crate) fn len(&self) -> u64 {
        self.len
    }

    /// Sum of the sizes of the changes.
    pub(crate) fn bytes(&self) -> u64 {
        self.bytes
    }

    pub(crate) fn push(&mut self, change: C) {
        self.len += 1;
        self.bytes += change.bytes();
        self.open_bytes += change.bytes();
        self.open.push_back(change);
        if self.open.len() >= SEGMENT_CHANGES_MAX || self.open_bytes >= SEGMENT_BYTES {
            self.close();
        }
    }

    /// Turns the changes after the last segment into a segment.
    fn close(&mut self) {
        let changes = std::mem::take(&mut self.open).into_iter().collect();
        let bytes = std::mem::take(&mut self.open_bytes);
        self.add_segment(Arc::new(Segment::new(changes, bytes)));
    }

    fn add_segment(&mut self, segment: Arc<Segment<C>>) {
        let Some(index) = segment.changes.last().map(C::index) else { return };
        let number = self.segments.get_max().map_or(0, |((_, number), _)| number + 1);
        self.segments.insert((index, number), segment);
    }

    /// Replaces the changes for which `is_wanted` is true, or removes them. It looks at all changes, but
    /// copies only the segments that change or are small.
    pub(crate) fn replace(
        &mut self,
        is_wanted: impl Fn(&C) -> bool,
        mut replace: impl FnMut(&C) -> Option<C>,
    ) {
        let Self { segments, open, mut removed, .. } = std::mem::take(self);
        let mut edited = |old: &C| if is_wanted(old) { replace(old) } else { Some(old.clone()) };

        for (_, segment) in segments {
            if removed == 0 && segment.is_large() && !segment.changes.iter().any(&is_wanted) {
                self.close();
                self.len += segment.changes.len() as u64;
                self.bytes += segment.bytes;
                self.add_segment(segment);
            } else {
                let kept = segment.changes.iter().skip(std::mem::take(&mut removed));
                kept.filter_map(&mut edited).for_each(|change| self.push(change));
            }
        }
        open.iter().skip(removed).filter_map(edited).for_each(|change| self.push(change));
    }

    /// Returns all changes in order.
    pub(crate) fn iter(&self) -> impl DoubleEndedIterator<Item = &C> {
        let first = self.segments.get_min().map(|(key, _)| *key);
        let closed = self.segments.iter().flat_map(move |(key, segment)| {
            &segment.changes[if Some(*key) == first { self.removed } else { 0 }..]
        });
        closed.chain(self.open.iter().skip(if first.is_none() { self.removed } else { 0 }))
    }

    pub(crate) fn first(&self) -> Option<&C> {
        match self.segments.get_min() {
            Some((_, segment)) => segment.changes.get(self.removed),
            None => self.open.get(self.removed),
        }
    }

    /// Returns the index of the last change that was added; 0 if there is none.
    pub(crate) fn last_index(&self) -> LogIndex {
        let closed = || self.segments.get_max().map(|((index, _), _)| *index);
        self.open.back().map(C::index).or_else(closed).unwrap_or_default()
    }

    pub(crate) fn remove_first(&mut self) {
        let Some(bytes) = self.first().map(C::bytes) else { return };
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
    ) -> impl Iterator<Item = &'a C> {
        let segments = self.segments.range((index, u64::MAX)..);
        let closed = segments.flat_map(move |(_, segment)| segment.after(index, ranges));
        let newer = self.open.iter().rev().take_while(|change| change.index() > index);
        let is_wanted = |change: &&C| {
            ranges.is_empty() || ranges.iter().any(|range| range.contains(change.key()))
        };
        let open: Vec<&C> = newer.filter(is_wanted).collect();
        closed.chain(open.into_iter().rev())
    }

    /// Returns all changes in order, from an O(1) copy.
    pub(crate) fn rows(&self) -> impl Iterator<Item = C> + Send + use<C> {
        let closed = self.segments.clone().into_iter().flat_map(|(_, all)| all.changes.clone());
        closed.chain(self.open.clone()).skip(self.removed)
    }
}

impl<C: LoggedChange> Segment<C> {
    fn new(changes: Vec<C>, bytes: u64) -> Self {
        let mut keys: Vec<(&[u8], u16)> = changes.iter().map(C::key).zip(0..).collect();
        // The changes of most tables have no keys.
        if keys.iter().any(|(key, _)| !key.is_empty()) {
            keys.sort_unstable();
        }
        let by_key = keys.into_iter().map(|(_, position)| position).collect();
        Self { changes, by_key, bytes }
    }

    fn is_large(&self) -> bool {
        self.changes.len() >= SEGMENT_CHANGES_MAX / 2 || self.bytes >= SEGMENT_BYTES / 2
    }

    /// Like [`ChangeLog::after`].
    fn after(&self, index: LogIndex, ranges: &[KeyRangeV1]) -> Vec<&C> {
        let first = self.changes.partition_point(|change| change.index() <= index);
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

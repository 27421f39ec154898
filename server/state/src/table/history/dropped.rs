//! A summary of the changes of keys that the history no longer has. With it, a watch from before the
//! history can continue if none of them concerned its range.
//!
//! A key's modify index shows its last put, so only deletions need a record. These are kept as spans of
//! keys. If there are too many, the closest ones are joined. That can end a watch without need, but
//! never hides a change.

use std::ops::Bound;

use bytes::Bytes;
use imbl::OrdMap;
use model::LogIndex;
use model::history::TopicV1;
use model::range::KeyRangeV1;
use serde::{Deserialize, Serialize};

use super::change::KeptChange;
use crate::kv_row::KvRow;
use crate::state::Space;

/// Maximum number of spans. Snapshots depend on this number and the next one, so neither can change.
const SPANS_MAX: usize = if cfg!(test) { 8 } else { 2_048 };
/// Number of bytes of a key that the bounds of a span keep.
const BOUND_BYTES_MAX: usize = if cfg!(test) { 3 } else { 128 };

/// The summary of the changes from an index up to the beginning of the history.
#[derive(Debug, Clone, Default)]
pub(crate) struct DroppedChanges {
    /// The summary covers the changes above this index.
    since: LogIndex,
    /// A restore has discarded the revisions between these two.
    discarded: (LogIndex, LogIndex),
    /// Disjoint spans by their last key, each with its first key and the index of its last deletion.
    spans: OrdMap<Bytes, (Bytes, LogIndex)>,
}

/// [`DroppedChanges`] in a snapshot.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct DroppedChangesV1 {
    since: LogIndex,
    discarded: (LogIndex, LogIndex),
    spans: Vec<(Bytes, (Bytes, LogIndex))>,
}

impl DroppedChanges {
    pub(super) fn new(since: LogIndex) -> Self {
        Self { since, ..Self::default() }
    }

    /// Returns the summary after a restore, which has replaced `before` and made `restored` of
    /// `archived`. Returns `None` if no watch can continue.
    pub(crate) fn after_restore(
        before: Option<&Space>,
        archived: &Space,
        restored: &Space,
    ) -> Option<Self> {
        archived.history.topic(TopicV1::Kv).require_on().ok()?;
        let (last, index) = (archived.revision(TopicV1::Kv), restored.revision(TopicV1::Kv));
        let own = before.map_or(LogIndex(1), |space| space.revision(TopicV1::Kv));
        let mut summary = Self { discarded: (last.max(own), index), ..Self::default() };
        summary.add_history(archived);
        summary.add_differences(archived, restored, index)?;
        // A watch up to the revision `own` may have seen the keys that the restore replaces.
        let above_own = LogIndex(own.0.saturating_add(1));
        match before.filter(|_| own >= last) {
            Some(before) => {
                summary.add_history(before);
                summary.add_differences(before, restored, above_own)?;
            }
            None => summary.since = summary.since.max(above_own),
        }
        Some(summary)
    }

    /// Whether the summary knows all changes after an index.
    pub(crate) fn covers(&self, after: LogIndex) -> bool {
        after >= self.since && (after <= self.discarded.0 || after >= self.discarded.1)
    }

    /// Whether a key of the range may have been deleted after an index.
    pub(crate) fn has_deletion(&self, range: &KeyRangeV1, after: LogIndex) -> bool {
        let is_reached = |first: &[u8]| match range.bounds().1 {
            Bound::Included(end) => first <= end,
            Bound::Excluded(end) => first < end,
            Bound::Unbounded => true,
        };
        let mut spans =
            self.spans_from(&range.start).take_while(|(_, (first, _))| is_reached(first));
        spans.any(|(_, (_, index))| *index > after)
    }

    /// Records a change that leaves the history.
    pub(super) fn add(&mut self, change: &KeptChange) {
        if let [Some(row), None] = change.key_rows() {
            self.add_key(row.key(), change.index);
        }
    }

    /// Records all changes that a namespace knows of.
    fn add_history(&mut self, space: &Space) {
        let history = space.history.topic(TopicV1::Kv);
        let since = match &history.dropped {
            Some(dropped) => dropped.since.max(dropped.discarded.1),
            None if history.is_on() => history.row.oldest,
            None => space.revision(TopicV1::Kv),
        };
        self.since = self.since.max(since);
        for (last, (first, index)) in history.dropped.iter().flat_map(|dropped| &dropped.spans) {
            self.add_span(first.clone(), last.clone(), *index);
        }
        history.log.rows().for_each(|change| self.add(&change));
    }

    /// Treats the keys that differ as deleted at an index. Returns `None` if there are too many.
    fn add_differences(&mut self, one: &Space, other: &Space, index: LogIndex) -> Option<()> {
        let (mut left, mut right) = (one.kv.iter().peekable(), other.kv.iter().peekable());
        let mut remaining = 16 * SPANS_MAX;
        while let Some(key) =
            left.peek().into_iter().chain(right.peek()).copied().map(KvRow::key).min()
        {
            if left.next_if(|row| row.key() == key) != right.next_if(|row| row.key() == key) {
                remaining = remaining.checked_sub(1)?;
                self.add_key(key, index);
            }
        }
        Some(())
    }

    fn add_key(&mut self, key: &[u8], index: LogIndex) {
        let key = Bytes::copy_from_slice(bound(key));
        self.add_span(key.clone(), key, index);
    }

    fn add_span(&mut self, mut first: Bytes, mut last: Bytes, mut index: LogIndex) {
        let overlapping = self.spans_from(&first).take_while(|(_, (start, _))| *start <= last);
        let overlapping: Vec<_> =
            overlapping.map(|(end, span)| (end.clone(), span.clone())).collect();
        for (end, (start, deleted)) in overlapping {
            self.spans.remove(&end);
            (first, last, index) = (first.min(start), last.max(end), index.max(deleted));
        }
        self.spans.insert(last, (first, index));
        if self.spans.len() > SPANS_MAX {
            self.join_closest();
        }
    }

    /// Halves the number of spans. Joins the neighbours with the longest common prefixes, so that the
    /// deletions below a busy prefix do not spread to others.
    fn join_closest(&mut self) {
        let neighbours = self.spans.keys().zip(self.spans.iter().skip(1));
        let gaps = neighbours.map(|(end, (next_end, (next_start, _)))| {
            let common = end.iter().zip(next_start.iter()).take_while(|(a, b)| a == b).count();
            (common, end.clone(), next_end.clone())
        });
        let mut gaps: Vec<_> = gaps.collect();
        gaps.sort_unstable();
        let mut closest = gaps.split_off(SPANS_MAX / 2);
        closest.sort_unstable_by(|a, b| a.1.cmp(&b.1));
        for (_, end, next_end) in closest {
            if let Some((first, index)) = self.spans.remove(&end)
                && let Some(next) = self.spans.get_mut(&next_end)
            {
                *next = (first, index.max(next.1));
            }
        }
    }

    /// Returns the spans that do not end before a key.
    fn spans_from<'a>(
        &'a self,
        key: &'a [u8],
    ) -> impl Iterator<Item = (&'a Bytes, &'a (Bytes, LogIndex))> {
        self.spans.range::<_, [u8]>((Bound::Included(bound(key)), Bound::Unbounded))
    }
}

fn bound(key: &[u8]) -> &[u8] {
    key.get(..BOUND_BYTES_MAX).unwrap_or(key)
}

impl From<DroppedChanges> for DroppedChangesV1 {
    fn from(DroppedChanges { since, discarded, spans }: DroppedChanges) -> Self {
        Self { since, discarded, spans: spans.into_iter().collect() }
    }
}

impl From<DroppedChangesV1> for DroppedChanges {
    fn from(DroppedChangesV1 { since, discarded, spans }: DroppedChangesV1) -> Self {
        Self { since, discarded, spans: spans.into_iter().collect() }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn no_deletion_is_forgotten(
            keys in prop::collection::vec("[a-d]{1,5}", 1..60),
            start in "[a-d]{1,5}",
            end in "[a-d]{0,5}",
        ) {
            let (mut summary, range) = (DroppedChanges::default(), KeyRangeV1::with_end(start.into(), end.into()));
            keys.iter().zip(1..).for_each(|(key, index)| summary.add_key(key.as_bytes(), LogIndex(index)));
            prop_assert!(summary.spans.len() <= SPANS_MAX);
            for (key, before) in keys.into_iter().zip((0..).map(LogIndex)) {
                prop_assert!(!range.contains(key.as_bytes()) || summary.has_deletion(&range, before));
                prop_assert!(summary.has_deletion(&KeyRangeV1::key(key), before));
            }
        }
    }

    #[test]
    fn deletions_below_busy_prefixes_leave_the_keys_between_them_alone() {
        let mut summary = DroppedChanges::default();
        for number in 0..100 {
            for prefix in ["a", "z"] {
                summary.add_key(format!("{prefix}{number}").as_bytes(), LogIndex(9));
            }
        }
        assert!(!summary.has_deletion(&KeyRangeV1::prefix("m"), LogIndex(1)));
    }
}

//! The keys of a range as they were at an index: the live rows, with the later changes undone.

use std::cmp::Ordering;
use std::collections::BTreeMap;

use model::LogIndex;
use model::history::TopicV1;
use model::range::{KeyRangeV1, RangeRejectionV1};

use crate::kv_row::KvRow;
use crate::state::Space;
use crate::table::LoggedChange as _;

/// A search of the history counts as one visited row for this many of its changes.
const CHANGES_PER_VISIT: u64 = 64;

/// A range of keys at an index.
pub(crate) struct PastKeys<'a> {
    space: &'a Space,
    range: &'a KeyRangeV1,
    /// The keys that have changed since, each with the row that it had.
    changed: BTreeMap<&'a [u8], Option<&'a KvRow>>,
    /// Number of rows that the search for these keys has visited.
    pub(super) visited: usize,
}

/// Fails unless new requests can read the keys as they were at this index.
pub(crate) fn require_kept(space: &Space, index: LogIndex) -> Result<(), RangeRejectionV1> {
    let history = space.history.topic(TopicV1::Kv);
    let oldest = history.row.oldest.max(history.row.compacted);
    if index >= space.last_change(TopicV1::Kv) {
        Ok(())
    } else if index < oldest {
        Err(RangeRejectionV1::TooOld { oldest })
    } else {
        history.require_on()
    }
}

impl<'a> PastKeys<'a> {
    /// `index` must have passed [`require_kept`]. `None` stands for now.
    pub(crate) fn new(space: &'a Space, range: &'a KeyRangeV1, index: Option<LogIndex>) -> Self {
        let mut keys = Self { space, range, changed: BTreeMap::new(), visited: 0 };
        if let Some(index) = index.filter(|index| *index < space.last_change(TopicV1::Kv)) {
            let log = &space.history.topic(TopicV1::Kv).log;
            keys.visited = (log.len() / CHANGES_PER_VISIT) as usize;
            let needed = if range.is_single() { 1 } else { usize::MAX };
            for change in log.after(index, std::slice::from_ref(range)).take(needed) {
                let [before, _] = change.key_rows();
                keys.changed.entry(change.key()).or_insert(before);
                keys.visited += 1;
            }
        }
        keys
    }

    /// Returns the number of keys. Does not load the rows that have not changed since.
    pub(super) fn count(&self) -> usize {
        let live = &self.space.kv;
        let then = self.changed.values().flatten().count();
        let now = self.changed.keys().filter(|key| live.get(key).is_some()).count();
        live.in_range(self.range).count() + then - now
    }

    /// Returns the rows by key.
    pub(crate) fn into_rows(self) -> impl Iterator<Item = &'a KvRow> {
        let mut live = self.space.kv.in_range(self.range).peekable();
        let mut changed = self.changed.into_iter().peekable();
        std::iter::from_fn(move || {
            loop {
                let Some((key, _)) = changed.peek() else { return live.next() };
                match live.peek().map(|row| row.key().cmp(key)) {
                    Some(Ordering::Less) => return live.next(),
                    Some(Ordering::Equal) => _ = live.next(),
                    Some(Ordering::Greater) | None => {}
                }
                if let Some((_, Some(row))) = changed.next() {
                    return Some(row);
                }
            }
        })
    }
}

//! Checks that streams deliver every change once and in order, and that reads of the past return
//! what was there. The changes to compare with come from applying the log, not from the history.

use std::collections::BTreeMap;
use std::sync::Arc;

use model::history::{ChangeBatch, ChangeEntry, RowChange, RowVersions, TopicV1};
use model::range::KeyRangeV1;
use model::row::KvV1;
use model::{DEFAULT_NAMESPACE, LogIndex};
use state::{Change, Row, State, Table};

/// A server's statement to a client about the history of keys.
pub(crate) enum Claim {
    /// The stream with this number got the changes of these ranges after an index.
    Changes { stream: usize, ranges: Vec<KeyRangeV1>, after: LogIndex, batch: ChangeBatch },
    /// The changes after this index are no longer available.
    TooOld(LogIndex),
    /// The range had these rows at an index.
    Past { index: LogIndex, range: KeyRangeV1, rows: Vec<Arc<KvV1>> },
}

#[derive(Default)]
pub(crate) struct Streams {
    /// All changes of keys, by log entry.
    made: BTreeMap<LogIndex, Vec<RowVersions<KvV1>>>,
    /// Each claim waits until the reference copy has applied the entry with this index.
    waiting: Vec<(LogIndex, Claim)>,
    /// The index that each stream has reached.
    reached: BTreeMap<usize, LogIndex>,
}

fn is_in(rows: &RowVersions<KvV1>, ranges: &[KeyRangeV1]) -> bool {
    let key = rows.latest().map_or(&[][..], |row| &row.key[..]);
    ranges.is_empty() || ranges.iter().any(|range| range.contains(key))
}

impl Streams {
    /// Records a claim, which can be judged once the entry with this index is known.
    pub(crate) fn claim(&mut self, needs: LogIndex, claim: Claim) {
        self.waiting.push((needs, claim));
    }

    /// Records a change of the reference copy.
    pub(super) fn see(&mut self, change: &Change) {
        if change.table == Table::Kv {
            let [before, after] = [&change.before, &change.after].map(|row| match row {
                Some(Row::Kv(row)) => Some(row.unpack_shared()),
                _ => None,
            });
            self.made.entry(change.index).or_default().push(RowVersions { before, after });
        }
    }

    /// Judges the claims for which the reference copy has come far enough.
    pub(super) fn judge(&mut self, reference: &State) -> Result<(), String> {
        let is_due = |(needs, _): &mut (LogIndex, Claim)| *needs <= reference.applied();
        let due: Vec<_> = self.waiting.extract_if(.., is_due).collect();
        due.into_iter().try_for_each(|(_, claim)| self.judge_one(claim, reference))
    }

    fn judge_one(&mut self, claim: Claim, reference: &State) -> Result<(), String> {
        match claim {
            Claim::Changes { stream, ranges, after, batch } => {
                let complete = batch.complete.max(after);
                self.reached.insert(stream, complete);
                let wanted = self.entries(after, complete, &ranges);
                let fault = match batch.entries.first() {
                    _ if batch.entries == wanted => return Ok(()),
                    Some(first) if first.index <= after => "repeats a change",
                    _ => "misses or alters a change",
                };
                Err(format!("a stream {fault}: after {after} it got {batch:?}, not {wanted:?}"))
            }
            Claim::TooOld(after) => {
                let oldest = reference.history_status(DEFAULT_NAMESPACE, TopicV1::Kv).oldest;
                match after < oldest {
                    true => Ok(()),
                    false => {
                        Err(format!("a stream cannot resume after {after}, but {oldest} is kept"))
                    }
                }
            }
            Claim::Past { index, range, rows } => {
                let changes = self.made.range(..=index).flat_map(|(_, changes)| changes);
                let latest = changes.filter_map(|it| Some((&it.latest()?.key, it.after.as_ref())));
                let keys: BTreeMap<_, _> = latest.filter(|(key, _)| range.contains(key)).collect();
                match keys.values().flatten().copied().eq(&rows) {
                    true => Ok(()),
                    false => Err(format!("the past differs: {rows:?} at {index}, not {keys:?}")),
                }
            }
        }
    }

    fn entries(&self, after: LogIndex, last: LogIndex, ranges: &[KeyRangeV1]) -> Vec<ChangeEntry> {
        let entries = self.made.range(after..=last).filter(|(index, _)| **index > after);
        let entries = entries.map(|(index, changes)| {
            let changes = changes.iter().filter(|rows| is_in(rows, ranges));
            ChangeEntry { index: *index, changes: changes.cloned().map(RowChange::Key).collect() }
        });
        entries.filter(|entry| !entry.changes.is_empty()).collect()
    }

    /// Checks at the end of a run that `count` streams have got the last change of a range.
    pub(crate) fn judge_end(&self, count: usize, range: KeyRangeV1) -> Result<(), String> {
        let last = self.entries(LogIndex::ZERO, LogIndex(u64::MAX), &[range]).pop();
        let last = last.map_or(LogIndex::ZERO, |entry| entry.index);
        match self.reached.values().filter(|reached| **reached >= last).count() == count {
            true => Ok(()),
            false => Err(format!("a stream is stuck before entry {last}: {:?}", self.reached)),
        }
    }
}

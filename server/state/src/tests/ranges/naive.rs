//! A naive model of the keys that keeps a whole copy of them for every revision.

use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use model::LogIndex;
use model::history::{ChangeEntry, RowChange, RowVersions};
use model::range::{
    ComparedFieldV1, ComparisonV1, KeyRangeV1, PutLeaseV1, RangeContentV1, RangePutV1, RangeReadV1,
    RangeRejectionV1, RangeRowsV1, RangeStepV1, RangeTxnOutcomeV1, RangeTxnV1, RelationV1,
    SortFieldV1, StepResultV1,
};
use model::row::KvV1;

use super::RangeResult;

type Keys = BTreeMap<Bytes, Arc<KvV1>>;

#[derive(Clone, Default)]
pub(super) struct NaiveKeys {
    pub(super) keys: Keys,
    pub(super) leases: BTreeSet<u64>,
    /// The keys after each log entry that has changed them.
    copies: BTreeMap<LogIndex, Keys>,
    pub(super) entries: Vec<ChangeEntry>,
}

impl NaiveKeys {
    pub(super) fn revision(&self) -> LogIndex {
        self.copies.last_key_value().map_or(LogIndex(1), |(index, _)| *index)
    }

    /// Makes an index the revision.
    pub(super) fn mark(&mut self, index: LogIndex) {
        self.copies.insert(index, self.keys.clone());
    }

    pub(super) fn at(&self, index: LogIndex) -> Keys {
        self.copies.range(..=index).next_back().map(|(_, keys)| keys.clone()).unwrap_or_default()
    }

    pub(super) fn change(&mut self, index: LogIndex, key: &Bytes, after: Option<Arc<KvV1>>) {
        let before = match &after {
            Some(row) => self.keys.insert(key.clone(), Arc::clone(row)),
            None => self.keys.remove(key),
        };
        if self.entries.last().is_none_or(|entry| entry.index < index) {
            self.entries.push(ChangeEntry { index, changes: Vec::new() });
        }
        let entry = self.entries.last_mut().expect("one");
        entry.changes.push(RowChange::Key(RowVersions { before, after }));
        self.mark(index);
    }

    pub(super) fn delete(
        &mut self,
        index: LogIndex,
        is_gone: &dyn Fn(&KvV1) -> bool,
    ) -> Vec<Arc<KvV1>> {
        let rows: Vec<_> = self.keys.values().filter(|row| is_gone(row)).cloned().collect();
        rows.iter().for_each(|row| self.change(index, &row.key, None));
        rows
    }

    pub(super) fn put(
        &mut self,
        index: LogIndex,
        put: &RangePutV1,
    ) -> RangeResult<Option<Arc<KvV1>>> {
        let old = self.keys.get(&put.key).cloned();
        let kept = || old.clone().ok_or(RangeRejectionV1::KeyNotFound);
        let lease = match put.lease {
            PutLeaseV1::Detach => None,
            PutLeaseV1::Keep => kept()?.lease,
            PutLeaseV1::Attach(id) if self.leases.contains(&id) => Some(id),
            PutLeaseV1::Attach(_) => return Err(RangeRejectionV1::LeaseNotFound),
        };
        let row = KvV1 {
            key: put.key.clone(),
            value: match &put.value {
                Some(value) => value.clone(),
                None => kept()?.value.clone(),
            },
            flags: 0,
            lock_index: 0,
            session: None,
            version: old.as_ref().map_or(0, |old| old.version) + 1,
            lease,
            create_index: old.as_ref().map_or(index, |old| old.create_index),
            modify_index: index,
        };
        self.change(index, &put.key, Some(Arc::new(row)));
        Ok(old)
    }

    /// Runs a transaction. `before` is the model before the outermost one, and can be read back to
    /// the revision `oldest`. After an error, `self` is useless.
    pub(super) fn txn(
        &mut self,
        (index, before, oldest): (LogIndex, &Self, LogIndex),
        txn: &RangeTxnV1,
    ) -> RangeResult<RangeTxnOutcomeV1> {
        let succeeded = txn.comparisons.iter().all(|comparison| holds(&before.keys, comparison));
        let mut results = Vec::new();
        for step in if succeeded { &txn.success } else { &txn.failure } {
            results.push(match step {
                RangeStepV1::Txn(nested) => {
                    StepResultV1::Txn(self.txn((index, before, oldest), nested)?)
                }
                RangeStepV1::Put(put) => {
                    let previous = self.put(index, put)?.filter(|_| put.returns_previous);
                    StepResultV1::Put { revision: index, previous }
                }
                RangeStepV1::Delete(delete) => {
                    let mut previous = self.delete(index, &|row| delete.range.contains(&row.key));
                    let deleted = previous.len() as u64;
                    previous.retain(|_| delete.returns_previous);
                    StepResultV1::Delete { revision: self.revision(), deleted, previous }
                }
                RangeStepV1::Read(read) => {
                    let keys = match (read.revision, before.revision()) {
                        (LogIndex::ZERO, _) => self.keys.clone(),
                        (at, newest) if at > newest => {
                            return Err(RangeRejectionV1::Future { newest });
                        }
                        (at, _) if at < oldest => return Err(RangeRejectionV1::TooOld { oldest }),
                        (at, _) => before.at(at),
                    };
                    StepResultV1::Read(read_rows(&keys, read, self.revision()))
                }
            });
        }
        Ok(RangeTxnOutcomeV1 { revision: self.revision(), succeeded, results })
    }
}

/// Gives all nested outcomes the revision of the outermost one.
pub(super) fn spread_revision(outcome: &mut RangeTxnOutcomeV1) {
    for result in &mut outcome.results {
        if let StepResultV1::Txn(nested) = result {
            nested.revision = outcome.revision;
            spread_revision(nested);
        }
    }
}

fn within(keys: &Keys, range: &KeyRangeV1) -> Vec<Arc<KvV1>> {
    keys.values().filter(|row| range.contains(&row.key)).cloned().collect()
}

fn holds(keys: &Keys, comparison: &ComparisonV1) -> bool {
    let order = |row: Option<&KvV1>| {
        let number = |field: fn(&KvV1) -> u64| row.map_or(0, field) as i64;
        Some(match &comparison.field {
            ComparedFieldV1::Value(given) => row?.value.cmp(given),
            ComparedFieldV1::Version(given) => number(|row| row.version).cmp(given),
            ComparedFieldV1::CreateIndex(given) => number(|row| row.create_index.0).cmp(given),
            ComparedFieldV1::ModifyIndex(given) => number(|row| row.modify_index.0).cmp(given),
            ComparedFieldV1::Lease(given) => number(|row| row.lease.unwrap_or(0)).cmp(given),
        })
    };
    let allowed: &[Ordering] = match comparison.relation {
        RelationV1::Equal => &[Ordering::Equal],
        RelationV1::Greater => &[Ordering::Greater],
        RelationV1::Less => &[Ordering::Less],
        RelationV1::NotEqual => &[Ordering::Less, Ordering::Greater],
    };
    let fits = |row: Option<&KvV1>| order(row).is_some_and(|order| allowed.contains(&order));
    let rows = within(keys, &comparison.range);
    if rows.is_empty() { fits(None) } else { rows.iter().all(|row| fits(Some(row))) }
}

fn read_rows(keys: &Keys, read: &RangeReadV1, revision: LogIndex) -> RangeRowsV1 {
    let mut rows = within(keys, &read.range);
    let count = rows.len() as u64;
    rows.retain(|row| {
        let filters = [(read.created, row.create_index), (read.modified, row.modify_index)];
        read.content != RangeContentV1::CountOnly
            && filters.iter().all(|(bounds, index)| {
                let index = index.0 as i64;
                (bounds.min == 0 || index >= bounds.min) && (bounds.max == 0 || index <= bounds.max)
            })
    });
    rows.sort_by(|a, b| {
        let order = match read.sort {
            SortFieldV1::Key => a.key.cmp(&b.key),
            SortFieldV1::Value => a.value.cmp(&b.value),
            SortFieldV1::Version => a.version.cmp(&b.version),
            SortFieldV1::CreateIndex => a.create_index.cmp(&b.create_index),
            SortFieldV1::ModifyIndex => a.modify_index.cmp(&b.modify_index),
        };
        if read.descending { order.reverse() } else { order }
    });
    let more = read.limit > 0 && rows.len() as u64 > read.limit;
    if more {
        rows.truncate(read.limit as usize);
    }
    if read.content == RangeContentV1::KeysOnly {
        rows.iter_mut().for_each(|row| Arc::make_mut(row).value = Bytes::new());
    }
    RangeRowsV1 { revision, rows, more, count }
}

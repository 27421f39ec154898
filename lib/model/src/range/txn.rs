//! The transaction on ranges of keys, and its parts.

use std::cell::Cell;

use bytes::Bytes;
use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize};

use super::{KeyRangeV1, NESTING_MAX};
use crate::acl::Access;
use crate::id::LogIndex;

/// Runs `success` if all comparisons hold, and else `failure`. All comparisons, also those of nested
/// transactions, see the keys as they were before the transaction. Each step sees the writes of the
/// earlier ones. If a step is rejected, nothing changes.
///
/// The first transaction that changes a key turns the history of keys on, unless it is forbidden.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct RangeTxnV1 {
    /// The conditions.
    pub comparisons: Vec<ComparisonV1>,
    /// The steps if all conditions hold.
    pub success: Vec<RangeStepV1>,
    /// The steps if a condition does not hold.
    pub failure: Vec<RangeStepV1>,
}

/// A step of a transaction.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum RangeStepV1 {
    /// Read keys.
    Read(RangeReadV1),
    /// Write a key.
    Put(RangePutV1),
    /// Delete keys.
    Delete(RangeDeleteV1),
    /// Run a nested transaction.
    Txn(#[serde(deserialize_with = "nested")] RangeTxnV1),
}

/// Holds if the field of every key in the range has the relation to the given value. A range without
/// keys compares like a key whose numbers are 0, and fails every comparison of the value.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct ComparisonV1 {
    /// The keys to compare.
    pub range: KeyRangeV1,
    /// How the stored field must relate to the given one.
    pub relation: RelationV1,
    /// The field, with the given value.
    pub field: ComparedFieldV1,
}

/// The relation of a stored field to the given one.
#[expect(missing_docs, reason = "the names say it")]
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum RelationV1 {
    Equal,
    Greater,
    Less,
    NotEqual,
}

/// A field of [`KvV1`](crate::row::KvV1), and the value to compare it with. Numbers are signed, as in
/// etcd. A key without a lease has the lease 0.
#[expect(missing_docs, reason = "named like the fields")]
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum ComparedFieldV1 {
    Version(i64),
    CreateIndex(i64),
    ModifyIndex(i64),
    Value(Bytes),
    Lease(i64),
}

/// Takes the keys of a range at a revision, filters them, sorts them, and cuts them to the limit.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct RangeReadV1 {
    /// The keys to read.
    pub range: KeyRangeV1,
    /// The revision at which to read; 0 for the current one.
    pub revision: LogIndex,
    /// Maximum number of rows; 0 for all.
    pub limit: u64,
    /// The field by which rows are sorted. Rows with equal fields are sorted by ascending keys.
    pub sort: SortFieldV1,
    /// Whether the highest field comes first.
    pub descending: bool,
    /// The contents of the result.
    pub content: RangeContentV1,
    /// Filters rows by their create index.
    pub created: IndexBoundsV1,
    /// Filters rows by their modify index.
    pub modified: IndexBoundsV1,
}

/// A field of [`KvV1`](crate::row::KvV1) by which rows are sorted.
#[expect(missing_docs, reason = "named like the fields")]
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum SortFieldV1 {
    Key,
    Version,
    CreateIndex,
    ModifyIndex,
    Value,
}

/// The data that a read returns in addition to the number of keys.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum RangeContentV1 {
    /// Whole rows.
    Rows,
    /// Rows with empty values.
    KeysOnly,
    /// No rows.
    CountOnly,
}

/// The lowest and the highest index that pass a filter. 0 means that there is no such bound.
#[expect(missing_docs, reason = "the names say it")]
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct IndexBoundsV1 {
    pub min: i64,
    pub max: i64,
}

/// Writes a key, and raises its version even if nothing else changes. The key keeps its flags and
/// its session. As with Consul's plain write, its lock index becomes 0.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct RangePutV1 {
    /// The key.
    pub key: Bytes,
    /// The value. `None` keeps the stored one, and needs an existing key.
    pub value: Option<Bytes>,
    /// The client lease to which the key belongs afterwards.
    pub lease: PutLeaseV1,
    /// Whether the result has the row from before.
    pub returns_previous: bool,
}

/// The effect of a put on the client lease of its key.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum PutLeaseV1 {
    /// The key belongs to no lease afterwards.
    Detach,
    /// The key keeps its lease. It must exist.
    Keep,
    /// The key belongs to the lease with this id, which must exist.
    Attach(u64),
}

/// Deletes the keys of a range.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct RangeDeleteV1 {
    /// The keys to delete.
    pub range: KeyRangeV1,
    /// Whether the result has the deleted rows.
    pub returns_previous: bool,
}

impl RangeTxnV1 {
    /// Creates a transaction with one step and no condition.
    pub fn of(step: RangeStepV1) -> Self {
        Self { success: vec![step], ..Self::default() }
    }

    /// Whether any branch has a put or a deletion.
    pub fn is_write(&self) -> bool {
        self.any_step(&mut |step| matches!(step, RangeStepV1::Put(_) | RangeStepV1::Delete(_)))
    }

    /// Whether `test` is true for a step of any branch, at any depth.
    pub fn any_step<'a>(&'a self, test: &mut dyn FnMut(&'a RangeStepV1) -> bool) -> bool {
        self.success.iter().chain(&self.failure).any(|step| {
            test(step) || matches!(step, RangeStepV1::Txn(nested) if nested.any_step(test))
        })
    }

    /// Lists the ranges that the transaction may read or write, in all branches. The access is
    /// [`Access::Read`] or [`Access::Write`]. A write that returns previous rows is listed with both.
    pub fn accesses(&self) -> Vec<(Access, KeyRangeV1)> {
        fn compared(txn: &RangeTxnV1) -> impl Iterator<Item = (Access, KeyRangeV1)> + '_ {
            txn.comparisons.iter().map(|comparison| (Access::Read, comparison.range.clone()))
        }
        let mut all: Vec<_> = compared(self).collect();
        self.any_step(&mut |step| {
            let (range, writes, reads) = match step {
                RangeStepV1::Read(read) => (read.range.clone(), false, true),
                RangeStepV1::Put(put) => {
                    (KeyRangeV1::key(put.key.clone()), true, put.returns_previous)
                }
                RangeStepV1::Delete(delete) => {
                    (delete.range.clone(), true, delete.returns_previous)
                }
                RangeStepV1::Txn(nested) => {
                    all.extend(compared(nested));
                    return false;
                }
            };
            all.extend(writes.then(|| (Access::Write, range.clone())));
            all.extend(reads.then_some((Access::Read, range)));
            false
        });
        all
    }

    /// Lists the client leases to which the transaction may attach keys, in all branches.
    pub fn leases(&self) -> Vec<u64> {
        let mut ids = Vec::new();
        self.any_step(&mut |step| {
            if let RangeStepV1::Put(RangePutV1 { lease: PutLeaseV1::Attach(id), .. }) = step {
                ids.push(*id);
            }
            false
        });
        ids.sort_unstable();
        ids.dedup();
        ids
    }
}

impl RangeReadV1 {
    /// Creates a read of all current rows of a range, sorted by key.
    pub fn new(range: KeyRangeV1) -> Self {
        Self {
            range,
            revision: LogIndex::ZERO,
            limit: 0,
            sort: SortFieldV1::Key,
            descending: false,
            content: RangeContentV1::Rows,
            created: IndexBoundsV1::default(),
            modified: IndexBoundsV1::default(),
        }
    }
}

impl RangePutV1 {
    /// Creates a put without a lease that returns nothing.
    pub fn new(key: impl Into<Bytes>, value: impl Into<Bytes>) -> Self {
        let (key, value) = (key.into(), Some(value.into()));
        Self { key, value, lease: PutLeaseV1::Detach, returns_previous: false }
    }
}

impl IndexBoundsV1 {
    /// Whether an index passes the filter.
    pub fn contains(self, index: LogIndex) -> bool {
        let index = index.0.cast_signed();
        index >= self.min && (self.max == 0 || index <= self.max)
    }
}

/// Decodes a nested transaction or its outcome, so that received bytes cannot cause unlimited
/// recursion.
pub(super) fn nested<'de, D: Deserializer<'de>, T: Deserialize<'de>>(
    from: D,
) -> Result<T, D::Error> {
    thread_local!(static DEPTH: Cell<usize> = const { Cell::new(0) });
    let depth = DEPTH.get();
    if depth >= NESTING_MAX {
        return Err(D::Error::custom("transactions are nested too deeply"));
    }
    DEPTH.set(depth + 1);
    let decoded = T::deserialize(from);
    DEPTH.set(depth);
    decoded
}

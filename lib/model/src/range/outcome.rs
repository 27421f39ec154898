//! The results of a transaction on ranges, and the reasons for rejecting it or a read of the history.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::txn::nested;
use crate::command::Rejection;
use crate::id::LogIndex;
use crate::row::KvV1;
use crate::rpc::RpcError;

/// The result of a [`RangeTxnV1`](super::RangeTxnV1).
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RangeTxnOutcomeV1 {
    /// The current revision after the transaction: the index of its log entry if it changed a key.
    pub revision: LogIndex,
    /// Whether all comparisons held.
    pub succeeded: bool,
    /// One result for each step of the branch that ran.
    pub results: Vec<StepResultV1>,
}

/// The result of a step. Each `revision` is the current one after the step: that from before the
/// transaction until it has changed a key, and then the transaction's own.
#[expect(missing_docs, reason = "the line above each variant says what its fields are")]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum StepResultV1 {
    /// The rows that a read found.
    Read(RangeRowsV1),
    /// The row from before a put, if it was requested and the key existed.
    Put { revision: LogIndex, previous: Option<Arc<KvV1>> },
    /// The number of deleted keys, and their rows by key if they were requested.
    Delete { revision: LogIndex, deleted: u64, previous: Vec<Arc<KvV1>> },
    /// The outcome of a nested transaction.
    Txn(#[serde(deserialize_with = "nested")] RangeTxnOutcomeV1),
}

/// The result of a [`RangeReadV1`](super::RangeReadV1).
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RangeRowsV1 {
    /// The current revision, also if an earlier one was read.
    pub revision: LogIndex,
    /// The rows, in the requested order.
    pub rows: Vec<Arc<KvV1>>,
    /// Whether the limit has cut off rows.
    pub more: bool,
    /// Number of keys in the range at the revision that was read, regardless of limit and filters.
    pub count: u64,
}

/// Reasons for rejecting a transaction on ranges, or an operation on the history.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum RangeRejectionV1 {
    /// A key, or the start of a range, is empty.
    #[error("a key is empty")]
    EmptyKey,
    /// See [`STEPS_MAX`](super::STEPS_MAX), [`TOTAL_STEPS_MAX`](super::TOTAL_STEPS_MAX) and
    /// [`NESTING_MAX`](super::NESTING_MAX).
    #[error("the request has too many operations")]
    TooManySteps,
    /// A key is put twice, or put and deleted.
    #[error("the transaction writes a key twice")]
    DuplicateKey,
    /// See [`KEY_BYTES_MAX`](super::KEY_BYTES_MAX) and
    /// [`REQUEST_BYTES_MAX`](super::REQUEST_BYTES_MAX).
    #[error("the request or one of its keys is too large")]
    RequestTooLarge,
    /// See [`READ_BYTES_MAX`](super::READ_BYTES_MAX),
    /// [`WRITE_RESULT_BYTES_MAX`](super::WRITE_RESULT_BYTES_MAX) and
    /// [`VISITED_ROWS_MAX`](super::VISITED_ROWS_MAX).
    #[error("the request reads too much; use a limit or a smaller range")]
    ResultTooLarge,
    /// A put keeps the value or the lease of a key that does not exist.
    #[error("the key does not exist")]
    KeyNotFound,
    /// A put names a client lease that does not exist.
    #[error("the lease does not exist")]
    LeaseNotFound,
    /// The history no longer reaches back far enough.
    #[error("the index is too old: the oldest one that can be used is {oldest}")]
    TooOld {
        /// The lowest value that the rejected field may have now. For a read of changes, that field
        /// is `after`, so the first change that is still available has a higher index.
        oldest: LogIndex,
    },
    /// The revision or index has not been reached yet.
    #[error("the index is in the future: the newest one is {newest}")]
    Future {
        /// The highest value that the rejected field may have now.
        newest: LogIndex,
    },
    /// The request needs the history, which [can be turned on](crate::history::HistoryCommandV1).
    #[error(
        "the history is off, so the past is unknown; `muster operator history set` turns it on"
    )]
    HistoryOff,
    /// The request needs the history, which an operator has forbidden.
    #[error("an operator has forbidden the history; see `muster operator history`")]
    HistoryForbidden,
}

impl From<RangeRejectionV1> for RpcError {
    fn from(reason: RangeRejectionV1) -> Self {
        Self::Rejected(Rejection::Range(reason))
    }
}

impl RpcError {
    /// Returns the reason if this error is a [`Rejection::Range`].
    pub fn range_rejection(&self) -> Option<RangeRejectionV1> {
        match self {
            Self::Rejected(Rejection::Range(reason)) => Some(*reason),
            _ => None,
        }
    }
}

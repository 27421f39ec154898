//! The parts of transactions on ranges that only read. Queries and commands both use them.
//!
//! | module | purpose |
//! |---|---|
//! | `past` | the keys of a range as they were at an index |
//! | `plan` | evaluates the comparisons, and lists the steps that run |
//! | `read` | filters, sorts and cuts the rows of a read |

mod past;
mod plan;
mod read;

use model::range::{RangeRejectionV1, VISITED_ROWS_MAX};

pub(crate) use self::past::{PastKeys, require_kept};
pub(crate) use self::plan::{PlannedStep, TxnPlan};
pub(crate) use self::read::{check_revision, read_range};
use crate::kv_row::KvRow;

/// Bytes that each returned row counts in addition to key and value.
const ROW_BYTES: usize = 64;

/// The amount that a transaction may still look at and return. Commands are rejected by it, so the
/// way in which it counts can never change.
#[derive(Debug)]
pub(crate) struct ReadBudget {
    rows: usize,
    bytes: usize,
}

impl ReadBudget {
    pub(crate) fn new(result_bytes: usize) -> Self {
        Self { rows: VISITED_ROWS_MAX, bytes: result_bytes }
    }

    fn visit(&mut self, rows: usize) -> Result<(), RangeRejectionV1> {
        self.rows = self.rows.checked_sub(rows).ok_or(RangeRejectionV1::ResultTooLarge)?;
        Ok(())
    }

    /// Counts a row that the transaction returns.
    pub(crate) fn take(&mut self, row: &KvRow, with_value: bool) -> Result<(), RangeRejectionV1> {
        let bytes = ROW_BYTES + row.key().len() + if with_value { row.value().len() } else { 0 };
        self.bytes = self.bytes.checked_sub(bytes).ok_or(RangeRejectionV1::ResultTooLarge)?;
        Ok(())
    }
}

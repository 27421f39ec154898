//! Evaluates the comparisons of a transaction, which all see the keys from before it.

use model::LogIndex;
use model::range::{
    ComparedFieldV1, ComparisonV1, RangeDeleteV1, RangePutV1, RangeReadV1, RangeRejectionV1,
    RangeStepV1, RangeTxnOutcomeV1, RangeTxnV1, RelationV1, StepResultV1,
};

use super::ReadBudget;
use crate::kv_row::KvRow;
use crate::state::Space;

/// A comparison of values counts as one more visited row for this many bytes.
const BYTES_PER_VISIT: usize = 256;

/// The branches that a transaction and its nested ones take.
pub(crate) struct TxnPlan<'a> {
    txn: &'a RangeTxnV1,
    /// Whether the comparisons hold, for each transaction in the order in which they begin.
    successes: Vec<bool>,
    /// The steps of these branches, in the order in which they run.
    pub(crate) steps: Vec<PlannedStep<'a>>,
}

/// A step that is not a nested transaction.
#[derive(Clone, Copy)]
pub(crate) enum PlannedStep<'a> {
    Read(&'a RangeReadV1),
    Put(&'a RangePutV1),
    Delete(&'a RangeDeleteV1),
}

impl<'a> TxnPlan<'a> {
    pub(crate) fn new(
        space: &Space,
        txn: &'a RangeTxnV1,
        budget: &mut ReadBudget,
    ) -> Result<Self, RangeRejectionV1> {
        let mut plan = Self { txn, successes: Vec::new(), steps: Vec::new() };
        plan.add(space, txn, budget)?;
        Ok(plan)
    }

    fn add(
        &mut self,
        space: &Space,
        txn: &'a RangeTxnV1,
        budget: &mut ReadBudget,
    ) -> Result<(), RangeRejectionV1> {
        let mut succeeded = true;
        for comparison in &txn.comparisons {
            succeeded = succeeded && holds(space, comparison, budget)?;
        }
        self.successes.push(succeeded);
        for step in branch(txn, succeeded) {
            match step {
                RangeStepV1::Read(read) => self.steps.push(PlannedStep::Read(read)),
                RangeStepV1::Put(put) => self.steps.push(PlannedStep::Put(put)),
                RangeStepV1::Delete(delete) => self.steps.push(PlannedStep::Delete(delete)),
                RangeStepV1::Txn(nested) => self.add(space, nested, budget)?,
            }
        }
        Ok(())
    }

    /// Puts the results of [`TxnPlan::steps`] into the shape of the transaction.
    pub(crate) fn outcome(
        self,
        results: Vec<StepResultV1>,
        revision: LogIndex,
    ) -> RangeTxnOutcomeV1 {
        match self.successes[..] {
            [succeeded] => RangeTxnOutcomeV1 { revision, succeeded, results },
            _ => {
                nest(self.txn, &mut self.successes.into_iter(), &mut results.into_iter(), revision)
            }
        }
    }
}

fn branch(txn: &RangeTxnV1, succeeded: bool) -> &[RangeStepV1] {
    if succeeded { &txn.success } else { &txn.failure }
}

fn nest(
    txn: &RangeTxnV1,
    successes: &mut std::vec::IntoIter<bool>,
    results: &mut std::vec::IntoIter<StepResultV1>,
    revision: LogIndex,
) -> RangeTxnOutcomeV1 {
    let succeeded = successes.next() == Some(true);
    let own = branch(txn, succeeded).iter().filter_map(|step| match step {
        RangeStepV1::Txn(txn) => Some(StepResultV1::Txn(nest(txn, successes, results, revision))),
        _ => results.next(),
    });
    RangeTxnOutcomeV1 { revision, succeeded, results: own.collect() }
}

fn holds(
    space: &Space,
    comparison: &ComparisonV1,
    budget: &mut ReadBudget,
) -> Result<bool, RangeRejectionV1> {
    let visits = match &comparison.field {
        ComparedFieldV1::Value(value) => 1 + value.len() / BYTES_PER_VISIT,
        _ => 1,
    };
    let mut is_empty = true;
    for row in space.kv.in_range(&comparison.range) {
        budget.visit(visits)?;
        if !holds_for(comparison, Some(row)) {
            return Ok(false);
        }
        is_empty = false;
    }
    Ok(!is_empty || holds_for(comparison, None))
}

fn holds_for(comparison: &ComparisonV1, row: Option<&KvRow>) -> bool {
    let numbers = row.map(KvRow::numbers);
    let signed = |stored: Option<u64>, given: &i64| stored.unwrap_or(0).cast_signed().cmp(given);
    let order = match (&comparison.field, row) {
        (ComparedFieldV1::Value(_), None) => return false,
        (ComparedFieldV1::Value(given), Some(row)) => row.value().cmp(&given[..]),
        (ComparedFieldV1::Version(given), _) => signed(numbers.map(|row| row.version), given),
        (ComparedFieldV1::Lease(given), _) => signed(numbers.and_then(|row| row.lease), given),
        (ComparedFieldV1::CreateIndex(given), _) => {
            signed(numbers.map(|row| row.create_index.0), given)
        }
        (ComparedFieldV1::ModifyIndex(given), _) => {
            signed(numbers.map(|row| row.modify_index.0), given)
        }
    };
    match comparison.relation {
        RelationV1::Equal => order.is_eq(),
        RelationV1::NotEqual => order.is_ne(),
        RelationV1::Greater => order.is_gt(),
        RelationV1::Less => order.is_lt(),
    }
}

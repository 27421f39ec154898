//! Names transactions on ranges of keys and operations on the history, and their objects.

use model::history::{HistoryCommandV1, HistoryOp};
use model::range::{
    KeyRangeV1, RangeEndV1, RangeStepV1, RangeTxnOutcomeV1, RangeTxnV1, StepResultV1,
};

use super::operation::{AuditedOperation, object, shortened};

/// A transaction with one step and no condition has the name of Consul's operation.
pub(super) fn describe_txn(txn: &RangeTxnV1) -> AuditedOperation {
    let name = match (&txn.comparisons[..], &txn.success[..]) {
        ([], [RangeStepV1::Put(_)]) => "kv.write",
        ([], [RangeStepV1::Delete(_)]) => "kv.delete",
        ([], [RangeStepV1::Read(read)]) if read.range.is_single() => "kv.read",
        ([], [RangeStepV1::Read(_)]) => "kv.list",
        _ => "txn",
    };
    let mut objects: Vec<String> = Vec::new();
    for (_, range) in txn.accesses() {
        let object = range_object(&range);
        if objects.len() < super::OBJECTS_MAX && !objects.contains(&object) {
            objects.push(object);
        }
    }
    (name, objects)
}

/// Returns a transaction without the branches that have not run.
pub(super) fn executed(txn: &RangeTxnV1, outcome: &RangeTxnOutcomeV1) -> RangeTxnV1 {
    let steps = if outcome.succeeded { &txn.success } else { &txn.failure };
    let steps = steps.iter().zip(&outcome.results).map(|pair| match pair {
        (RangeStepV1::Txn(nested), StepResultV1::Txn(inner)) => {
            RangeStepV1::Txn(executed(nested, inner))
        }
        (step, _) => step.clone(),
    });
    RangeTxnV1 {
        comparisons: txn.comparisons.clone(),
        success: steps.collect(),
        failure: Vec::new(),
    }
}

/// Whether a put or a deletion has run.
pub(super) fn has_written(outcome: &RangeTxnOutcomeV1) -> bool {
    outcome.results.iter().any(|result| match result {
        StepResultV1::Read(_) => false,
        StepResultV1::Put { .. } | StepResultV1::Delete { .. } => true,
        StepResultV1::Txn(nested) => has_written(nested),
    })
}

pub(super) fn describe_history(op: &HistoryOp) -> AuditedOperation {
    let (name, topic) = match op {
        HistoryOp::Status => return ("operator.read", Vec::new()),
        HistoryOp::Changes(read) => ("history.read", read.topic),
        HistoryOp::EnableRecent(topic) => ("history.enable", *topic),
        HistoryOp::Write(command) => match command {
            HistoryCommandV1::Enable(topic) => ("history.enable", *topic),
            HistoryCommandV1::Configure { topic, .. } => ("history.configure", *topic),
            HistoryCommandV1::ContinueAbove(topic, _) => ("history.import", *topic),
            HistoryCommandV1::Compact(_) => ("history.compact", command.topic()),
        },
    };
    (name, vec![object("topic", topic.name())])
}

fn range_object(range: &KeyRangeV1) -> String {
    let prefix = range.common_prefix();
    let end = match &range.end {
        RangeEndV1::Single => return object("key", &range.start),
        _ if *range == KeyRangeV1::prefix(prefix.clone()) => return object("key-prefix", prefix),
        RangeEndV1::Before(end) => shortened(end),
        RangeEndV1::Open => String::new(),
    };
    format!("{}..{end}", object("key-range", &range.start))
}

//! The steps of their own that transactions on ranges of keys and operations on the history have.

use std::time::Duration;

use model::LogIndex;
use model::command::Command;
use model::history::{
    ChangesRead, HistoryCommandV1, HistoryModeV1, HistoryOp, HistorySettingsV1, TopicV1,
};
use model::range::{REQUEST_BYTES_MAX, RangeRejectionV1, RangeTxnV1};
use model::rpc::{Body, Op, RpcError};

use crate::endpoint::write::WriteScope;
use crate::endpoint::{Endpoint, WriteResult, rejected};
use crate::planted::{Bug, planted};

/// Interval at which a waiting read of changes moves past the writes of other keys.
const SKIP_INTERVAL: Duration = Duration::from_secs(1);

/// Checks the limits of an operation, before anything else works on it.
pub(in crate::endpoint) fn check_limits(op: &Op) -> Result<(), RpcError> {
    match op.unordered() {
        Op::RangeTxn(txn) => Ok(txn.validate(model::range::TOTAL_STEPS_MAX)?),
        Op::Znode(op) => super::znodes::check_limits(op),
        Op::History(op) => match &**op {
            HistoryOp::Changes(read) => Ok(check_ranges(read)?),
            HistoryOp::Write(HistoryCommandV1::Configure {
                topic: TopicV1::Znodes,
                mode: Some(HistoryModeV1::Off | HistoryModeV1::Forbidden),
                ..
            }) => {
                Err(rejected("the history of znodes cannot be turned off, because watches need it"))
            }
            HistoryOp::Write(HistoryCommandV1::Configure { age_ms_max, bytes_max, .. }) => {
                HistorySettingsV1::check(*age_ms_max, *bytes_max).map_err(rejected)
            }
            HistoryOp::Status | HistoryOp::Write(_) => Ok(()),
        },
        _ => Ok(()),
    }
}

fn check_ranges(read: &ChangesRead) -> Result<(), RangeRejectionV1> {
    if read.ranges.len() > ChangesRead::RANGES_MAX {
        return Err(RangeRejectionV1::TooManySteps);
    }
    match model::wire::encoded_length(&read.ranges) > REQUEST_BYTES_MAX {
        true => Err(RangeRejectionV1::RequestTooLarge),
        false => Ok(()),
    }
}

/// Lets a read of changes that has found nothing continue where `found` ends. Returns when to do so
/// again, or `None` for other reads.
///
/// Otherwise, the writes of other keys could push the start of the read out of the history while it
/// waits, and it would fail although it has missed nothing.
pub(in crate::endpoint) fn skip_other_changes(op: &mut Op, found: &Body) -> Option<Duration> {
    let (Op::History(op), Body::Changes(batch)) = (op, found) else { return None };
    let HistoryOp::Changes(read) = &mut **op else { return None };
    read.continues = true;
    if read.ranges.is_empty() || !batch.entries.is_empty() {
        return None;
    }
    read.after = match batch.complete {
        complete if planted(Bug::StreamSkipsEntry) => {
            read.after.max(Some(LogIndex(complete.0 + 1)))
        }
        complete if planted(Bug::StreamRewound) => Some(complete),
        complete => read.after.max(Some(complete)),
    };
    Some(SKIP_INTERVAL)
}

impl Endpoint {
    pub(in crate::endpoint) async fn write_ranges(
        &self,
        frame: &WriteScope<'_>,
        txn: &RangeTxnV1,
    ) -> WriteResult {
        let mut txn = Box::new(txn.clone());
        if planted(Bug::ComparedBeforeLog) {
            let test = RangeTxnV1 { comparisons: txn.comparisons.clone(), ..RangeTxnV1::default() };
            let (state, test) = (self.parts.consensus.state(), Op::RangeTxn(test.into()));
            let found = state::query_revisions(&state, frame.namespace, &test)?.map(|it| it.body);
            if matches!(found, Some(Body::RangeTxn(outcome)) if outcome.succeeded) {
                txn.comparisons.clear();
            }
        }
        self.propose(frame, Command::RangeTxnV1(txn)).await
    }

    pub(in crate::endpoint) async fn write_history(
        &self,
        frame: &WriteScope<'_>,
        op: &HistoryOp,
    ) -> WriteResult {
        let HistoryOp::Write(command) = *op else {
            return Err(rejected("this operation is not a write"));
        };
        let consensus = &self.parts.consensus;
        let status = || {
            let state = consensus.state();
            (state.applied(), state.history_status(frame.namespace, command.topic()))
        };
        // Many streams may begin at once, and need only one log entry.
        if matches!(command, HistoryCommandV1::Enable(_)) {
            consensus.confirm_lease().await?;
            let (applied, status) = status();
            match status.settings.mode {
                HistoryModeV1::On => return Ok((applied, Body::History(vec![status]))),
                HistoryModeV1::Forbidden => return Err(RangeRejectionV1::HistoryForbidden.into()),
                HistoryModeV1::Off => {}
            }
        }
        let (index, _) = self.propose(frame, Command::HistoryV1(command)).await?;
        Ok((index, Body::History(vec![status().1])))
    }
}

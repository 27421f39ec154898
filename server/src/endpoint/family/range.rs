//! The steps of their own that transactions on ranges of keys and operations on the history have.

use std::time::Duration;

use model::LogIndex;
use model::command::Command;
use model::history::{
    ChangesRead, HistoryCommandV1, HistoryModeV1, HistoryOp, HistorySettingsV1, TopicV1,
};
use model::range::{REQUEST_BYTES_MAX, RangeRejectionV1, RangeTxnV1};
use model::rpc::{Body, Consistency, Op, Request, RpcError};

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
            HistoryOp::Status | HistoryOp::Write(_) | HistoryOp::EnableRecent(_) => Ok(()),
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

    /// Fails if a stream begins while its topic keeps only the recent changes. Its agent then turns the
    /// history on. Only the leader asks for that, because it has the current settings.
    pub(in crate::endpoint) fn require_usual_history(
        &self,
        request: &Request,
    ) -> Result<(), RpcError> {
        let Op::History(op) = &request.op else { return Ok(()) };
        let HistoryOp::Changes(read) = &**op else { return Ok(()) };
        if read.continues || request.consistency != Consistency::Default {
            return Ok(());
        }

        let status = self.parts.consensus.state().history_status(&request.namespace, read.topic);
        if status.settings == HistorySettingsV1::RECENT {
            return Err(RangeRejectionV1::HistoryOff.into());
        }
        Ok(())
    }

    pub(in crate::endpoint) async fn write_history(
        &self,
        frame: &WriteScope<'_>,
        op: &HistoryOp,
    ) -> WriteResult {
        let topic = match *op {
            HistoryOp::Write(command) => command.topic(),
            HistoryOp::EnableRecent(topic) => topic,
            _ => return Err(rejected("this operation is not a write")),
        };
        let consensus = &self.parts.consensus;
        let status = || consensus.state().history_status(frame.namespace, topic);

        // Many streams may begin at once, and need only one log entry.
        consensus.confirm_lease().await?;
        if history_command(op, status().settings)?.is_some() {
            let _turn = self.history_turn.acquire().await;
            if let Some(command) = history_command(op, status().settings)? {
                let (index, _) = self.propose(frame, Command::HistoryV1(command)).await?;
                return Ok((index, Body::History(vec![status()])));
            }
        }
        Ok((consensus.state().applied(), Body::History(vec![status()])))
    }
}

/// Returns the command that carries out a write on a topic with these settings, unless nothing must change.
fn history_command(
    op: &HistoryOp,
    settings: HistorySettingsV1,
) -> Result<Option<HistoryCommandV1>, RangeRejectionV1> {
    use HistoryCommandV1::{Configure, Enable};
    const USUAL: HistorySettingsV1 = HistorySettingsV1::DEFAULT;
    const RECENT: HistorySettingsV1 = HistorySettingsV1::RECENT;
    let configure = |topic, to: HistorySettingsV1| Configure {
        topic,
        mode: Some(HistoryModeV1::On),
        age_ms_max: Some(to.age_ms_max),
        bytes_max: Some(to.bytes_max),
    };

    Ok(match *op {
        HistoryOp::EnableRecent(topic) if settings == USUAL => Some(configure(topic, RECENT)),
        HistoryOp::Write(Enable(topic)) if settings == RECENT => Some(configure(topic, USUAL)),
        HistoryOp::EnableRecent(topic) | HistoryOp::Write(Enable(topic)) => match settings.mode {
            HistoryModeV1::Off => Some(Enable(topic)),
            HistoryModeV1::On => None,
            HistoryModeV1::Forbidden => return Err(RangeRejectionV1::HistoryForbidden),
        },
        HistoryOp::Write(Configure { topic, mode, age_ms_max, bytes_max })
            if settings == RECENT =>
        {
            let age_ms_max = age_ms_max.or(Some(USUAL.age_ms_max));
            let bytes_max = bytes_max.or(Some(USUAL.bytes_max));
            Some(Configure { topic, mode, age_ms_max, bytes_max })
        }
        HistoryOp::Write(command) => Some(command),
        HistoryOp::Changes(_) | HistoryOp::Status => None,
    })
}

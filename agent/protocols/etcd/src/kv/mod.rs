//! The service KV. Each request becomes one transaction on ranges of keys.
//!
//! | module | contents |
//! |---|---|
//! | `large_deletion` | returns more previous values than a write can |
//! | `range_stream` | sends a range in parts |
//! | `requests` | turns requests into the steps of a transaction |
//! | `responses` | turns the results of steps into responses |

mod large_deletion;
mod range_stream;
mod requests;
mod responses;

use std::sync::atomic::Ordering;
use std::time::Duration;

use adapter::ErrorKind;
use model::LogIndex;
use model::history::{HistoryCommandV1, HistoryOp, HistoryStatus, TopicV1};
use model::range::{RangeRejectionV1, RangeStepV1, RangeTxnOutcomeV1, RangeTxnV1, STEPS_MAX};
use model::rpc::{Consistency, Op, Request, RpcError};

pub(crate) use self::range_stream::range_stream;
use crate::call::CallContext;
use crate::error::{EtcdError, EtcdResult, typed};
use crate::messages::response_op::Response;
use crate::messages::{
    CompactionRequest, DeleteRangeRequest, DeleteRangeResponse, HeaderResponse, PutRequest,
    PutResponse, RangeRequest, RangeResponse, TxnRequest, TxnResponse,
};

/// Time for which a serializable read waits for the leader, if its server is behind.
const CATCH_UP_TIME_MAX: Duration = Duration::from_secs(2);

/// Name of the setting that limits the operations of a transaction.
pub(crate) const TXN_OPS_MAX: &str = "max_txn_ops";

pub(crate) async fn range(call: CallContext, request: RangeRequest) -> EtcdResult<RangeResponse> {
    let consistency = consistency(request.serializable);
    match run_step(&call, requests::read(request)?, consistency).await? {
        Response::ResponseRange(response) => Ok(response),
        _ => Err(EtcdError::UNEXPECTED_REPLY),
    }
}

pub(crate) async fn put(call: CallContext, request: PutRequest) -> EtcdResult<PutResponse> {
    match run_step(&call, requests::put(request)?, Consistency::Consistent).await? {
        Response::ResponsePut(response) => Ok(response),
        _ => Err(EtcdError::UNEXPECTED_REPLY),
    }
}

pub(crate) async fn delete_range(
    call: CallContext,
    request: DeleteRangeRequest,
) -> EtcdResult<DeleteRangeResponse> {
    match run_step(&call, requests::delete(request)?, Consistency::Consistent).await? {
        Response::ResponseDeleteRange(response) => Ok(response),
        _ => Err(EtcdError::UNEXPECTED_REPLY),
    }
}

pub(crate) async fn txn(call: CallContext, request: TxnRequest) -> EtcdResult<TxnResponse> {
    let consistency = consistency(requests::is_serializable(&request));
    let txn = requests::txn(request)?;
    let steps_max = call.member.context.settings.number(TXN_OPS_MAX);
    txn.validate(steps_max.map_or(STEPS_MAX, |most| most as usize))?;
    let outcome = run(&call, txn, consistency).await?;
    Ok(TxnResponse { header: call.header(outcome.revision), ..responses::txn(outcome) })
}

pub(crate) async fn compact(
    call: CallContext,
    request: CompactionRequest,
) -> EtcdResult<HeaderResponse> {
    let revision = u64::try_from(request.revision).map_err(|_| EtcdError::COMPACTED)?;
    prepare_history(&call).await?;
    let op = HistoryOp::Write(HistoryCommandV1::Compact(LogIndex(revision)));
    let topics: Vec<HistoryStatus> = typed(call.ask(op.into()).await?.body)?;
    let status = topics.first().ok_or(EtcdError::UNEXPECTED_REPLY)?;
    Ok(HeaderResponse { header: call.header(status.revision) })
}

/// Runs a transaction. `consistency` only matters if it has no writes.
pub(crate) async fn run(
    call: &CallContext,
    txn: RangeTxnV1,
    consistency: Consistency,
) -> EtcdResult<RangeTxnOutcomeV1> {
    if !call.member.knows_history.load(Ordering::Relaxed)
        && (consistency != Consistency::Stale || call.member.has_leader())
    {
        Box::pin(prepare_history(call)).await?;
    }
    let reads = large_deletion::reads(&txn);
    if !reads.is_empty() {
        return Box::pin(large_deletion::run(call, txn, reads)).await;
    }
    if consistency != Consistency::Stale {
        return send(call, txn, consistency).await;
    }
    // A follower applies a write only after this listener has confirmed it.
    let confirmed = call.member.revision();
    let result = send(call, txn.clone(), consistency).await;
    let is_behind = match &result {
        Ok(outcome) => outcome.revision < confirmed,
        Err(error) => *error == EtcdError::FUTURE_REVISION,
    };
    if is_behind && call.member.has_leader() {
        let current =
            tokio::time::timeout(CATCH_UP_TIME_MAX, send(call, txn, Consistency::Consistent));
        if let Ok(Ok(outcome)) = Box::pin(current).await {
            return Ok(outcome);
        }
    }
    result
}

async fn send(
    call: &CallContext,
    txn: RangeTxnV1,
    consistency: Consistency,
) -> EtcdResult<RangeTxnOutcomeV1> {
    let is_stale = consistency == Consistency::Stale;
    let _turn = match call.member.turns.of(&txn, call.client, is_stale) {
        // Without a leader, each read would keep its turn until it fails.
        Some(queue) => queue.acquire().await.ok().filter(|_| is_stale || call.member.has_leader()),
        None => None,
    };
    let request = Request { consistency, ..call.request(Op::RangeTxn(Box::new(txn))) };
    typed(call.member.context.send(request).await?.body)
}

/// Turns the history of the keys on.
pub(crate) async fn enable_history(call: &CallContext) -> Result<(), RpcError> {
    let op = HistoryOp::Write(HistoryCommandV1::Enable(TopicV1::Kv));
    call.member.context.send(call.request(op.into())).await.map(drop)
}

/// Turns the history on before a client sees its first revision, because it may start a watch
/// there. A refusal is no error: the request itself may be allowed, or gets a better error.
async fn prepare_history(call: &CallContext) -> EtcdResult<()> {
    match enable_history(call).await {
        Err(error) if error.is_disk_full() => {}
        Err(error) if ErrorKind::of(&error) == ErrorKind::Unavailable => return Err(error.into()),
        Err(error) if error.range_rejection() != Some(RangeRejectionV1::HistoryForbidden) => {}
        _ => call.member.knows_history.store(true, Ordering::Relaxed),
    }
    Ok(())
}

async fn run_step(
    call: &CallContext,
    step: RangeStepV1,
    mode: Consistency,
) -> EtcdResult<Response> {
    let mut outcome = run(call, RangeTxnV1::of(step), mode).await?;
    let result = outcome.results.pop().ok_or(EtcdError::UNEXPECTED_REPLY)?;
    Ok(responses::step(result, &|revision| call.header(revision)))
}

/// Returns the consistency of a read.
fn consistency(is_serializable: bool) -> Consistency {
    if is_serializable { Consistency::Stale } else { Consistency::Consistent }
}

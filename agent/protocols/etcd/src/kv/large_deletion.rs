//! Deletes a range whose previous values do not fit into the result of a write.

use crate::call::Call;
use crate::error::{EtcdError, EtcdResult};
use crate::messages::compare::{CompareResult, CompareTarget, TargetUnion};
use crate::messages::request_op::Request;
use crate::messages::response_op::Response;
use crate::messages::{
    Compare, DeleteRangeRequest, DeleteRangeResponse, RangeRequest, RequestOp, TxnRequest,
};

/// Number of times that the range is read, if other clients keep writing to it.
const ATTEMPTS_MAX: usize = 5;

/// Reads the values, and then deletes the range if it has no newer ones. Returns `None` if it always had.
pub(super) async fn run(
    call: &Call,
    request: DeleteRangeRequest,
) -> EtcdResult<Option<DeleteRangeResponse>> {
    let (key, range_end) = (request.key.clone(), request.range_end.clone());
    let read = RangeRequest { key, range_end, ..RangeRequest::default() };
    for _ in 0..ATTEMPTS_MAX {
        let mut before = super::range(call.clone(), read.clone()).await?;
        let revision = before.header.map_or(0, |header| header.revision);
        let unchanged = Compare {
            result: CompareResult::Less.into(),
            target: CompareTarget::Mod.into(),
            key: read.key.clone(),
            range_end: read.range_end.clone(),
            target_union: Some(TargetUnion::ModRevision(revision.saturating_add(1))),
        };
        // The comparison does not notice keys that others have deleted, so list the remaining ones.
        let steps = [
            Request::RequestRange(RangeRequest { keys_only: true, ..read.clone() }),
            Request::RequestDeleteRange(DeleteRangeRequest { prev_kv: false, ..request.clone() }),
        ];
        let success = steps.map(|step| RequestOp { request: Some(step) }).into();
        let txn = TxnRequest { compare: vec![unchanged], success, failure: Vec::new() };
        let done = super::txn(call.clone(), txn).await?;
        match done.responses.first().and_then(|first| first.response.as_ref()) {
            None => {}
            Some(Response::ResponseRange(deleted)) => {
                before
                    .kvs
                    .retain(|row| deleted.kvs.binary_search_by(|it| it.key.cmp(&row.key)).is_ok());
                return Ok(Some(DeleteRangeResponse {
                    header: done.header,
                    deleted: deleted.count,
                    prev_kvs: before.kvs,
                }));
            }
            Some(_) => return Err(EtcdError::UNEXPECTED_REPLY),
        }
    }
    Ok(None)
}

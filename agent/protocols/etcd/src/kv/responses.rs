//! Turns the results of steps into responses.

use std::sync::Arc;

use model::LogIndex;
use model::range::{RangeTxnOutcomeV1, StepResultV1};
use model::row::KvV1;

use crate::messages::response_op::Response;
use crate::messages::{
    self, DeleteRangeResponse, KeyValue, PutResponse, RangeResponse, ResponseHeader, ResponseOp,
    TxnResponse,
};

/// Returns the response for one step. `header` creates its header from the revision.
pub(super) fn step(
    result: StepResultV1,
    header: &dyn Fn(LogIndex) -> Option<ResponseHeader>,
) -> Response {
    match result {
        StepResultV1::Read(found) => Response::ResponseRange(RangeResponse {
            header: header(found.revision),
            kvs: found.rows.into_iter().map(key_value).collect(),
            more: found.more,
            count: found.count.cast_signed(),
        }),
        StepResultV1::Put { revision, previous } => Response::ResponsePut(PutResponse {
            header: header(revision),
            prev_kv: previous.map(key_value),
        }),
        StepResultV1::Delete { revision, deleted, previous } => {
            Response::ResponseDeleteRange(DeleteRangeResponse {
                header: header(revision),
                deleted: deleted.cast_signed(),
                prev_kvs: previous.into_iter().map(key_value).collect(),
            })
        }
        StepResultV1::Txn(outcome) => Response::ResponseTxn(txn(outcome)),
    }
}

/// Returns the response for a transaction. As in etcd, its header is empty, and those of its steps
/// have only the revision.
pub(super) fn txn(outcome: RangeTxnOutcomeV1) -> TxnResponse {
    let header = |index| {
        Some(ResponseHeader { revision: messages::revision(index), ..ResponseHeader::default() })
    };
    let response = |result| ResponseOp { response: Some(step(result, &header)) };
    TxnResponse {
        header: Some(ResponseHeader::default()),
        succeeded: outcome.succeeded,
        responses: outcome.results.into_iter().map(response).collect(),
    }
}

fn key_value(row: Arc<KvV1>) -> KeyValue {
    KeyValue::from(&*row)
}

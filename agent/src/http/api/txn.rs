//! `/v1/txn`: several operations that are applied together or not at all.

use http::StatusCode;
use http::header::{HeaderName, HeaderValue};
use model::api;
use model::api::input::{self, InputError};
use model::rpc::{Op, TxnOp};
use model::txn::{OPERATIONS_MAX, TxnOpV1, TxnOutcomeV1};

use super::undo::with_write_index;
use crate::http::call::Call;
use crate::http::error::ApiError;
use crate::http::response::ApiResponse;
use crate::http::route::Route;

const LEADER: HeaderName = HeaderName::from_static("x-consul-knownleader");
const CONTACT: HeaderName = HeaderName::from_static("x-consul-lastcontact");

pub(crate) fn routes(body_bytes_max: usize, value_bytes_max: usize) -> Vec<Route> {
    // Like Consul, allows a body as large as the larger of the two settings.
    vec![Route::put("/v1/txn", txn).body_max(body_bytes_max.max(value_bytes_max))]
}

async fn txn(mut call: Call) -> Result<ApiResponse, ApiError> {
    let failed = |error: InputError| ApiError::BadRequest(format!("Failed to parse body: {error}"));
    let ops = {
        let bytes = call.bytes()?;
        let body = input::first_body_value(&bytes).map_err(failed)?;
        call.use_namespace_of(&body).map_err(failed)?;
        api::txn::operations(&body).map_err(failed)?
    };
    check_sizes(&ops, call.context.config.kv_value_bytes_max)?;
    let write = ops.iter().any(TxnOp::is_write);
    let options = if write { call.write_options()? } else { call.options()? };
    let op = Op::Txn(ops);
    let reply = if write { call.send(&options, op).await? } else { call.ask(&options, op).await? };
    let outcome = TxnOutcomeV1::try_from(reply.body)?;
    let status = if outcome.is_ok() { StatusCode::OK } else { StatusCode::CONFLICT };
    let meta = (!write).then_some(&reply.meta);
    let dc = super::discovery::shown_dc(&call, &options);
    let answer = api::txn::answer(&outcome, dc, &call.namespace, meta);
    let answer = ApiResponse::json(answer).status(status);
    if write {
        return Ok(with_write_index(answer, reply.meta.index));
    }
    // Add the headers of a read, except the index: a transaction cannot block, so clients need no
    // index.
    let known = if reply.meta.known_leader { "true" } else { "false" };
    Ok(answer
        .header(LEADER, HeaderValue::from_static(known))
        .header(CONTACT, HeaderValue::from(reply.meta.last_contact_ms)))
}

fn check_sizes(ops: &[TxnOp], value_bytes_max: usize) -> Result<(), ApiError> {
    if ops.len() > OPERATIONS_MAX {
        return Err(ApiError::TooMuch(format!(
            "Transaction contains too many operations ({} > {OPERATIONS_MAX})",
            ops.len()
        )));
    }
    for op in ops {
        if let TxnOp::Do(TxnOpV1::Kv(op)) = op
            && op.value.len() > value_bytes_max
        {
            let key = model::text::duration::quote(&String::from_utf8_lossy(&op.key));
            return Err(ApiError::TooMuch(format!(
                "Value for key {key} is too large ({} > {value_bytes_max} bytes)",
                op.value.len()
            )));
        }
    }
    Ok(())
}

//! `/v1/lock/queue`: who holds a lock and who waits for it. Also explains why a session could not
//! acquire a lock.

use std::time::Duration;

use bytes::Bytes;
use http::header::{HeaderName, HeaderValue};
use model::rpc::{Body, Consistency, KvWrite, LockQueue, Op};
use model::{LogIndex, SessionId};
use serde_json::json;

use crate::http::call::{Call, unexpected_reply};
use crate::http::error::ApiError;
use crate::http::request::options::Options;
use crate::http::response::ApiResponse;
use crate::http::route::Route;

const REASON: HeaderName = HeaderName::from_static("x-muster-lock-reason");
/// Longest time for which a failed attempt waits for a leader that can name the reason.
const REASON_HOLD: Duration = Duration::from_secs(1);

pub(crate) fn routes() -> Vec<Route> {
    vec![Route::watch("/v1/lock/queue/", queue)]
}

async fn queue(call: Call) -> Result<ApiResponse, ApiError> {
    let options = call.options()?;
    if call.rest.is_empty() {
        return Err(ApiError::BadRequest("Missing key name".into()));
    }
    let session =
        call.params.has("session").then(|| call.params.text("session").parse::<SessionId>());
    let session =
        session.transpose().map_err(|why| ApiError::BadRequest(format!("session: {why}")))?;
    let reply = call.ask(&options, Op::LockQueue { key: call.rest.clone(), session }).await?;
    let queue = LockQueue::try_from(reply.body)?;
    let body = json!({
        "Key": call.rest_text(),
        "Holder": queue.holder.map(|id| id.to_string()),
        "Length": queue.length,
        "Waiters": queue.waiters.iter().map(SessionId::to_string).collect::<Vec<_>>(),
    });
    Ok(ApiResponse::json(body.to_string()).meta(&reply.meta))
}

/// Handles `PUT /v1/kv/<key>?acquire`. If it fails, a second request finds out why. The outcome of
/// the write cannot say it, because released outcomes never change.
pub(super) async fn acquire(
    call: &Call,
    options: &Options,
    value: Bytes,
    flags: u64,
) -> Result<ApiResponse, ApiError> {
    let (key, session) = (call.rest.clone(), call.params.text("acquire").as_ref().into());
    let write = match call.params.is_on("queue")? {
        true => KvWrite::AcquireOrWait { key, value, flags, session },
        false => KvWrite::Acquire { key, value, flags, session },
    };
    let reply = call.send(options, Op::Kv(write)).await?;

    match reply.body {
        Body::Bool(true) | Body::Done => Ok(ApiResponse::bool(true)),
        Body::Bool(false) => {
            let reason = Box::pin(find_reason(call, options)).await;
            let reason = HeaderValue::from_static(reason.unwrap_or("unknown"));
            Ok(ApiResponse::bool(false).header(REASON, reason))
        }
        _ => Err(unexpected_reply()),
    }
}

/// Returns why the session of the request has not acquired the lock.
async fn find_reason(call: &Call, options: &Options) -> Option<&'static str> {
    let options = Options {
        consistency: Consistency::Default,
        min_index: LogIndex::ZERO,
        hold: options.hold.min(REASON_HOLD),
        ..options.clone()
    };
    let session = call.params.text("acquire").parse().ok();
    let reply =
        call.send(&options, Op::LockQueue { key: call.rest.clone(), session }).await.ok()?;

    Some(match LockQueue::try_from(reply.body).ok()? {
        LockQueue { holder: None, is_delayed: true, .. } => "lock-delay",
        LockQueue { holder: None, length: 1.., .. } => "waiters",
        // If the lock is free now, its holder has released it after the attempt.
        _ => "held",
    })
}

//! `/v1/catalog/lease`: renews and ends catalog leases. [`super::catalog`] creates them.

use std::time::Duration;

use bytes::Bytes;
use futures_util::{StreamExt as _, stream};
use http::StatusCode;
use model::Name;
use model::api::json::Json;
use model::rpc::{CatalogLease, NewLease, Op, RpcError};
use model::text::duration::GoDuration;

use crate::http::call::Call;
use crate::http::error::ApiError;
use crate::http::request::options::Options;
use crate::http::response::ApiResponse;
use crate::http::route::Route;

const MISSING: &str = "Missing lease";

/// Number of renewals per TTL while a client keeps the lease alive with an open stream. So a lost
/// renewal does not end the lease.
const RENEWALS_PER_TTL: u64 = 3;
/// Pause after a failed renewal. While no server responds, no lease ends.
const AGAIN: Duration = Duration::from_secs(1);

pub(crate) fn routes() -> Vec<Route> {
    vec![
        Route::put("/v1/catalog/lease/renew/", renew),
        Route::put("/v1/catalog/lease/revoke/", revoke),
        Route::get("/v1/catalog/lease/keepalive/", keepalive),
    ]
}

/// Returns the TTL in milliseconds from the query string of a registration. Returns `None` if the
/// registration has no lease.
pub(super) fn ttl_ms(call: &Call) -> Result<Option<u64>, ApiError> {
    if !call.params.has("lease") {
        return Ok(None);
    }
    let text = call.params.text("lease");
    let ttl = GoDuration::parse(&text)
        .map_err(|error| ApiError::BadRequest(format!("Invalid lease: {error}")))?;
    // Round up, so that a lease does not end before its TTL.
    let ttl_ms = u64::try_from(ttl.to_std().as_nanos().div_ceil(1_000_000)).unwrap_or(u64::MAX);
    if !NewLease::TTL_MS.contains(&ttl_ms) {
        let text = format!("Invalid lease: {text} is not between 1s and 24h");
        return Err(ApiError::BadRequest(text));
    }
    Ok(Some(ttl_ms))
}

/// Creates or renews a lease.
pub(super) async fn write(
    call: &Call,
    options: &Options,
    op: Op,
) -> Result<CatalogLease, ApiError> {
    call.send_for(options, op).await
}

pub(super) fn json(lease: CatalogLease) -> Vec<u8> {
    Json::build_object(|fields| {
        fields.name("ID").plain(lease.id);
        fields.name("TTL").plain(GoDuration::from_millis(lease.ttl_ms));
    })
}

async fn renew(call: Call) -> Result<ApiResponse, ApiError> {
    let options = call.write_options()?;
    let id = call.named(MISSING)?;
    Ok(ApiResponse::json(json(write(&call, &options, Op::LeaseRenew { id }).await?)))
}

async fn revoke(call: Call) -> Result<ApiResponse, ApiError> {
    let options = call.write_options()?;
    let id = call.named(MISSING)?;
    call.send(&options, Op::LeaseRevoke { id }).await?;
    Ok(ApiResponse::bool(true))
}

/// Renews a lease until the client disconnects. The response ends when the lease does.
///
/// The response has only one line, at its beginning. If the agent sent further lines, the operating
/// system would try to deliver them for up to 15 minutes after the client's machine has lost power,
/// and the lease would remain for this time. A connection without unsent data is closed much
/// earlier, by TCP keepalive.
async fn keepalive(call: Call) -> Result<ApiResponse, ApiError> {
    // Unlike other GET requests, this one causes writes. So it needs the permission of
    // `allow_write_http_from`, too.
    if !call.context.config.http_access.may_write(call.client) {
        return Err(ApiError::Forbidden("Access is restricted".to_owned()));
    }
    let options = call.write_options()?;
    let id = call.named(MISSING)?;
    let lease = write(&call, &options, Op::LeaseRenew { id: Name::clone(&id) }).await?;
    let every = Duration::from_millis(lease.ttl_ms / RENEWALS_PER_TTL);
    let mut line = json(lease);
    line.push(b'\n');
    let first = stream::iter([Ok::<_, RpcError>(Bytes::from(line))]);
    let rest = stream::once(keep(call, options, id, every)).filter_map(|()| async { None });
    Ok(ApiResponse::endless(Box::pin(first.chain(rest)), "application/json"))
}

/// Renews a lease until it has ended, or until the token lacks the permission to renew it.
async fn keep(call: Call, options: Options, id: Name, every: Duration) {
    let mut pause = every;
    loop {
        tokio::time::sleep(pause).await;
        pause = match call.send(&options, Op::LeaseRenew { id: Name::clone(&id) }).await {
            Ok(_) => every,
            Err(error) => match error.status() {
                // The status 400 means that the namespace was deleted.
                StatusCode::NOT_FOUND | StatusCode::BAD_REQUEST | StatusCode::FORBIDDEN => {
                    tracing::debug!(lease = %id, %error,
                        "cannot renew a catalog lease: it has ended, or its token lacks the \
                         permission");
                    return;
                }
                _ => AGAIN.min(every),
            },
        };
    }
}

//! `/v1/traffic/drain`: the drain of a whole datacenter.

use http::Method;
use model::row::DatacenterDrainV1;
use model::traffic::{RuleList, TrafficCommandV1, TrafficOp};
use model::{DEFAULT_NAMESPACE, Name};
use serde_json::json;

use super::json_response;
use crate::http::call::Call;
use crate::http::error::ApiError;
use crate::http::request::options::Options;
use crate::http::response::ApiResponse;

pub(super) async fn read(call: Call) -> Result<ApiResponse, ApiError> {
    call.caller().await?;
    let options = Options { namespace: DEFAULT_NAMESPACE.into(), ..call.options()? };
    let reply = call.ask(&options, TrafficOp::Drain.into()).await?;

    let drain = RuleList::of(&reply.body)?.drain;
    let answer = json!({
        "Drained": drain.is_some(),
        "Reason": drain.as_ref().map_or("", |drain| &*drain.reason),
        "Since": drain.as_ref().map(|drain| model::text::date::rfc3339(drain.since_ms)),
    });
    Ok(json_response(&answer).meta(&reply.meta))
}

/// Begins the drain, or ends it.
pub(super) async fn write(call: Call) -> Result<ApiResponse, ApiError> {
    let options = Options { namespace: DEFAULT_NAMESPACE.into(), ..call.write_options()? };
    let drain = (call.method == Method::PUT).then(|| DatacenterDrainV1 {
        reason: Name::from(&*call.params.text("reason")),
        since_ms: 0,
    });

    call.send(&options, TrafficOp::Write(TrafficCommandV1::Drain(drain)).into()).await?;
    Ok(ApiResponse::bool(true))
}

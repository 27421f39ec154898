//! `/v1/catalog/history`: what has happened to instances, nodes and locks. Consul has no such endpoint.

use model::api::timeline as encode;
use model::rpc::{Body, Reply};
use model::text::date::parse_rfc3339;
use model::text::duration::GoDuration;
use model::timeline::{Timeline, TimelineRead};
use model::{LogIndex, Name};

use crate::http::call::Call;
use crate::http::error::ApiError;
use crate::http::request::options::Options;
use crate::http::response::ApiResponse;
use crate::http::route::Route;

/// Number of events in a response, unless the request names another.
const LIMIT_DEFAULT: u32 = 1_000;

pub(crate) fn routes() -> Vec<Route> {
    vec![Route::get("/v1/catalog/history", history).namespaced()]
}

async fn history(call: Call) -> Result<ApiResponse, ApiError> {
    let now_ms = call.context.clock.wall_ms();
    let name =
        |key| Some(call.params.text(key)).filter(|it| !it.is_empty()).map(|it| Name::from(&*it));
    let limit = call.params.number_in("limit", 1..=TimelineRead::LIMIT_MAX)?;
    let read = TimelineRead {
        service: name("service"),
        node: name("node"),
        since_ms: time(&call, "since", now_ms)?.unwrap_or(0),
        until_ms: time(&call, "until", now_ms)?,
        limit: limit.unwrap_or(LIMIT_DEFAULT),
    };

    let options = Options { min_index: LogIndex::ZERO, ..call.options()? };
    let has_service = read.service.is_some();
    let reply: Reply<Timeline> = call.ask_for(&options, read.into()).await?;

    // The reply for one service tells its own reach.
    let mut gaps = Vec::new();
    if !has_service
        && let Body::TimelineGaps(found) =
            call.ask(&options, TimelineRead::gaps().into()).await?.body
    {
        gaps = found;
    }

    let json = encode::timeline(&reply.body, &gaps, now_ms);
    Ok(call.filtered(reply.meta.filtered, ApiResponse::json(json)))
}

/// Parses a time in RFC 3339, or a duration before now, into Unix milliseconds.
fn time(call: &Call, name: &str, now_ms: u64) -> Result<Option<u64>, ApiError> {
    let text = call.params.text(name);
    if text.is_empty() {
        return Ok(None);
    }
    if let Some(ms) = parse_rfc3339(&text) {
        return Ok(Some(ms.try_into().unwrap_or(0)));
    }

    match GoDuration::parse(&text) {
        Ok(age) if !text.starts_with('-') => {
            Ok(Some(now_ms.saturating_sub(rt::millis(age.to_std()))))
        }
        _ => Err(ApiError::BadRequest(format!(
            "Invalid {name}: give a duration such as 8h, or a time such as 2026-01-02T03:10:00Z"
        ))),
    }
}

//! `/v1/agent/metrics`: text for Prometheus if the client asks for it, otherwise Consul's JSON with
//! the values of the last 10 s.

use std::sync::Arc;

use bytes::Bytes;
use futures_util::stream;
use http::header::ACCEPT;
use model::api::json;
use model::diagnosis::SYNC_SERVICE;
use model::row::Status;
use model::rpc::RpcError;
use tokio::sync::Semaphore;

use super::health_gauges::HealthGauges;
use super::{service_gauges, with};
use crate::http::Route;
use crate::http::call::Call;
use crate::http::context::RoutePermission;
use crate::http::error::ApiError;
use crate::http::response::ApiResponse;
use crate::local::LocalRegistry;

const PROMETHEUS: &str = "text/plain; version=0.0.4; charset=utf-8";
/// Maximum number of streams at the same time. Each gets its own copy of an interval.
const STREAMS_MAX: usize = 64;

pub(super) fn routes(local: &Arc<LocalRegistry>) -> Vec<Route> {
    let streams = Arc::new(Semaphore::new(STREAMS_MAX));
    let follow = move |call| follow(Arc::clone(&streams), call);
    let health = Arc::new(HealthGauges::new());
    let metrics = move |local, call| metrics(local, Arc::clone(&health), call);
    vec![
        Route::get("/v1/agent/metrics", with(local, metrics)).needs(RoutePermission::MetricsRead),
        Route::get("/v1/agent/metrics/stream", follow).needs(RoutePermission::MetricsRead),
    ]
}

async fn metrics(
    local: Arc<LocalRegistry>,
    health: Arc<HealthGauges>,
    call: Call,
) -> Result<ApiResponse, ApiError> {
    call.check_namespace()?;
    let telemetry = &call.context.metrics;
    let checks = local.checks();
    let syncs = checks.iter().filter(|check| &*check.service_name == SYNC_SERVICE);
    let failing = syncs.filter(|check| check.status != Status::Passing).count();
    metrics::gauge!("muster.sync.failing").set(failing as f64);
    health.count_problems();
    health.count_agent_problems(&*call.context.backend_control);
    let accept = call.headers.get(ACCEPT).and_then(|value| value.to_str().ok()).unwrap_or_default();
    let asked = call.params.text("format") == "prometheus"
        || accept.contains("application/openmetrics-text")
        || accept.replace(' ', "").contains("text/plain;version=0.");
    // Current values cannot change an interval that has ended.
    if asked || telemetry.is_in_first_interval() {
        telemetry.observe_machine().await;
    }

    if asked {
        health.count_findings(&*call.context.backend_control, call.context.clock.now()).await;
        let services = service_gauges::for_caller(&call).await;
        return Ok(ApiResponse::custom(telemetry.prometheus(&services), PROMETHEUS));
    }
    Ok(ApiResponse::json(telemetry.json(&telemetry.last_interval())))
}

/// Sends the values of each interval when it is finished, until the client disconnects or the agent
/// stops.
async fn follow(streams: Arc<Semaphore>, call: Call) -> Result<ApiResponse, ApiError> {
    call.check_namespace()?;
    let permit = streams.try_acquire_owned().map_err(|_| ApiError::Rpc(RpcError::Busy))?;
    let telemetry = Arc::clone(&call.context.metrics);
    let intervals = telemetry.intervals();
    let state = (telemetry, intervals, permit);
    let finished = stream::unfold(state, |(telemetry, mut intervals, permit)| async move {
        if !intervals.borrow().last {
            intervals.changed().await.ok()?;
        }
        let newest = intervals.borrow_and_update().clone();
        let interval = newest.interval.filter(|_| !newest.last)?;
        let text = json::indented(&telemetry.json(&interval));
        Some((Ok(Bytes::from(text)), (telemetry, intervals, permit)))
    });
    Ok(ApiResponse::endless(Box::pin(finished), "application/json"))
}

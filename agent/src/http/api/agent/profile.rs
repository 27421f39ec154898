//! `/v1/agent/profile`: what uses the processors, for `muster debug`.

use bytes::Bytes;
use futures_util::stream;
use model::rpc::RpcError;

use crate::http::Route;
use crate::http::call::Call;
use crate::http::context::RoutePermission;
use crate::http::error::ApiError;
use crate::http::response::ApiResponse;
use crate::telemetry::RunningProfile;

pub(super) fn routes() -> Vec<Route> {
    vec![Route::get("/v1/agent/profile", profile).needs(RoutePermission::AgentRead)]
}

/// Every 10 s, sends a report of what used the processors in these 10 s, until the client
/// disconnects. Only one client at a time can get these reports.
async fn profile(call: Call) -> Result<ApiResponse, ApiError> {
    call.check_namespace()?;
    let profile = RunningProfile::start().await.ok_or(ApiError::Rpc(RpcError::Busy))?;
    let intervals = stream::unfold(profile, |mut profile| async move {
        let interval = Bytes::from(profile.next().await);
        Some((Ok(interval), profile))
    });
    Ok(ApiResponse::endless(Box::pin(intervals), "application/json"))
}

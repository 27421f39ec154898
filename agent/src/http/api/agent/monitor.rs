//! `/v1/agent/monitor`: the log of this agent, as a stream of lines.

use std::sync::Arc;

use model::acl::Access;
use model::rpc::RpcError;
use tracing::Level;

use crate::http::call::Call;
use crate::http::context::RoutePermission;
use crate::http::error::ApiError;
use crate::http::response::ApiResponse;
use crate::http::{LogPermission, Route};

pub(super) fn routes() -> Vec<Route> {
    vec![Route::get("/v1/agent/monitor", monitor).needs(RoutePermission::AgentRead)]
}

/// Sends the lines that are logged from now on. The level need not be that of the agent's own log.
/// Events of services, nodes and locks need the permissions that the token has at this moment.
async fn monitor(call: Call) -> Result<ApiResponse, ApiError> {
    call.check_namespace()?;
    let name = call.params.text("loglevel");
    let level = parse_level(&name)
        .ok_or_else(|| ApiError::BadRequest(format!("Unknown log level: {name}")))?;

    let caller = call.context.authorizer.resolve(&call.token.secret).await?;
    let may_read: LogPermission = Box::new(move |namespace, resource, name| {
        let caller = Arc::clone(&caller).in_namespace(&namespace.into());
        caller.authority().allows(resource, Access::Read, name)
    });

    let lines = call.context.log.follow(level, call.params.has("logjson"), may_read);
    let lines = lines.ok_or(ApiError::Rpc(RpcError::Busy))?;
    Ok(ApiResponse::endless(lines, "text/plain; charset=utf-8"))
}

fn parse_level(name: &str) -> Option<Level> {
    match name.to_ascii_lowercase().as_str() {
        "trace" => Some(Level::TRACE),
        "debug" => Some(Level::DEBUG),
        "" | "info" => Some(Level::INFO),
        "warn" => Some(Level::WARN),
        "err" | "error" => Some(Level::ERROR),
        _ => None,
    }
}

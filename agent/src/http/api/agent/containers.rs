//! `/v1/agent/containers`: what the agent has registered for the containers of this node. Consul has
//! no such endpoint.

use crate::containers::Containers;
use crate::http::Route;
use crate::http::call::Call;
use crate::http::context::RoutePermission;
use crate::http::response::ApiResponse;

pub(crate) fn routes(containers: Containers) -> Vec<Route> {
    let status = move |call: Call| {
        let status = |()| ApiResponse::json(containers.status().to_string());
        std::future::ready(call.check_namespace().map(status))
    };
    vec![Route::get("/v1/agent/containers", status).needs(RoutePermission::AgentRead)]
}

//! `/v1/agent/templates`: the state of this agent's templates. Consul has no such endpoint.

use crate::http::Route;
use crate::http::call::Call;
use crate::http::context::RoutePermission;
use crate::http::response::ApiResponse;
use crate::templates::TemplateStatuses;

pub(crate) fn routes(statuses: TemplateStatuses) -> Vec<Route> {
    let status = move |call: Call| {
        let view = &call.context.view;
        let is_leaderless = !view.contact().has_leader();
        let status = |()| ApiResponse::json(statuses.json(is_leaderless).to_string());
        std::future::ready(call.check_namespace().map(status))
    };
    vec![Route::get("/v1/agent/templates", status).needs(RoutePermission::AgentRead)]
}

//! `/v1/internal/acl/namespace`: says in which namespace a request with this token runs.

use model::api::json::Json;

use crate::http::call::Call;
use crate::http::context::RoutePermission;
use crate::http::error::ApiError;
use crate::http::response::ApiResponse;
use crate::http::route::Route;

pub(super) fn routes() -> Vec<Route> {
    let route = Route::get("/v1/internal/acl/namespace", namespace);
    vec![route.needs(RoutePermission::ByHandler).namespaced()]
}

/// The dispatcher has chosen the namespace, as it does for every other request. Commands keep the answer
/// after an outage, so they get none that holds only during it.
async fn namespace(mut call: Call) -> Result<ApiResponse, ApiError> {
    if let Some(cause) = call.home_failure.take() {
        return Err(ApiError::Rpc(*cause));
    }

    call.check_namespace()?;
    call.caller().await?;
    Ok(ApiResponse::json(Json::build_object(|fields| fields.text("Namespace", &call.namespace))))
}

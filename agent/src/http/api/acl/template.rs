//! Templates for policies: `/v1/acl/templated-policies` and `/v1/acl/templated-policy`. The
//! templates are built into all agents, so these endpoints need no server.

use model::acl::{Access, PolicyTemplate, Resource, template};
use model::api::acl::{decode, encode};
use model::text::duration::quote;

use super::optional_body;
use crate::http::call::Call;
use crate::http::context::RoutePermission;
use crate::http::error::ApiError;
use crate::http::response::ApiResponse;
use crate::http::route::Route;

pub(super) fn routes() -> Vec<Route> {
    const PREVIEW: &str = "/v1/acl/templated-policy/preview/";
    vec![
        Route::get("/v1/acl/templated-policies", list).needs(RoutePermission::ByHandler),
        Route::get("/v1/acl/templated-policy/name/", read).needs(RoutePermission::ByHandler),
        Route::post(PREVIEW, preview).needs(RoutePermission::ByHandler),
    ]
}

async fn list(call: Call) -> Result<ApiResponse, ApiError> {
    check(&call).await?;
    Ok(ApiResponse::json(encode::policy_templates()))
}

async fn read(call: Call) -> Result<ApiResponse, ApiError> {
    let template = named(&call, |name| format!("Invalid templated policy Name: {name}"))?;
    check(&call).await?;
    Ok(ApiResponse::json(encode::policy_template(template)))
}

/// Returns the policy that a template would create.
async fn preview(call: Call) -> Result<ApiResponse, ApiError> {
    let template = named(&call, |name| format!("templated policy {} does not exist", quote(name)))?;
    let variable =
        optional_body(&call, "Failed to decode request body", decode::template_variable)?;
    check(&call).await?;
    let policy = template.policy(&variable, &[]);
    let policy = policy.map_err(|error| ApiError::BadRequest(error.to_string()))?;
    Ok(ApiResponse::json(encode::policy(&policy)))
}

/// Returns the template that the path names. `unknown` is the error text for a name without a
/// template.
fn named(
    call: &Call,
    unknown: impl FnOnce(&str) -> String,
) -> Result<&'static PolicyTemplate, ApiError> {
    let name = call.named("Missing templated policy Name")?;
    template(&name).ok_or_else(|| ApiError::BadRequest(unknown(&name)))
}

async fn check(call: &Call) -> Result<(), ApiError> {
    // Call this to reject partitions and other namespaces than `default`.
    call.own_options()?;
    Ok(call.caller().await?.require(Resource::Acl, Access::Read, None)?)
}

//! `/v1/agent/token`: sets the tokens that the agent itself uses.

use std::sync::Arc;

use cluster::acl::TokenKind;
use model::api::input::ObjectReader;
use model::row::SecretV1;
use model::text::duration::quote;

use crate::http::Route;
use crate::http::call::{Call, decode_failed};
use crate::http::context::RoutePermission;
use crate::http::error::ApiError;
use crate::http::response::ApiResponse;

/// Maximum size of the body, in bytes. Secrets are usually UUIDs.
const BODY_BYTES_MAX: usize = 64 << 10;

pub(crate) fn routes() -> Vec<Route> {
    let route = Route::put("/v1/agent/token/", set).needs(RoutePermission::AgentWrite);
    vec![super::changes_only_own_datacenter(route.body_max(BODY_BYTES_MAX))]
}

async fn set(call: Call) -> Result<ApiResponse, ApiError> {
    if !call.context.config.acl.enabled {
        return Err(ApiError::Unauthorized("ACL support disabled".into()));
    }
    call.check_namespace()?;
    let body = call.json()?;
    let mut fields = ObjectReader::new(&body, "AgentToken").map_err(decode_failed)?;
    let secret = SecretV1(fields.text(&["Token"]).map_err(decode_failed)?.into());
    fields.finish().map_err(decode_failed)?;
    let name = call.rest_text();
    let Some(kind) = TokenKind::parse(&name) else {
        return Err(ApiError::NotFound(format!("Token {} is unknown", quote(&name))));
    };
    let tokens = Arc::clone(call.context.authorizer.tokens());
    let stored = rt::spawn_blocking(move || tokens.set(kind, secret)).await;
    let failed = |error: &dyn std::fmt::Display| ApiError::Internal(error.to_string());
    stored.map_err(|error| failed(&error))?.map_err(|error| failed(&error))?;
    tracing::info!(token = kind.name(), "an ACL token of this agent was set over HTTP");
    Ok(ApiResponse::empty())
}

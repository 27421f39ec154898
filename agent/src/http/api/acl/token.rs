//! Tokens: `/v1/acl/tokens` and `/v1/acl/token`.

use http::StatusCode;
use model::acl::{AclRead, AclReply, AclWrite, TokenFilter};
use model::api::acl::decode;
use model::api::acl::encode::{self, AgentAclSettings};

use super::{body, delete, first_object, listing, optional_body, read, same_object, written};
use crate::config::{Config, DownPolicy};
use crate::http::call::Call;
use crate::http::error::ApiError;
use crate::http::response::ApiResponse;
use crate::http::route::Route;

pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::watch("/v1/acl/tokens", list),
        Route::put("/v1/acl/token", create),
        Route::watch("/v1/acl/token/self", read_own).in_any_namespace(),
        Route::watch("/v1/acl/token/", read_one),
        Route::put("/v1/acl/token/", change),
        Route::delete("/v1/acl/token/", remove),
    ]
}

async fn list(call: Call) -> Result<ApiResponse, ApiError> {
    let filter = TokenFilter {
        policy: call.params.text("policy").as_ref().into(),
        role: call.params.text("role").as_ref().into(),
        auth_method: call.params.text("authmethod").as_ref().into(),
        service: call.params.text("servicename").as_ref().into(),
    };
    listing(&call, AclRead::Tokens(filter)).await
}

async fn read_own(call: Call) -> Result<ApiResponse, ApiError> {
    let expanded = call.params.has("expanded");
    found(&call, AclRead::OwnToken { expanded }).await
}

async fn read_one(call: Call) -> Result<ApiResponse, ApiError> {
    let accessor = call.named("Missing token AccessorID")?;
    let expanded = call.params.has("expanded");
    found(&call, AclRead::Token { accessor, expanded }).await
}

async fn found(call: &Call, what: AclRead) -> Result<ApiResponse, ApiError> {
    let (reply, meta) = read(call, what).await?;
    let response = match &reply {
        AclReply::ExpandedToken(expanded) => ApiResponse::json(encode::expanded_token(
            expanded,
            agent_policies(&call.context.config),
        )),
        // Unlike for other objects, Consul does not answer 404 here.
        _ => first_object(&reply)?.unwrap_or_else(|| {
            ApiResponse::text("token does not exist: ACL not found").status(StatusCode::FORBIDDEN)
        }),
    };
    Ok(response.meta(&meta))
}

fn agent_policies(config: &Config) -> AgentAclSettings<'_> {
    AgentAclSettings {
        node: &config.node_name,
        default_policy: if config.acl.default_allow { "allow" } else { "deny" },
        down_policy: match config.acl.down_policy {
            DownPolicy::Allow => "allow",
            DownPolicy::Deny => "deny",
            DownPolicy::ExtendCache => "extend-cache",
            DownPolicy::AsyncCache => "async-cache",
        },
    }
}

async fn create(call: Call) -> Result<ApiResponse, ApiError> {
    let token = body(&call, "Token decoding failed", decode::token)?;
    written(&call, AclWrite::TokenCreate(token)).await
}

async fn change(call: Call) -> Result<ApiResponse, ApiError> {
    if let Some(accessor) = call.rest_text().strip_suffix("/clone") {
        return clone(&call, accessor).await;
    }
    let mut token = body(&call, "Token decoding failed", decode::token)?;
    let mismatch = "Token Accessor ID in URL and payload do not match";
    token.accessor = same_object(&call, &token.accessor, mismatch)?;
    let write = match token.accessor.is_empty() {
        true => AclWrite::TokenCreate(token),
        false => AclWrite::TokenUpdate(token),
    };
    written(&call, write).await
}

/// Creates a copy of a token. All fields of the body except the description and the name are ignored.
async fn clone(call: &Call, accessor: &str) -> Result<ApiResponse, ApiError> {
    let description = optional_body(call, "Token decoding failed", decode::token)?.description;
    written(call, AclWrite::TokenClone { accessor: accessor.into(), description }).await
}

async fn remove(call: Call) -> Result<ApiResponse, ApiError> {
    let accessor = call.named("Missing token AccessorID")?;
    delete(&call, AclWrite::TokenDelete { accessor }, "Cannot find token to delete").await
}

//! Tokens: `/v1/acl/tokens` and `/v1/acl/token`.

use http::{Method, StatusCode};
use model::acl::{AclRead, AclReply, AclWrite, TokenFilter};
use model::api::acl::decode;
use model::api::acl::encode::{self, AgentPolicies};

use super::{body, delete, missing, optional_body, read, same_object, write};
use crate::config::{Config, DownPolicy};
use crate::http::call::{Call, unexpected_reply};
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
        Route::new(Method::DELETE, "/v1/acl/token/", remove),
    ]
}

async fn list(call: Call) -> Result<ApiResponse, ApiError> {
    let filter = TokenFilter {
        policy: call.params.text("policy").as_ref().into(),
        role: call.params.text("role").as_ref().into(),
        auth_method: call.params.text("authmethod").as_ref().into(),
        service: call.params.text("servicename").as_ref().into(),
    };
    match read(&call, AclRead::Tokens(filter)).await? {
        (AclReply::Tokens(rows, names), meta) => {
            Ok(ApiResponse::json(encode::tokens(&rows, &names)).meta(&meta))
        }
        _ => Err(unexpected_reply()),
    }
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
    let json = match reply {
        AclReply::Tokens(rows, names) => match rows.first() {
            Some(row) => encode::token(row, &names),
            // Unlike for other objects, Consul does not answer 404 here.
            None => {
                let text = "token does not exist: ACL not found";
                return Ok(missing(StatusCode::FORBIDDEN, text, &meta));
            }
        },
        AclReply::ExpandedToken(expanded) => {
            encode::expanded_token(&expanded, agent_policies(&call.context.config))
        }
        _ => return Err(unexpected_reply()),
    };
    Ok(ApiResponse::json(json).meta(&meta))
}

fn agent_policies(config: &Config) -> AgentPolicies<'_> {
    AgentPolicies {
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

/// Creates a copy of a token. All fields of the body except the description are ignored.
async fn clone(call: &Call, accessor: &str) -> Result<ApiResponse, ApiError> {
    let description = optional_body(call, "Token decoding failed", decode::token)?.description;
    written(call, AclWrite::TokenClone { accessor: accessor.into(), description }).await
}

async fn written(call: &Call, what: AclWrite) -> Result<ApiResponse, ApiError> {
    match write(call, &call.write_options()?, what).await? {
        AclReply::Tokens(rows, names) if rows.len() == 1 => {
            Ok(ApiResponse::json(encode::token(&rows[0], &names)))
        }
        _ => Err(unexpected_reply()),
    }
}

async fn remove(call: Call) -> Result<ApiResponse, ApiError> {
    let accessor = call.named("Missing token AccessorID")?;
    delete(&call, AclWrite::TokenDelete { accessor }, "Cannot find token to delete").await
}

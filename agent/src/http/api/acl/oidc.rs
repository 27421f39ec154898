//! Logins at an OpenID Connect provider: `/v1/acl/oidc`. Also the lists of the auth methods
//! that the web UI offers before a login.

use std::time::Duration;

use model::acl::{AclRead, AclReply, AclWrite};
use model::api::acl::{decode, encode};

use super::login::without_token;
use super::{body, only_object, read, write};
use crate::http::call::{Call, unexpected_reply};
use crate::http::error::ApiError;
use crate::http::request::options::Options;
use crate::http::response::ApiResponse;
use crate::http::route::Route;

/// The agent waits at least this long for a response of the servers. The leader waits up to 15 s
/// for the provider, and then responds with an error that explains the problem.
const HOLD_MIN: Duration = Duration::from_secs(20);

pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::post("/v1/acl/oidc/auth-url", begin),
        Route::post("/v1/acl/oidc/callback", finish),
        Route::watch("/v1/internal/ui/oidc-auth-methods", |call| methods(call, "oidc")),
        Route::watch("/v1/internal/ui/ldap-auth-methods", |call| methods(call, "ldap")),
    ]
}

async fn begin(call: Call) -> Result<ApiResponse, ApiError> {
    let start = body(&call, "Failed to decode request body", decode::oidc_start)?;
    match ask(&call, start).await? {
        AclReply::LoginUrl(url) => Ok(ApiResponse::json(encode::login_url(&url.0))),
        _ => Err(unexpected_reply()),
    }
}

async fn finish(call: Call) -> Result<ApiResponse, ApiError> {
    let callback = body(&call, "Failed to decode request body", decode::oidc_callback)?;
    only_object(&ask(&call, callback).await?)
}

async fn ask(call: &Call, what: AclWrite) -> Result<AclReply, ApiError> {
    let options = without_token(call)?;
    write(call, &Options { hold: options.hold.max(HOLD_MIN), ..options }, what).await
}

async fn methods(call: Call, kind: &str) -> Result<ApiResponse, ApiError> {
    match read(&call, AclRead::OidcMethods).await? {
        (AclReply::AuthMethods(mut rows), meta) => {
            rows.retain(|row| &*row.kind == kind);
            Ok(ApiResponse::json(encode::oidc_methods(&rows)).meta(&meta))
        }
        _ => Err(unexpected_reply()),
    }
}

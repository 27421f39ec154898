//! Requests that create or delete a token and need no permission: `/v1/acl/bootstrap`,
//! `/v1/acl/login` and `/v1/acl/logout`.

use model::acl::{AclReply, AclWrite};
use model::api::acl::{decode, encode};

use super::{body, only_object, optional_body, write};
use crate::http::call::{Call, unexpected_reply};
use crate::http::error::ApiError;
use crate::http::request::options::{Options, empty_name};
use crate::http::response::ApiResponse;
use crate::http::route::Route;

pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::put("/v1/acl/bootstrap", bootstrap),
        Route::post("/v1/acl/login", login),
        Route::post("/v1/acl/logout", logout),
    ]
}

async fn bootstrap(call: Call) -> Result<ApiResponse, ApiError> {
    let what = optional_body(&call, "Request decoding failed", decode::bootstrap)?;
    match write(&call, &without_token(&call)?, what).await? {
        AclReply::Tokens(rows, names) if rows.len() == 1 => {
            Ok(ApiResponse::json(encode::first_token(&rows[0], &names)))
        }
        _ => Err(unexpected_reply()),
    }
}

async fn login(call: Call) -> Result<ApiResponse, ApiError> {
    let what = body(&call, "Failed to decode request body", decode::login)?;
    match write(&call, &without_token(&call)?, what).await {
        Err(ApiError::Rpc(error)) => Err(error.for_login().into()),
        reply => only_object(&reply?),
    }
}

/// Returns the options of the request without its token, so that an invalid token causes no error.
pub(super) fn without_token(call: &Call) -> Result<Options, ApiError> {
    Ok(Options { token: empty_name(), ..call.write_options()? })
}

async fn logout(call: Call) -> Result<ApiResponse, ApiError> {
    let options = call.write_options()?;
    if options.token.is_empty() {
        return Err(ApiError::Unauthorized("Supplied token does not exist".to_owned()));
    }
    match write(&call, &options, AclWrite::Logout).await? {
        AclReply::Deleted(true) => Ok(ApiResponse::bool(true)),
        AclReply::Deleted(false) => Err(ApiError::Forbidden("ACL not found".to_owned())),
        _ => Err(unexpected_reply()),
    }
}

//! Auth methods: `/v1/acl/auth-methods` and `/v1/acl/auth-method`.

use model::acl::{AclRead, AclWrite};
use model::api::acl::decode;

use super::{body, delete, found, listing, same_object, written};
use crate::http::call::Call;
use crate::http::error::ApiError;
use crate::http::response::ApiResponse;
use crate::http::route::Route;

const MISSING: &str = "Requested auth method does not exist: ACL not found";

pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::watch("/v1/acl/auth-methods", list),
        Route::put("/v1/acl/auth-method", create),
        Route::watch("/v1/acl/auth-method/", read_one),
        Route::put("/v1/acl/auth-method/", put_named),
        Route::delete("/v1/acl/auth-method/", remove),
    ]
}

async fn list(call: Call) -> Result<ApiResponse, ApiError> {
    listing(&call, AclRead::AuthMethods).await
}

async fn read_one(call: Call) -> Result<ApiResponse, ApiError> {
    let name = call.named("Missing auth method name")?;
    found(&call, AclRead::AuthMethod { name }, MISSING).await
}

async fn create(call: Call) -> Result<ApiResponse, ApiError> {
    let method = body(&call, "AuthMethod decoding failed", decode::auth_method)?;
    written(&call, AclWrite::AuthMethodPut(method)).await
}

/// Creates or updates the auth method that the path names.
async fn put_named(call: Call) -> Result<ApiResponse, ApiError> {
    let mut method = body(&call, "AuthMethod decoding failed", decode::auth_method)?;
    if !call.rest.is_empty() {
        let mismatch = "AuthMethod Name in URL and payload do not match";
        method.name = same_object(&call, &method.name, mismatch)?;
    }
    written(&call, AclWrite::AuthMethodPut(method)).await
}

async fn remove(call: Call) -> Result<ApiResponse, ApiError> {
    let name = call.named("Missing auth method name")?;
    delete(&call, AclWrite::AuthMethodDelete { name }, "Cannot find auth method to delete").await
}

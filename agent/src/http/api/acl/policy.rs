//! Policies: `/v1/acl/policies` and `/v1/acl/policy`.

use model::Name;
use model::acl::{AclRead, AclWrite};
use model::api::acl::decode;

use super::{body, delete, found, listing, same_object, written};
use crate::http::call::Call;
use crate::http::error::ApiError;
use crate::http::request::path::unescape;
use crate::http::response::ApiResponse;
use crate::http::route::Route;

const MISSING: &str = "Requested policy does not exist: ACL not found";

pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::watch("/v1/acl/policies", list),
        Route::put("/v1/acl/policy", create),
        Route::watch("/v1/acl/policy/", read_one),
        Route::watch("/v1/acl/policy/name/", read_named),
        Route::put("/v1/acl/policy/", update),
        Route::delete("/v1/acl/policy/", remove),
    ]
}

async fn list(call: Call) -> Result<ApiResponse, ApiError> {
    listing(&call, AclRead::Policies).await
}

async fn read_one(call: Call) -> Result<ApiResponse, ApiError> {
    let id = call.named("Missing policy ID")?;
    found(&call, AclRead::Policy { id }, MISSING).await
}

async fn read_named(call: Call) -> Result<ApiResponse, ApiError> {
    let name = unescaped(&call.named("Missing policy Name")?);
    found(&call, AclRead::PolicyNamed { name }, MISSING).await
}

/// Decodes a name from the path once more, because Go's client escapes the slash in names twice.
fn unescaped(name: &str) -> Name {
    match unescape(name.as_bytes(), true) {
        Some(decoded) => String::from_utf8_lossy(&decoded).as_ref().into(),
        None => name.into(),
    }
}

async fn create(call: Call) -> Result<ApiResponse, ApiError> {
    let policy = body(&call, "Policy decoding failed", decode::policy)?;
    if !policy.id.is_empty() {
        let text = "Cannot specify the ID when creating a new policy";
        return Err(ApiError::BadRequest(text.to_owned()));
    }
    written(&call, AclWrite::PolicyCreate(policy)).await
}

async fn update(call: Call) -> Result<ApiResponse, ApiError> {
    let mut policy = body(&call, "Policy decoding failed", decode::policy)?;
    policy.id = same_object(&call, &policy.id, "Policy ID in URL and payload do not match")?;
    let write = match policy.id.is_empty() {
        true => AclWrite::PolicyCreate(policy),
        false => AclWrite::PolicyUpdate(policy),
    };
    written(&call, write).await
}

async fn remove(call: Call) -> Result<ApiResponse, ApiError> {
    let id = call.named("Missing policy ID")?;
    delete(&call, AclWrite::PolicyDelete { id }, "Cannot find policy to delete").await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_may_be_escaped_twice() {
        for (name, decoded) in [
            ("builtin/global-read-only", "builtin/global-read-only"),
            ("builtin%2Fglobal-read-only", "builtin/global-read-only"),
            ("50%", "50%"),
        ] {
            assert_eq!(&*unescaped(name), decoded);
        }
    }
}

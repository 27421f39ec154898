//! Roles: `/v1/acl/roles` and `/v1/acl/role`.

use model::acl::{AclRead, AclWrite};
use model::api::acl::decode;

use super::{body, delete, found, listing, same_object, written};
use crate::http::call::Call;
use crate::http::error::ApiError;
use crate::http::response::ApiResponse;
use crate::http::route::Route;

const MISSING: &str = "Requested role does not exist: ACL not found";

pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::watch("/v1/acl/roles", list),
        Route::put("/v1/acl/role", put),
        Route::watch("/v1/acl/role/", read_one),
        Route::watch("/v1/acl/role/name/", read_named),
        Route::put("/v1/acl/role/", put),
        Route::delete("/v1/acl/role/", remove),
    ]
}

async fn list(call: Call) -> Result<ApiResponse, ApiError> {
    let policy = call.params.text("policy").as_ref().into();
    listing(&call, AclRead::Roles { policy }).await
}

async fn read_one(call: Call) -> Result<ApiResponse, ApiError> {
    let id = call.named("Missing role ID")?;
    found(&call, AclRead::Role { id }, MISSING).await
}

async fn read_named(call: Call) -> Result<ApiResponse, ApiError> {
    let name = call.named("Missing role Name")?;
    found(&call, AclRead::RoleNamed { name }, MISSING).await
}

/// Creates a role, or updates it if the path has an id.
async fn put(call: Call) -> Result<ApiResponse, ApiError> {
    let mut role = body(&call, "Role decoding failed", decode::role)?;
    role.id = same_object(&call, &role.id, "Role ID in URL and payload do not match")?;
    let what = match role.id.is_empty() {
        true => AclWrite::RoleCreate(role),
        false => AclWrite::RoleUpdate(role),
    };
    written(&call, what).await
}

async fn remove(call: Call) -> Result<ApiResponse, ApiError> {
    let id = call.named("Missing role ID")?;
    delete(&call, AclWrite::RoleDelete { id }, "Cannot find role to delete").await
}

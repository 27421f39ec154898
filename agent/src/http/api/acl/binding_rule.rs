//! Binding rules: `/v1/acl/binding-rules` and `/v1/acl/binding-rule`.

use model::acl::{AclRead, AclWrite};
use model::api::acl::decode;

use super::{body, delete, found, listing, same_object, written};
use crate::http::call::Call;
use crate::http::error::ApiError;
use crate::http::response::ApiResponse;
use crate::http::route::Route;

const MISSING: &str = "Requested binding rule does not exist: ACL not found";

pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::watch("/v1/acl/binding-rules", list),
        Route::put("/v1/acl/binding-rule", put),
        Route::watch("/v1/acl/binding-rule/", read_one),
        Route::put("/v1/acl/binding-rule/", put),
        Route::delete("/v1/acl/binding-rule/", remove),
    ]
}

async fn list(call: Call) -> Result<ApiResponse, ApiError> {
    let auth_method = call.params.text("authmethod").as_ref().into();
    listing(&call, AclRead::BindingRules { auth_method }).await
}

async fn read_one(call: Call) -> Result<ApiResponse, ApiError> {
    let id = call.named("Missing binding rule ID")?;
    found(&call, AclRead::BindingRule { id }, MISSING).await
}

/// Creates a binding rule, or updates it if the path has an id.
async fn put(call: Call) -> Result<ApiResponse, ApiError> {
    let mut rule = body(&call, "BindingRule decoding failed", decode::binding_rule)?;
    rule.id = same_object(&call, &rule.id, "BindingRule ID in URL and payload do not match")?;
    let what = match rule.id.is_empty() {
        true => AclWrite::BindingRuleCreate(rule),
        false => AclWrite::BindingRuleUpdate(rule),
    };
    written(&call, what).await
}

async fn remove(call: Call) -> Result<ApiResponse, ApiError> {
    let id = call.named("Missing binding rule ID")?;
    delete(&call, AclWrite::BindingRuleDelete { id }, "Cannot find binding rule to delete").await
}

//! `/v1/agent/check`: checks of this node.

use std::sync::Arc;

use model::api::input::ObjectReader;
use model::api::json::Json;
use model::row::{CheckV1, Status};
use model::text::filter::{self as filters, CheckRecord};

use super::{RoutePermission, filter, json, keeps, permission, registry, with};
use crate::definition::parse_api_check;
use crate::http::Route;
use crate::http::call::{Call, decode_failed};
use crate::http::error::ApiError;
use crate::http::response::ApiResponse;
use crate::local::{DefinitionSource, LocalRegistry};
use crate::registries::LocalRegistries;

pub(super) fn routes(local: &Arc<LocalRegistries>) -> Vec<Route> {
    let report = |pattern, status: Status| {
        Route::put(pattern, with(local, move |local, call| report_status(local, call, status)))
    };
    [
        Route::get("/v1/agent/checks", with(local, checks)),
        Route::put("/v1/agent/check/register", with(local, register)),
        Route::put("/v1/agent/check/deregister/", with(local, deregister)),
        Route::put("/v1/agent/check/update/", with(local, update)),
        report("/v1/agent/check/pass/", Status::Passing),
        report("/v1/agent/check/warn/", Status::Warning),
        report("/v1/agent/check/fail/", Status::Critical),
    ]
    .map(|route| route.needs(RoutePermission::ByHandler))
    .into()
}

async fn checks(all: Arc<LocalRegistries>, call: Call) -> Result<ApiResponse, ApiError> {
    let local = registry::find(&all, &call).await?;
    let filter = filter(&call, &filters::CHECK)?;
    let caller = call.caller().await?;
    let mut hidden = false;
    let body = Json::build_object(|fields| {
        for row in local.checks() {
            if !permission::sees_check(&caller, &row) {
                hidden = true;
                continue;
            }
            if !keeps(filter.as_ref(), &CheckRecord(&row)) {
                continue;
            }
            json::check(fields.key(&row.id), &row);
        }
    });
    Ok(call.filtered(hidden, ApiResponse::json(body)))
}

async fn register(all: Arc<LocalRegistries>, mut call: Call) -> Result<ApiResponse, ApiError> {
    call.use_namespace_of_body()?;
    let local = registry::find(&all, &call).await?;
    let mut definition = parse_api_check(&call.bytes()?)?;
    permission::to_register_check(&local, &call, &definition.check).await?;
    definition.token = call.lasting_token().await?;
    let awaits_home = call.home_failure.is_some();
    definition.awaits_home = awaits_home;

    let local = registry::open(&all, &call, local.is_new_check(&definition.check)).await?;
    let added = local.add_check(definition, DefinitionSource::Api).await;
    if awaits_home {
        all.placement_wanted.notify_one();
    }
    added?;
    local.sync_now().await;
    Ok(ApiResponse::empty())
}

async fn deregister(all: Arc<LocalRegistries>, call: Call) -> Result<ApiResponse, ApiError> {
    let id = call.rest_text();
    let local =
        registry::find_for_removal(&all, &call, |it| !it.checks_named(&id).is_empty()).await?;
    let checks = permission::changeable_checks(&local, &call, &id).await?;
    if let Some(newest) = checks.last() {
        local.remove_check(&newest.id, &permission::requester(&call).await?).await?;
    }
    local.sync_now().await;
    Ok(ApiResponse::empty())
}

async fn report_status(
    all: Arc<LocalRegistries>,
    call: Call,
    status: Status,
) -> Result<ApiResponse, ApiError> {
    let local = registry::find(&all, &call).await?;
    let note = call.params.text("note");
    update_ttl(&local, &call, status, &note).await
}

async fn update(all: Arc<LocalRegistries>, call: Call) -> Result<ApiResponse, ApiError> {
    let local = registry::find(&all, &call).await?;
    let body = call.json()?;
    let mut fields = ObjectReader::new(&body, "checkUpdate").map_err(decode_failed)?;
    let word = fields.text(&["Status"]).map_err(decode_failed)?;
    let output = fields.text(&["Output"]).map_err(decode_failed)?;
    fields.finish().map_err(decode_failed)?;
    let Some(status) = Status::parse(word) else {
        return Err(ApiError::BadRequest(format!("Invalid check status: '{word}'")));
    };
    update_ttl(&local, &call, status, output).await
}

/// Updates the TTL checks with an id. If the update changes a status, waits until the change has been sent to
/// the servers. Other updates do not wait, because every service may send one every few seconds.
async fn update_ttl(
    local: &LocalRegistry,
    call: &Call,
    status: Status,
    output: &str,
) -> Result<ApiResponse, ApiError> {
    let mut checks = permission::changeable_checks(local, call, &call.rest_text()).await?;
    // Without any TTL check, the update fails for the first of the others.
    let is_ttl = |check: &Arc<CheckV1>| &*check.kind == "ttl";
    if checks.iter().any(is_ttl) {
        checks.retain(is_ttl);
    }

    for check in &checks {
        local.ttl_update(&check.id, status, output).await?;
    }
    if checks.iter().any(|check| check.status != status) {
        local.sync_now().await;
    }
    Ok(ApiResponse::empty())
}

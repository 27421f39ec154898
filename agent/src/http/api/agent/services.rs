//! `/v1/agent/service`: services of this node.

use std::sync::Arc;

use http::header::{HeaderName, HeaderValue};
use model::acl::{Access, Resource};
use model::api::json::Json;
use model::row::ServiceV1;
use model::text::filter::{self as filters, ServiceRecord};
use tokio::time::Instant;

use super::{RoutePermission, enable, filter, hash, json, keeps, permission, registry, with};
use crate::definition::{parse_api_service, tag_warning};
use crate::http::Route;
use crate::http::call::{Call, CallToken};
use crate::http::error::ApiError;
use crate::http::request::options;
use crate::http::response::ApiResponse;
use crate::local::{DefinitionSource, Requester};
use crate::registries::LocalRegistries;

const CONTENT_HASH: HeaderName = HeaderName::from_static("x-consul-contenthash");
const DEFINED_BY: HeaderName = HeaderName::from_static("x-muster-defined-by");

pub(super) fn routes(local: &Arc<LocalRegistries>) -> Vec<Route> {
    [
        Route::get("/v1/agent/services", with(local, services)),
        Route::watch("/v1/agent/service/", with(local, service)),
        Route::put("/v1/agent/service/register", with(local, register)),
        Route::put("/v1/agent/service/deregister/", with(local, deregister)),
        Route::put("/v1/agent/service/maintenance/", with(local, maintenance)),
    ]
    .map(|route| route.needs(RoutePermission::ByHandler))
    .into()
}

async fn services(all: Arc<LocalRegistries>, call: Call) -> Result<ApiResponse, ApiError> {
    let local = registry::find(&all, &call).await?;
    let filter = filter(&call, &filters::SERVICE)?;
    let caller = call.caller().await?;
    let mut hidden = false;
    let body = Json::build_object(|fields| {
        for row in local.services() {
            // Check the permission before the filter. Otherwise, the header that reports hidden
            // results would reveal whether the filter matches a service that the caller may not
            // see.
            if !caller.allows(Resource::Service, Access::Read, &row.name) {
                hidden = true;
                continue;
            }
            if !keeps(filter.as_ref(), &ServiceRecord(&row)) {
                continue;
            }
            let datacenter = &call.context.config.datacenter;
            json::service(fields.key(&row.id), &row, datacenter, None);
        }
    });
    Ok(call.filtered(hidden, ApiResponse::json(body)))
}

/// Returns one service. With `hash`, blocks while the service still has this content hash.
async fn service(all: Arc<LocalRegistries>, call: Call) -> Result<ApiResponse, ApiError> {
    let local = registry::find(&all, &call).await?;
    let id = call.rest_text().into_owned();
    let known = call.params.text("hash").into_owned();
    let config = &call.context.config;
    let wait = options::wait(&call.params, config.default_query_time, config.max_query_time)?;
    let deadline =
        call.context.clock.now() + wait + call.context.rng.jitter(wait / options::JITTER_FRACTION);
    let mut changed = local.changed();
    loop {
        changed.mark_unchanged();
        local.resumed().await;
        // Check the permission in each round, because the token can lose it during a long wait.
        let caller = call.caller().await?;
        let (row, source) = local
            .service_with_source(&id)
            .ok_or_else(|| ApiError::NotFound(format!("unknown service ID: {id}")))?;
        caller.require(Resource::Service, Access::Read, Some(&row.name))?;
        let hash = hash::content_hash(&row);
        if hash != known || !changes_before(&mut changed, deadline).await {
            let body = Json::build(|out| json::service(out, &row, &config.datacenter, Some(&hash)));
            let value = HeaderValue::from_str(&hash).expect("hexadecimal digits");
            let response = ApiResponse::json(body).header(CONTENT_HASH, value);
            return Ok(response.header(DEFINED_BY, source_name(source)));
        }
    }
}

fn source_name(source: DefinitionSource) -> HeaderValue {
    HeaderValue::from_static(match source {
        DefinitionSource::File => "file",
        DefinitionSource::Api => "api",
        DefinitionSource::Container(_) => "container",
    })
}

async fn changes_before(changed: &mut tokio::sync::watch::Receiver<u64>, at: Instant) -> bool {
    matches!(tokio::time::timeout_at(at, changed.changed()).await, Ok(Ok(())))
}

async fn register(all: Arc<LocalRegistries>, mut call: Call) -> Result<ApiResponse, ApiError> {
    call.use_namespace_of_body()?;
    let local = registry::find(&all, &call).await?;
    let mut definition = parse_api_service(&call.bytes()?)?;
    permission::to_register(&local, &call, &definition).await?;
    definition.token = call.lasting_token().await?;
    for check in &mut definition.checks {
        check.token.clone_from(&definition.token);
    }
    let awaits_home = call.home_failure.is_some();
    definition.awaits_home = awaits_home;
    if let Some(sidecar) = &mut definition.sidecar {
        sidecar.awaits_home = awaits_home;
    }
    // Permissions do not depend on the port that the sidecar will get.
    if let Some(sidecar) = definition.completed_sidecar(0) {
        if !sidecar.token.is_empty() {
            call.token = CallToken { secret: sidecar.token.as_str().into(), is_default: false };
        }
        permission::to_register(&local, &call, &sidecar).await?;
    }
    // Some clients register their services again every few seconds. Log the warning only for the
    // first registration.
    let service = &definition.service;
    let is_new = local.service(&service.id).is_none();
    if is_new && let Some(text) = tag_warning(&service.tags) {
        tracing::warn!(service = %service.name, "service definition: {text}");
    }
    let name = "replace-existing-checks";
    let replace = call.params.has(name) && matches!(call.params.text(name).as_ref(), "" | "true");
    let adds = is_new || definition.checks.iter().any(|it| local.is_new_check(&it.check));
    let local = registry::open(&all, &call, adds).await?;
    let is_expected = |old: Option<&ServiceV1>| {
        !call.params.has("if-hash")
            || call.params.text("if-hash") == old.map(hash::content_hash).unwrap_or_default()
    };
    let added = local.add_service_if(definition, DefinitionSource::Api, replace, is_expected).await;
    if awaits_home {
        all.placement_wanted.notify_one();
    }
    added?;
    local.sync_now().await;
    Ok(ApiResponse::empty())
}

async fn deregister(all: Arc<LocalRegistries>, call: Call) -> Result<ApiResponse, ApiError> {
    let id = call.rest_text();
    if let Some(dormant) = registry::find_for_deleted_token(&all, &call, &id).await {
        let by =
            Requester { address: call.client, trace_id: call.trace_id, ..Requester::default() };
        dormant.remove_service(&id, &by).await?;
        return Ok(ApiResponse::empty());
    }

    let local = registry::find_for_removal(&all, &call, |it| it.service(&id).is_some()).await?;
    permission::to_change_service(&local, &call, &id).await?;
    local.remove_service(&id, &permission::requester(&call).await?).await?;
    local.sync_now().await;
    Ok(ApiResponse::empty())
}

async fn maintenance(all: Arc<LocalRegistries>, call: Call) -> Result<ApiResponse, ApiError> {
    let local = registry::find(&all, &call).await?;
    let id = call.named("Missing service ID")?;
    let enable = enable(&call)?;
    let reason = call.params.text("reason");
    permission::to_change_service(&local, &call, &id).await?;
    let requester = permission::requester(&call).await?;
    local.set_maintenance(Some(&id), enable.then_some(&*reason), &requester).await?;
    local.sync_now().await;
    Ok(ApiResponse::empty())
}

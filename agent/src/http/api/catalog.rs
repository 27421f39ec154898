//! `/v1/catalog`: nodes, services and their instances.

use std::sync::Arc;

use model::Name;
use model::api::input::{self, BodyValue};
use model::api::json::Json;
use model::api::registration::{self, RegistrationError};
use model::api::{self};
use model::catalog::filtered;
use model::row::{NodeV1, ServiceV1};
use model::rpc::{Body, Consistency, Instance, NewLease, NodeWithServices, Op};
use model::text::filter::{
    NODE, NodeRecord, SERVICE, SERVICE_NODE, ServiceNodeRecord, ServiceRecord,
};

use super::discovery::{elsewhere, filter, instances, near, node_meta, shown_dc, tags};
use super::lease;
use crate::http::call::{Call, decode_failed};
use crate::http::error::ApiError;
use crate::http::request::options::Options;
use crate::http::response::ApiResponse;
use crate::http::route::Route;

pub(crate) fn routes() -> Vec<Route> {
    vec![
        Route::put("/v1/catalog/register", register).namespaced(),
        Route::put("/v1/catalog/deregister", deregister).namespaced(),
        Route::get("/v1/catalog/datacenters", datacenters).in_any_namespace(),
        Route::watch("/v1/catalog/nodes", nodes).namespaced(),
        Route::watch("/v1/catalog/services", services).namespaced(),
        Route::watch("/v1/catalog/service/", |call| instances_of(call, false)).namespaced(),
        Route::watch("/v1/catalog/connect/", |call| instances_of(call, true)).namespaced(),
        Route::watch("/v1/catalog/node/", node).namespaced(),
        Route::watch("/v1/catalog/node-services/", node_services).namespaced(),
    ]
}

impl From<RegistrationError> for ApiError {
    fn from(error: RegistrationError) -> Self {
        match error {
            RegistrationError::Decode(_) => ApiError::BadRequest(error.to_string()),
            RegistrationError::Invalid(text) => ApiError::Internal(text),
        }
    }
}

/// Parses the options of a write whose body may name the datacenter. A datacenter in the query
/// string takes precedence over the one in the body.
fn options_with_dc(call: &Call, body_dc: &str) -> Result<Options, ApiError> {
    let mut options = call.write_options()?;
    if call.named_dc().is_empty() {
        options.dc = call.known_dc(body_dc)?;
    }
    Ok(options)
}

/// Parses the body of a write, and moves the request to the namespace that the body names.
fn parsed<'a>(body: &'a [u8], call: &mut Call) -> Result<BodyValue<'a>, ApiError> {
    let body = input::first_body_value(body).map_err(decode_failed)?;
    call.use_namespace_of(&body).map_err(decode_failed)?;
    Ok(body)
}

async fn register(mut call: Call) -> Result<ApiResponse, ApiError> {
    // An unknown datacenter in the query string is reported before errors in the body.
    call.write_options()?;
    let ttl_ms = lease::ttl_ms(&call)?;
    let (dc, registration) = registration::register(&parsed(&call.bytes()?, &mut call)?)?;
    let options = options_with_dc(&call, &dc)?;
    if let Some(ttl_ms) = ttl_ms {
        let create = Op::LeaseCreate(Box::new(NewLease { ttl_ms, registration }));
        return Ok(ApiResponse::json(lease::json(lease::write(&call, &options, create).await?)));
    }
    call.send(&options, Op::Register(Box::new(registration))).await?;
    Ok(ApiResponse::bool(true))
}

async fn deregister(mut call: Call) -> Result<ApiResponse, ApiError> {
    call.write_options()?;
    let (dc, node, service_id, check_id) =
        registration::deregister(&parsed(&call.bytes()?, &mut call)?)?;
    let options = options_with_dc(&call, &dc)?;
    let op = match (call.params.is_on("everywhere")?, service_id, check_id) {
        (false, service_id, check_id) => Op::Deregister { node, service_id, check_id },
        (true, Some(service_id), None) => Op::DeregisterEverywhere { node, service_id },
        (true, ..) => {
            let text = "?everywhere needs a ServiceID, and no CheckID";
            return Err(ApiError::BadRequest(text.to_owned()));
        }
    };
    call.send(&options, op).await?;
    Ok(ApiResponse::bool(true))
}

/// Lists the datacenters, nearest first. Works without a leader and returns no index. As in Consul,
/// `dc` has no effect: distances are measured from our datacenter.
async fn datacenters(call: Call) -> Result<ApiResponse, ApiError> {
    let mut options = call.own_options()?;
    options.consistency = Consistency::Stale;
    let (reply, source) = call.discover(&options, Op::Datacenters).await?;
    let names: Vec<Name> = reply.body.try_into()?;
    Ok(source.add_headers(ApiResponse::json(Json::build(|json| json.texts(&names)))))
}

async fn nodes(call: Call) -> Result<ApiResponse, ApiError> {
    let options = call.discovery_options()?;
    let filter = filter(&call, &NODE)?;
    let op = near(&call, &options, Op::Nodes { meta: node_meta(&call) });
    let (reply, source) = call.discover_filtered(&options, op).await?;
    let dc = shown_dc(&call, &options);
    let answer = call
        .encoded(reply.body, |mut rows: Vec<Arc<NodeV1>>| {
            if let Some(filter) = filter {
                rows.retain(|row| filter.matches(&NodeRecord(row, dc)));
            }
            let mut json = Json::with_capacity(2 + rows.len() * 400);
            json.array(&rows, |json, row| api::catalog::node(json, row, dc));
            Ok(ApiResponse::json(json.into_bytes()))
        })
        .await?;
    Ok(source.add_headers(answer.meta(&reply.meta)))
}

async fn services(call: Call) -> Result<ApiResponse, ApiError> {
    let options = call.discovery_options()?;
    let filter = filter(&call, &SERVICE_NODE)?;
    let meta = node_meta(&call);
    let Some(filter) = filter else {
        let (reply, source) = call.ask_cached(&options, Op::Services { meta }).await?;
        let answer = call
            .encoded(reply.body, |list: Vec<(Name, Vec<Name>)>| Ok(services_answer(&list)))
            .await?;
        return Ok(source.add_headers(answer.meta(&reply.meta)));
    };
    // A filter applies to instances, so the names are collected from the matching instances.
    let (reply, source) = call.discover_filtered(&options, Op::AllInstances { meta }).await?;
    let dc = shown_dc(&call, &options);
    let answer = call
        .encoded(reply.body, |body| {
            let list = match body {
                Body::Services(list) => list,
                body => filtered::services(&instances(body)?, &filter, dc),
            };
            Ok(services_answer(&list))
        })
        .await?;
    Ok(source.add_headers(answer.meta(&reply.meta)))
}

fn services_answer(list: &[(Name, Vec<Name>)]) -> ApiResponse {
    ApiResponse::json(Json::build(|json| api::catalog::services(json, list)))
}

async fn instances_of(call: Call, connect: bool) -> Result<ApiResponse, ApiError> {
    let mut options = call.discovery_options()?;
    let service = call.named("Missing service name")?;
    let elsewhere = elsewhere(&call)?;
    let filter = filter(&call, &SERVICE_NODE)?;
    call.await_round(&mut options, &service).await;
    let op = Op::ServiceNodes {
        service: Name::clone(&service),
        tags: tags(&call),
        meta: node_meta(&call),
        connect,
    };
    let (reply, source) = call.ask_cached(&options, near(&call, &options, op)).await?;
    let dc = shown_dc(&call, &options);
    let answer = call
        .encoded(reply.body, |body| {
            let rows = instances(body)?;
            let is_shown = |row: &Instance| {
                !elsewhere && filter.as_ref().is_none_or(|f| f.matches(&ServiceNodeRecord(row, dc)))
            };
            let shown: Vec<&Instance> = rows.iter().filter(|row| is_shown(row)).collect();
            let mut json = Json::with_capacity(2 + shown.len() * 700).in_namespace(&call.namespace);
            json.array(shown, |json, row| api::catalog::service_node(json, row, dc));
            Ok(ApiResponse::json(json.into_bytes()))
        })
        .await?;
    call.count_in_round(&options, &service, &reply.meta, &answer);
    Ok(source.add_headers(answer.meta(&reply.meta)))
}

async fn ask_node(
    call: &Call,
    show: impl FnOnce(&mut Json, Option<(&NodeV1, &[Arc<ServiceV1>])>, &str),
) -> Result<ApiResponse, ApiError> {
    let options = call.discovery_options()?;
    let node = call.named("Missing node name")?;
    let filter = filter(call, &SERVICE)?;
    let (reply, source) = call.discover(&options, Op::NodeServices { node }).await?;
    let answer = call
        .encoded(reply.body, |mut found: Option<NodeWithServices>| {
            if let (Some((_, services)), Some(filter)) = (&mut found, filter) {
                services.retain(|row| filter.matches(&ServiceRecord(row)));
            }
            let mut json = Json::default().in_namespace(&call.namespace);
            let found = found.as_ref().map(|(node, services)| (&**node, &services[..]));
            show(&mut json, found, shown_dc(call, &options));
            Ok(ApiResponse::json(json.into_bytes()))
        })
        .await?;
    Ok(source.add_headers(answer.meta(&reply.meta)))
}

async fn node(call: Call) -> Result<ApiResponse, ApiError> {
    ask_node(&call, api::catalog::node_services_map).await
}

async fn node_services(call: Call) -> Result<ApiResponse, ApiError> {
    ask_node(&call, api::catalog::node_services_list).await
}

//! `/v1/client-leases`, and `instances`, `override`, `metadata` and `threshold` in `/v1/catalog`:
//! what operators see and change of the leases, instances and services of other protocols.

use model::Name;
use model::api::input::{InputError, ObjectReader};
use model::api::json::{Json, ObjectWriter};
use model::client_lease::{LeaseOp, LeaseReply, LeaseStatus, PAGE_LEASES_MAX};
use model::instance::checker::NacosServiceSettings;
use model::instance::{
    CatalogInstance, InstanceChangeV1, InstanceEditV1, InstanceOp, InstanceRead, InstanceReply,
};
use model::row::{
    ClientKindV1, InstanceDetailsV1, InstanceKeyV1, InstanceStatusV1, InstanceWeightV1, LeaseKeyV1,
    NameMap, ServiceSettingsV1,
};
use model::rpc::{Body, RpcError};
use model::text::date::rfc3339_millis;
use model::text::duration::GoDuration;
use serde_json::Value;

use crate::http::call::{Call, decode_failed, unexpected_reply};
use crate::http::error::ApiError;
use crate::http::request::options::Options;
use crate::http::response::ApiResponse;
use crate::http::route::Route;

/// Default number of leases in a response.
const LEASES_DEFAULT: u32 = 1_000;

pub(crate) fn routes() -> Vec<Route> {
    vec![
        Route::get("/v1/client-leases", leases),
        Route::watch("/v1/catalog/instances/", instances),
        Route::put("/v1/catalog/override", put_override),
        Route::watch("/v1/catalog/metadata/", read_metadata),
        Route::put("/v1/catalog/metadata/", put_metadata),
        Route::watch("/v1/catalog/threshold/", read_threshold),
        Route::put("/v1/catalog/threshold/", put_threshold),
    ]
}

async fn leases(call: Call) -> Result<ApiResponse, ApiError> {
    let options = call.write_options()?;
    let kind_named = |name: &str| ClientKindV1::ALL.into_iter().find(|kind| kind.name() == name);
    let kind =
        call.params.parsed("protocol", "etcd, nacos, eureka, polaris or zookeeper", kind_named)?;
    let after = call.params.parsed("after", "the ID of a lease", |text| {
        let (kind, id) = text.split_once('/')?;
        Some(LeaseKeyV1 { kind: kind_named(kind)?, id: u64::from_str_radix(id, 16).ok()? })
    })?;
    let limit = call.params.number_in("limit", 1..=PAGE_LEASES_MAX)?;
    let op = LeaseOp::List { kind, after, limit: limit.unwrap_or(LEASES_DEFAULT) };
    let reply = call.send(&options, op.into()).await?;
    let LeaseReply::Leases(rows) = reply.body.try_into()? else { return Err(unexpected_reply()) };
    Ok(ApiResponse::json(Json::build(|json| json.array(&rows, lease))))
}

async fn instances(call: Call) -> Result<ApiResponse, ApiError> {
    let (options, service) = (call.options()?, call.named("Missing service name")?);
    let reply = call.ask(&options, InstanceRead::Service(service).into()).await?;
    let found = InstanceReply::of(&reply.body)?;
    let node = call.params.text("node");
    let id = call.params.text("id");
    let selects = |wanted: &str, name: &str| wanted.is_empty() || wanted.eq_ignore_ascii_case(name);
    let selected = found
        .instances
        .iter()
        .filter(|it| selects(&node, &it.rows.service.node) && selects(&id, &it.rows.service.id));
    Ok(ApiResponse::json(Json::build(|json| json.array(selected, instance))).meta(&reply.meta))
}

async fn put_override(call: Call) -> Result<ApiResponse, ApiError> {
    let options = call.write_options()?;
    let (key, edits) = override_edits(&call.json()?)?;
    edit_instance(&call, &options, key, edits).await?;
    Ok(ApiResponse::bool(true))
}

/// Edits an instance of another protocol, as an operator.
pub(super) async fn edit_instance(
    call: &Call,
    options: &Options,
    key: InstanceKeyV1,
    edits: Vec<InstanceEditV1>,
) -> Result<(), ApiError> {
    let op = InstanceOp::Write(None, vec![InstanceChangeV1::Edit(key, edits)]);
    let reply = call.send(options, op.into()).await?;
    match only_result(reply.body)? {
        Body::Bool(true) => Ok(()),
        _ => Err(ApiError::NotFound("The node has no instance with this ServiceID".into())),
    }
}

async fn read_metadata(call: Call) -> Result<ApiResponse, ApiError> {
    let (options, service) = (call.options()?, call.named("Missing service name")?);
    let reply = call.ask(&options, InstanceRead::Service(service).into()).await?;
    let record = NacosServiceSettings::of(InstanceReply::of(&reply.body)?.settings.as_deref());
    let json = serde_json::to_vec(&record.metadata).map_err(|_| unexpected_reply())?;
    Ok(ApiResponse::json(json).meta(&reply.meta))
}

/// Replaces the metadata of a service of Nacos, and keeps its other settings.
async fn put_metadata(call: Call) -> Result<ApiResponse, ApiError> {
    let (options, name) = (call.write_options()?, call.named("Missing service name")?);
    let metadata = serde_json::from_value(call.json()?);
    let metadata =
        metadata.map_err(|_| ApiError::BadRequest("The body must be an object of texts".into()))?;
    let read = call.send(&options, InstanceRead::Service(Name::clone(&name)).into()).await?;
    let old = InstanceReply::of(&read.body)?.settings.as_deref();
    let change = InstanceChangeV1::PutSettings(ServiceSettingsV1 {
        name,
        protection_threshold: old.map(|it| it.protection_threshold.clone()).unwrap_or_default(),
        record: NacosServiceSettings { metadata, ..NacosServiceSettings::of(old) }.encode(),
        ..ServiceSettingsV1::default()
    });
    write_for_nacos(&call, change).await
}

async fn read_threshold(call: Call) -> Result<ApiResponse, ApiError> {
    let options = call.options()?;
    let service = call.named("Missing service name")?;
    let reply = call.ask(&options, InstanceRead::Service(service).into()).await?;

    let settings = InstanceReply::of(&reply.body)?.settings.as_deref();
    let threshold = settings.and_then(|it| it.protection_threshold.parse::<f64>().ok());
    let json = Json::build_object(|fields| fields.name("Threshold").value(&Value::from(threshold)));
    Ok(ApiResponse::json(json).meta(&reply.meta))
}

/// Sets or removes the protection threshold of a service of Nacos, and keeps its other settings.
async fn put_threshold(call: Call) -> Result<ApiResponse, ApiError> {
    let options = call.write_options()?;
    let name = call.named("Missing service name")?;
    let threshold = match call.json()?.get("Threshold") {
        Some(Value::Number(number)) => number.to_string(),
        Some(Value::Null) => String::new(),
        _ => return Err(ApiError::BadRequest("Threshold must be a number, or null".into())),
    };

    let read = call.send(&options, InstanceRead::Service(Name::clone(&name)).into()).await?;
    let old = InstanceReply::of(&read.body)?.settings.as_deref();
    let change = InstanceChangeV1::PutSettings(ServiceSettingsV1 {
        name,
        protection_threshold: threshold.into(),
        record: NacosServiceSettings::of(old).encode(),
        ..ServiceSettingsV1::default()
    });
    write_for_nacos(&call, change).await
}

/// Makes a change as a client of Nacos would, and responds with its result.
pub(super) async fn write_for_nacos(
    call: &Call,
    change: InstanceChangeV1,
) -> Result<ApiResponse, ApiError> {
    change.check().map_err(ApiError::BadRequest)?;
    let op = InstanceOp::Write(Some(ClientKindV1::Nacos), vec![change]);
    let reply = call.send(&call.write_options()?, op.into()).await?;
    Ok(ApiResponse::bool(only_result(reply.body)? == Body::Bool(true)))
}

/// Returns the result of a batch with one change.
fn only_result(batch: Body) -> Result<Body, ApiError> {
    let mut results: Vec<Result<Body, RpcError>> = batch.try_into()?;
    Ok(results.pop().ok_or_else(unexpected_reply)??)
}

/// Parses the body of an override. A field that is `null` removes its part of the override.
fn override_edits(body: &Value) -> Result<(InstanceKeyV1, Vec<InstanceEditV1>), ApiError> {
    let parse = || -> Result<_, InputError> {
        let mut fields = ObjectReader::new(body, "Override")?;
        let (node, id) = (fields.text(&["Node"])?, fields.text(&["ServiceID"])?);
        let key = InstanceKeyV1 { node: Name::from(node), id: Name::from(id) };
        let (has_status, is_out) = (fields.has("TakenOut"), fields.bool_option(&["TakenOut"])?);
        let weight = fields.take_nullable(&["Weight"]);
        let meta = fields.take_nullable(&["Meta"]);
        fields.finish()?;
        Ok((key, has_status.then_some(is_out), weight, meta))
    };
    let (key, is_out, weight, meta) = parse().map_err(decode_failed)?;
    let status =
        |is_out| if is_out { InstanceStatusV1::OutOfService } else { InstanceStatusV1::Up };
    let mut edits = Vec::from_iter(is_out.map(|it| InstanceEditV1::OverrideStatus(it.map(status))));
    if let Some(given) = weight {
        let weight = given.as_f64().and_then(InstanceWeightV1::new);
        if weight.is_none() && !given.is_null() {
            return Err(ApiError::BadRequest("Weight must be a number from 0 to 65535".into()));
        }
        edits.push(InstanceEditV1::OverrideWeight(weight));
    }
    if let Some(given) = meta {
        let pairs: Option<NameMap> = serde_json::from_value(Value::clone(given))
            .map_err(|_| ApiError::BadRequest("Meta must be an object of texts".into()))?;
        edits.push(InstanceEditV1::RemoveOverrideMetadata(None));
        edits.extend(pairs.map(InstanceEditV1::AddOverrideMetadata));
    }
    if key.node.is_empty() || key.id.is_empty() || edits.is_empty() {
        let text = "Must provide Node, ServiceID, and TakenOut, Weight or Meta";
        return Err(ApiError::BadRequest(text.into()));
    }
    Ok((key, edits))
}

fn lease(json: &mut Json, status: &LeaseStatus) {
    let row = &status.row;
    json.object(|fields| {
        fields.text("ID", &lease_id(row.key));
        fields.name("TTL").plain(GoDuration::from_millis(row.ttl_ms));
        fields.name("Grace").plain(GoDuration::from_millis(row.grace_ms));
        fields.name("Remaining").plain(GoDuration::from_millis(status.remaining_ms));
        fields.bool("Overdue", row.is_overdue);
        fields.text("Owner", &row.owner.map(|id| id.to_string()).unwrap_or_default());
        fields.number("CreateIndex", row.create_index.0);
        fields.number("ModifyIndex", row.modify_index.0);
    });
}

/// Returns the protocol and the id, which is hexadecimal as in `etcdctl`.
fn lease_id(key: LeaseKeyV1) -> String {
    format!("{}/{:x}", key.kind.name(), key.id)
}

fn instance(json: &mut Json, instance: &CatalogInstance) {
    let service = &instance.rows.service;
    json.object(|fields| {
        fields.text("Node", &service.node);
        fields.text("ServiceID", &service.id);
        fields.text("Protocol", instance.details.as_ref().map_or("consul", |it| it.kind.name()));
        fields.text("Address", instance.address());
        fields.number("Port", instance.port());
        fields.bool("Healthy", instance.is_healthy());
        fields.bool("TakenOut", instance.is_taken_out());
        fields.name("Weight").float(instance.weight());
        metadata(fields, &instance.metadata());
        if let Some(details) = &instance.details {
            registration(fields, details);
        }
        let record = instance.details_of(ClientKindV1::Eureka).map(|details| &details.record);
        if let Some(Ok(record)) = record.map(|it| serde_json::from_slice::<Value>(it)) {
            fields.name("Eureka").value(&record);
        }
    });
}

fn registration(fields: &mut ObjectWriter<'_>, details: &InstanceDetailsV1) {
    fields.name("Registration").object(|fields| {
        fields.text("Status", details.status.name());
        fields.name("Weight").float(details.weight.number());
        fields.text("Lease", &details.lease_key().map(lease_id).unwrap_or_default());
        fields.text("Time", &rfc3339_millis(details.registered_ms));
    });
    let Some(set) = &details.overrides else { return };
    fields.name("Override").object(|fields| {
        fields.text_unless_empty("Status", set.status.map_or("", InstanceStatusV1::name));
        if let Some(weight) = set.weight {
            fields.name("Weight").float(weight.number());
        }
        metadata(fields, &set.metadata);
    });
}

fn metadata(fields: &mut ObjectWriter<'_>, pairs: &NameMap) {
    fields
        .name("Meta")
        .object(|fields| pairs.iter().for_each(|(key, it)| fields.key(key).text(it)));
}

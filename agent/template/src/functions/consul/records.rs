//! Converts rows to the structs of consul-template, with its names and order of fields.

use std::sync::Arc;

use model::Name;
use model::catalog::protection::in_maintenance;
use model::row::{CheckV1, KvV1, NameMap, NodeV1, ServiceAddressV1, ServiceV1, Status};
use model::rpc::Instance;

use crate::value::{InstanceField, Map, MapKey, Value};

pub(super) fn text(name: &Name) -> Value {
    Value::text(&**name)
}

fn id(id: Option<impl ToString>) -> Value {
    id.map_or(Value::EMPTY, |id| Value::text(id.to_string()))
}

fn sorted_tags(tags: &[Name]) -> Value {
    let mut tags: Vec<&Name> = tags.iter().collect();
    tags.sort();
    Value::list(tags.into_iter().map(text).collect())
}

fn text_map(entries: Option<&NameMap>) -> Value {
    let mut map = Map::with_zero(Value::EMPTY);
    map.is_nil = entries.is_none();
    for (key, value) in entries.into_iter().flatten() {
        map.insert(MapKey::text(&**key), text(value));
    }
    map.into()
}

/// `key` is the row's key without the prefix that was listed.
pub(super) fn key_pair(row: &KvV1, key: &[u8]) -> Value {
    let fields = vec![
        ("Path", Value::Text(row.key.clone())),
        ("Key", Value::text(key)),
        ("Value", Value::Text(row.value.clone())),
        ("CreateIndex", Value::Uint(row.create_index.0)),
        ("ModifyIndex", Value::Uint(row.modify_index.0)),
        ("LockIndex", Value::Uint(row.lock_index)),
        ("Flags", Value::Uint(row.flags)),
        ("Session", id(row.session)),
    ];
    Value::record("KeyPair", fields)
}

/// Returns the worst status of an instance's checks, or `maintenance`.
pub(super) fn status(row: &Instance) -> &'static str {
    let worst = row.checks.iter().map(|check| check.status).max().unwrap_or(Status::Passing);
    if in_maintenance(row) { "maintenance" } else { worst.as_str() }
}

const HEALTH_SERVICE: &[InstanceField] = &[
    ("Node", |row| text(&row.node.name)),
    ("NodeID", |row| id(row.node.id)),
    ("NodeAddress", |row| Value::text(&*row.node.consul_address())),
    ("NodeTaggedAddresses", |row| text_map(row.node.tagged_addresses.as_ref())),
    ("NodeMeta", |row| text_map(row.node.meta.as_ref())),
    ("ServiceMeta", |row| text_map(row.service.meta.as_ref())),
    ("Address", |Instance { node, service, .. }| {
        let own = service.consul_address();
        Value::text(&*if own.is_empty() { node.consul_address() } else { own })
    }),
    ("ServiceTaggedAddresses", |row| service_addresses(&row.service)),
    ("ID", |row| text(&row.service.id)),
    ("Name", |row| text(&row.service.name)),
    ("Tags", |row| sorted_tags(&row.service.tags)),
    ("Checks", |row| Value::list(row.checks.iter().map(|check| health_check(check)).collect())),
    ("Status", |row| Value::Text(status(row).into())),
    ("Port", |row| Value::Int(row.service.port.into())),
    ("Weights", |row| weights(&row.service)),
];

pub(super) fn health_service(row: &Instance) -> Value {
    Value::instance("HealthService", row.clone(), HEALTH_SERVICE, estimated_size(row))
}

/// Adds the lengths of the texts that can be long to a fixed size for the other fields.
fn estimated_size(Instance { node, service, checks }: &Instance) -> usize {
    const RECORD_BYTES: usize = 1_024;
    let metas = [&node.meta, &service.meta].into_iter().flatten().flatten();
    let texts = metas.flat_map(|(key, value)| [key, value]).chain(&service.tags);
    let checks = checks.iter().map(|check| RECORD_BYTES + check.notes.len() + check.output.len());
    RECORD_BYTES + texts.map(|text| size_of::<Value>() + text.len()).chain(checks).sum::<usize>()
}

fn weights(service: &ServiceV1) -> Value {
    let weights = [("Passing", service.weights.passing), ("Warning", service.weights.warning)];
    let weights = weights.map(|(name, weight)| (name, Value::Int(weight.into())));
    Value::record("AgentWeights", weights.into())
}

fn service_addresses(service: &ServiceV1) -> Value {
    let record = |address: Value, port: u16| {
        Value::record(
            "ServiceAddress",
            vec![("Address", address), ("Port", Value::Int(port.into()))],
        )
    };
    let mut map = Map::with_zero(record(Value::EMPTY, 0));
    map.is_nil = service.addresses().next().is_none();
    for (tag, ServiceAddressV1 { address, port }) in service.addresses() {
        map.insert(MapKey::text(&**tag), record(text(address), *port));
    }
    map.into()
}

fn health_check(check: &CheckV1) -> Value {
    let fields = vec![
        ("Node", text(&check.node)),
        ("CheckID", text(&check.id)),
        ("Name", text(&check.name)),
        ("Status", Value::Text(check.status.as_str().into())),
        ("Notes", text(&check.notes)),
        ("Output", text(&check.output)),
        ("ServiceID", text(&check.service_id)),
        ("ServiceName", text(&check.service_name)),
        ("ServiceTags", Value::list(check.service_tags.iter().map(text).collect())),
        ("Type", text(&check.kind)),
        ("CreateIndex", Value::Uint(check.create_index.0)),
        ("ModifyIndex", Value::Uint(check.modify_index.0)),
    ];
    Value::record("HealthCheck", fields)
}

pub(super) fn catalog_snippet(name: &Name, tags: &[Name]) -> Value {
    Value::record("CatalogSnippet", vec![("Name", text(name)), ("Tags", sorted_tags(tags))])
}

pub(super) fn node(node: &NodeV1, dc: &str) -> Value {
    let fields = vec![
        ("ID", id(node.id)),
        ("Node", text(&node.name)),
        ("Address", Value::text(&*node.consul_address())),
        ("Datacenter", Value::text(dc)),
        ("TaggedAddresses", text_map(node.tagged_addresses.as_ref())),
        ("Meta", text_map(node.meta.as_ref())),
    ];
    Value::record("Node", fields)
}

/// A node that does not exist has `nil` in the field `Node`.
pub(super) fn catalog_node(found: Option<&(Arc<NodeV1>, Vec<Arc<ServiceV1>>)>, dc: &str) -> Value {
    let mut services: Vec<&Arc<ServiceV1>> =
        found.into_iter().flat_map(|(_, services)| services).collect();
    services.sort_by_key(|service| (&service.name, &service.id));
    let services = services.into_iter().map(|service| node_service(service)).collect();
    let node = found.map_or(Value::Nil, |(row, _)| node(row, dc));
    Value::record("CatalogNode", vec![("Node", node), ("Services", Value::list(services))])
}

fn node_service(service: &ServiceV1) -> Value {
    let fields = vec![
        ("ID", text(&service.id)),
        ("Service", text(&service.name)),
        ("Tags", sorted_tags(&service.tags)),
        ("Meta", text_map(service.meta.as_ref())),
        ("Port", Value::Int(service.port.into())),
        ("Address", Value::text(&*service.consul_address())),
        ("EnableTagOverride", Value::Bool(service.enable_tag_override)),
    ];
    Value::record("CatalogNodeService", fields)
}

//! Encodes nodes, services, instances and checks as JSON.
//!
//! Health reads return many of these objects, and are the most frequent requests. So the functions
//! for nodes, services and checks write everything between two values as one piece of text.

use std::sync::Arc;

use super::json::{Json, ObjectWriter};
use crate::id::{LogIndex, Name};
use crate::row::{CheckV1, LocalityV1, NameMap, NodeV1, ServiceV1, WeightsV1};
use crate::rpc::Instance;

/// The `Proxy` object in the JSON of a service that has no proxy settings.
pub(crate) const NO_PROXY: &str = r#"{"Mode":"","MeshGateway":{},"Expose":{}}"#;

/// The fields from `Weights` to `PeerName` of a service for which [`has_defaults`] returns true.
const SERVICE_DEFAULTS: &str = concat!(
    r#","Weights":{"Passing":1,"Warning":1},"EnableTagOverride":false"#,
    r#","Proxy":{"Mode":"","MeshGateway":{},"Expose":{}},"Connect":{},"PeerName":"""#,
);

/// The fields from `Type` to `Definition` of a check that sets none of these fields.
const CHECK_DEFAULTS: &str =
    r#","Type":"","Interval":"","Timeout":"","ExposedPort":0,"Definition":{}"#;

/// Writes a text field. `name` is the quoted name with the punctuation before and after it.
#[inline]
fn text(json: &mut Json, name: &'static str, value: &str) {
    json.raw(name);
    json.text(value);
}

/// Writes the two indexes, which are the last fields of an object, and ends the object.
fn end_with_indexes(json: &mut Json, create: LogIndex, modify: LogIndex) {
    json.raw(r#","CreateIndex":"#);
    json.number(create.0);
    json.raw(r#","ModifyIndex":"#);
    json.number(modify.0);
    json.raw("}");
}

pub(super) fn indexes(fields: &mut ObjectWriter<'_>, create: LogIndex, modify: LogIndex) {
    fields.number("CreateIndex", create.0);
    fields.number("ModifyIndex", modify.0);
}

fn name_map(json: &mut Json, map: &NameMap) {
    json.object(|fields| {
        for (key, value) in map {
            fields.key(key).text(value);
        }
    });
}

pub(super) fn name_map_or_null(json: &mut Json, map: Option<&NameMap>) {
    match map {
        Some(map) => name_map(json, map),
        None => json.null(),
    }
}

fn locality(json: &mut Json, locality: &LocalityV1) {
    json.object(|fields| {
        fields.text("Region", &locality.region);
        fields.text("Zone", &locality.zone);
    });
}

fn weights(json: &mut Json, weights: WeightsV1) {
    json.object(|fields| {
        fields.number("Passing", weights.passing);
        fields.number("Warning", weights.warning);
    });
}

fn tagged_addresses(json: &mut Json, service: &ServiceV1) {
    json.object(|fields| {
        for (tag, address) in service.addresses() {
            fields.key(tag).object(|fields| {
                fields.text("Address", &address.address);
                fields.number("Port", address.port);
            });
        }
    });
}

/// Writes the named ports of a service.
pub fn ports(json: &mut Json, service: &ServiceV1) {
    json.array(service.ports(), |json, named| {
        json.object(|fields| {
            fields.text("Name", named.name);
            fields.number("Port", named.port);
            fields.bool("Default", named.is_default);
        });
    });
}

fn connect(json: &mut Json, service: &ServiceV1) {
    json.object(|fields| fields.bool_if_true("Native", service.connect_native));
}

pub(super) fn node_id(json: &mut Json, node: &NodeV1) {
    match node.id {
        Some(id) => json.plain(id),
        None => json.text(""),
    }
}

/// Writes a node.
pub fn node(json: &mut Json, node: &NodeV1, dc: &str) {
    json.raw(r#"{"ID":"#);
    node_id(json, node);
    text(json, r#","Node":"#, &node.name);
    text(json, r#","Address":"#, &node.consul_address());
    text(json, r#","Datacenter":"#, dc);
    json.raw(r#","TaggedAddresses":"#);
    name_map_or_null(json, node.tagged_addresses.as_ref());
    json.raw(r#","Meta":"#);
    name_map_or_null(json, node.meta.as_ref());
    if let Some(place) = &node.locality {
        json.raw(r#","Locality":"#);
        locality(json, place);
    }
    end_with_indexes(json, node.create_index, node.modify_index);
}

/// How to write an empty list.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum EmptyListStyle {
    /// Writes `[]`, as all reads of the catalog do.
    List,
    /// Writes `null`, as transactions do.
    Null,
}

fn tags(json: &mut Json, list: &[Name], empty_list: EmptyListStyle) {
    match empty_list {
        EmptyListStyle::Null if list.is_empty() => json.null(),
        EmptyListStyle::Null | EmptyListStyle::List => json.texts(list),
    }
}

/// Writes a service as part of its node (Consul's `NodeService`).
pub fn service(json: &mut Json, service: &ServiceV1) {
    service_with(json, service, EmptyListStyle::List);
}

pub(crate) fn service_with(json: &mut Json, service: &ServiceV1, empty_list: EmptyListStyle) {
    json.raw("{");
    if !service.kind.is_empty() {
        text(json, r#""Kind":"#, &service.kind);
        json.raw(",");
    }
    text(json, r#""ID":"#, &service.id);
    text(json, r#","Service":"#, &service.name);
    json.raw(r#","Tags":"#);
    tags(json, &service.tags, empty_list);
    text(json, r#","Address":"#, &service.consul_address());
    if service.addresses().next().is_some() {
        json.raw(r#","TaggedAddresses":"#);
        tagged_addresses(json, service);
    }
    json.raw(r#","Meta":"#);
    name_map_or_null(json, service.meta.as_ref());
    if service.port != 0 {
        json.raw(r#","Port":"#);
        json.number(service.port);
    }
    if service.ports().next().is_some() {
        json.raw(r#","Ports":"#);
        ports(json, service);
    }
    if !service.socket_path.is_empty() {
        text(json, r#","SocketPath":"#, &service.socket_path);
    }
    if has_defaults(service) {
        json.raw(SERVICE_DEFAULTS);
    } else {
        json.raw(r#","Weights":"#);
        weights(json, service.weights);
        json.raw(r#","EnableTagOverride":"#);
        json.bool(service.enable_tag_override);
        json.raw(r#","Proxy":"#);
        json.raw(service.proxy_json.as_deref().unwrap_or(NO_PROXY));
        json.raw(r#","Connect":"#);
        connect(json, service);
        json.raw(r#","PeerName":"""#);
    }
    if let Some(place) = &service.locality {
        json.raw(r#","Locality":"#);
        locality(json, place);
    }
    json.namespace_field();
    end_with_indexes(json, service.create_index, service.modify_index);
}

/// Returns whether all rarely used settings of the service have their default values.
fn has_defaults(service: &ServiceV1) -> bool {
    service.weights == WeightsV1::default()
        && !service.enable_tag_override
        && service.proxy_json.is_none()
        && !service.connect_native
}

/// Writes a service instance and its node as one flat object (Consul's `ServiceNode`).
pub fn service_node(json: &mut Json, instance: &Instance, dc: &str) {
    let (node, service) = (&*instance.node, &*instance.service);
    json.object(|fields| {
        node_id(fields.name("ID"), node);
        fields.text("Node", &node.name);
        fields.text("Address", &node.consul_address());
        fields.text("Datacenter", dc);
        name_map_or_null(fields.name("TaggedAddresses"), node.tagged_addresses.as_ref());
        name_map_or_null(fields.name("NodeMeta"), node.meta.as_ref());
        fields.text("ServiceKind", &service.kind);
        fields.text("ServiceID", &service.id);
        fields.text("ServiceName", &service.name);
        fields.name("ServiceTags").texts(&service.tags);
        fields.text("ServiceAddress", &service.consul_address());
        if service.addresses().next().is_some() {
            tagged_addresses(fields.name("ServiceTaggedAddresses"), service);
        }
        weights(fields.name("ServiceWeights"), service.weights);
        match &service.meta {
            Some(meta) => name_map(fields.name("ServiceMeta"), meta),
            None => fields.name("ServiceMeta").raw("{}"),
        }
        fields.number("ServicePort", service.port);
        if service.ports().next().is_some() {
            ports(fields.name("ServicePorts"), service);
        }
        fields.text("ServiceSocketPath", &service.socket_path);
        fields.bool("ServiceEnableTagOverride", service.enable_tag_override);
        fields.name("ServiceProxy").raw(service.proxy_json.as_deref().unwrap_or(NO_PROXY));
        connect(fields.name("ServiceConnect"), service);
        match &service.locality {
            Some(place) => locality(fields.name("ServiceLocality"), place),
            None => fields.name("ServiceLocality").null(),
        }
        fields.namespace_field();
        indexes(fields, service.create_index, service.modify_index);
    });
}

/// Writes a health check.
pub fn check(json: &mut Json, check: &CheckV1) {
    check_with(json, check, EmptyListStyle::List);
}

pub(crate) fn check_with(json: &mut Json, check: &CheckV1, empty_list: EmptyListStyle) {
    text(json, r#"{"Node":"#, &check.node);
    text(json, r#","CheckID":"#, &check.id);
    text(json, r#","Name":"#, &check.name);
    text(json, r#","Status":"#, check.status.as_str());
    text(json, r#","Notes":"#, &check.notes);
    text(json, r#","Output":"#, &check.output);
    text(json, r#","ServiceID":"#, &check.service_id);
    text(json, r#","ServiceName":"#, &check.service_name);
    json.raw(r#","ServiceTags":"#);
    tags(json, &check.service_tags, empty_list);
    let texts = [&check.kind, &check.interval, &check.timeout];
    let is_plain = check.exposed_port == 0 && check.definition_json.is_none();
    if is_plain && texts.iter().all(|text| text.is_empty()) {
        json.raw(CHECK_DEFAULTS);
    } else {
        text(json, r#","Type":"#, &check.kind);
        text(json, r#","Interval":"#, &check.interval);
        text(json, r#","Timeout":"#, &check.timeout);
        json.raw(r#","ExposedPort":"#);
        json.number(check.exposed_port);
        json.raw(r#","Definition":"#);
        json.raw(check.definition_json.as_deref().unwrap_or("{}"));
    }
    json.namespace_field();
    end_with_indexes(json, check.create_index, check.modify_index);
}

/// Writes a list of checks.
pub fn checks(json: &mut Json, list: &[Arc<CheckV1>]) {
    json.array(list, |json, row| check(json, row));
}

/// Encodes service instances with their nodes and checks, as in `/v1/health/service`.
pub fn health_entries(instances: &[&Instance], dc: &str, namespace: &Name) -> Vec<u8> {
    let mut json = Json::with_capacity(encoded_size(instances, dc)).in_namespace(namespace);
    json.array(instances, |json, instance| health_entry(json, instance, dc));
    json.into_bytes()
}

/// Like [`health_entries`], for instances that may be borrowed from other datacenters.
pub fn routed_entries(instances: &[&Instance], dc: &str, namespace: &Name) -> Vec<u8> {
    let mut json = Json::with_capacity(encoded_size(instances, dc)).in_namespace(namespace);
    json.array(instances, |json, instance| {
        let own = crate::traffic::remote::borrowed_from(instance);
        health_entry(json, instance, own.map_or(dc, |own| own));
    });
    json.into_bytes()
}

/// Returns the approximate size in bytes of the result of [`health_entries`].
///
/// This function also loads the rows into the processor's cache, before they are encoded. The rows
/// are spread over the memory. The processor can load several of them at the same time, but only if
/// it does little other work for each row, as in this function.
fn encoded_size(instances: &[&Instance], dc: &str) -> usize {
    /// Size of an instance without its texts, lists and checks.
    const INSTANCE: usize = 480;
    /// Size of a check without its texts and tags.
    const CHECK: usize = 250;
    /// Size of a tagged address without its texts.
    const ADDRESS: usize = 40;
    let list = |texts: &[Name]| texts.iter().map(|text| text.len() + 3).sum::<usize>();
    let map = |map: &Option<NameMap>| {
        map.iter().flatten().map(|(key, value)| key.len() + value.len() + 6).sum::<usize>()
    };
    let rows = instances.iter().map(|instance| {
        let (node, service) = (&instance.node, &instance.service);
        let names = node.name.len() + node.address.len() + service.name.len() + service.id.len();
        let others = service.kind.len() + service.address.len() + service.socket_path.len();
        INSTANCE + dc.len() + names + others
    });
    let checks = instances.iter().flat_map(|instance| &instance.checks).map(|check| {
        let names = check.node.len() + check.id.len() + check.name.len();
        let service = check.service_id.len() + check.service_name.len() + list(&check.service_tags);
        let settings = check.kind.len() + check.interval.len() + check.timeout.len();
        CHECK + names + service + settings + check.notes.len() + check.output.len()
    });
    let details = instances.iter().map(|instance| {
        let (node, service) = (&instance.node, &instance.service);
        let addresses = service.tagged_addresses.iter();
        let addresses = addresses.map(|(tag, found)| ADDRESS + tag.len() + found.address.len());
        let maps = map(&service.meta) + map(&node.meta) + map(&node.tagged_addresses);
        list(&service.tags) + maps + addresses.sum::<usize>()
    });
    rows.sum::<usize>() + checks.sum::<usize>() + details.sum::<usize>()
}

/// Writes a service instance with its node and checks.
pub(super) fn health_entry(json: &mut Json, instance: &Instance, dc: &str) {
    json.raw(r#"{"Node":"#);
    node(json, &instance.node, dc);
    json.raw(r#","Service":"#);
    service(json, &instance.service);
    json.raw(r#","Checks":"#);
    checks(json, &instance.checks);
    json.raw("}");
}

/// Writes names of services with their tags, as in `/v1/catalog/services`.
pub fn services(json: &mut Json, list: &[(Name, Vec<Name>)]) {
    json.object(|fields| {
        for (name, tags) in list {
            fields.key(name).texts(tags);
        }
    });
}

/// Writes a node and a map of its services, as in `/v1/catalog/node`; `null` if there is no such
/// node.
pub fn node_services_map(json: &mut Json, found: Option<(&NodeV1, &[Arc<ServiceV1>])>, dc: &str) {
    let Some((row, list)) = found else { return json.null() };
    json.object(|fields| {
        node(fields.name("Node"), row, dc);
        fields.name("Services").object(|fields| {
            for row in list {
                service(fields.key(&row.id), row);
            }
        });
    });
}

/// Writes a node and a list of its services, as in `/v1/catalog/node-services`.
pub fn node_services_list(json: &mut Json, found: Option<(&NodeV1, &[Arc<ServiceV1>])>, dc: &str) {
    let Some((row, list)) = found else {
        return json.raw(r#"{"Node":null,"Services":null}"#);
    };
    json.object(|fields| {
        node(fields.name("Node"), row, dc);
        fields.name("Services").array(list, |json, row| service(json, row));
    });
}

#[cfg(test)]
mod tests;

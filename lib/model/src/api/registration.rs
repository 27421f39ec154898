//! Parses and validates the bodies of `/v1/catalog/register` and `/v1/catalog/deregister`.

use super::input::{InputError, JsonValue, ObjectReader};
use super::{definition, metadata, proxy};
use crate::catalog::ports::{self, NamedPort};
use crate::id::{LogIndex, Name};
use crate::row::{
    CheckV1, LocalityV1, NameMap, NodeV1, ServiceAddressV1, ServiceV1, Status, WeightsV1,
};
use crate::rpc::Registration;

/// Reasons why a registration is invalid.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum RegistrationError {
    /// The body cannot be parsed (status 400).
    #[error("Request decode failed: {0}")]
    Decode(#[from] InputError),
    /// The body contains an invalid value (status 500 in Consul).
    #[error("{0}")]
    Invalid(String),
}

fn invalid<T>(text: impl Into<String>) -> Result<T, RegistrationError> {
    Err(RegistrationError::Invalid(text.into()))
}

/// Parses the body of `/v1/catalog/register`. Returns the datacenter, which is empty if none is
/// given, and the objects to register.
pub fn register<V: JsonValue>(body: &V) -> Result<(Name, Registration), RegistrationError> {
    let mut object = ObjectReader::new(body, "RegisterRequest")?;
    let dc = object.text(&["Datacenter"])?;
    let id = object.text(&["ID"])?;
    let name = object.text(&["Node"])?;
    let address = object.text(&["Address"])?;
    let tagged_addresses = names(object.text_map(&["TaggedAddresses"])?);
    let meta = names(object.text_map(&["NodeMeta"])?);
    let locality = locality(object.take(&["Locality"]))?;
    let peer = object.text(&["PeerName"])?;
    let skip_node_update = object.bool(&["SkipNodeUpdate"])?;
    let service_value = object.take(&["Service"]);
    let check_values =
        object.take(&["Check"]).into_iter().chain(object.list(&["Checks"])?.unwrap_or(&[]));
    object.ignore(&["Token", "WriteRequest", "CreateIndex", "ModifyIndex"]);
    allow_namespace(&mut object)?;
    object.finish()?;
    let mut service = service_value.map(|value| read_service(value, name)).transpose()?;
    let mut checks = Vec::new();
    for value in check_values {
        checks.push(read_check(value, name)?);
    }

    if name.is_empty() {
        return invalid("Must provide node");
    }
    if address.is_empty() && !skip_node_update {
        return invalid("Must provide address if SkipNodeUpdate is not set");
    }
    let id = match id {
        "" => None,
        text => match text.parse() {
            Ok(id) => Some(id),
            Err(_) => return invalid(format!("Bad node ID: {}", uuid_fault(id))),
        },
    };
    if !peer.is_empty() {
        return invalid("cannot register requests with PeerName in them");
    }
    if let Some(service) = &mut service {
        check_service(service)?;
    }
    for check in &checks {
        if !check.node.eq_ignore_ascii_case(name) {
            return invalid(format!(
                "Node '{}' for check '{}' doesn't match register request node '{name}'",
                check.node, check.id
            ));
        }
        // A check with an empty id would become a critical check of the node, which the client did
        // not intend.
        if check.id.is_empty() {
            return invalid(format!(
                "failed inserting check on node {}: failed inserting check: object missing \
                 primary index",
                crate::text::duration::quote(name)
            ));
        }
    }
    let node = NodeV1 {
        name: name.into(),
        id,
        address: address.into(),
        tagged_addresses,
        meta,
        locality,
        ..NodeV1::default()
    };
    // Some clients send an empty object if there is no service.
    let services = service.into_iter().filter(|service| !service.name.is_empty()).collect();
    Ok((dc.into(), Registration { node, skip_node_update, services, checks }))
}

/// Contents of a `/v1/catalog/deregister` body: datacenter (empty if none is given), node, service
/// id, check id.
pub type Deregistration = (Name, Name, Option<Name>, Option<Name>);

/// Parses the body of `/v1/catalog/deregister`.
pub fn deregister<V: JsonValue>(body: &V) -> Result<Deregistration, RegistrationError> {
    let mut object = ObjectReader::new(body, "DeregisterRequest")?;
    let dc = object.text(&["Datacenter"])?;
    let node = object.text(&["Node"])?;
    let given = |text: &str| if text.is_empty() { None } else { Some(text.into()) };
    let service = given(object.text(&["ServiceID"])?);
    let check = given(object.text(&["CheckID"])?);
    object.ignore(&["Address", "Token", "WriteRequest"]);
    refuse_peer(&mut object)?;
    allow_namespace(&mut object)?;
    object.finish()?;
    if node.is_empty() {
        return invalid("Must provide node");
    }
    Ok((dc.into(), node.into(), service, check))
}

/// Refuses the objects of a peered cluster. The request would otherwise change the local ones.
pub(super) fn refuse_peer<V: JsonValue>(
    object: &mut ObjectReader<'_, V>,
) -> Result<(), InputError> {
    if object.text(&["PeerName"])?.is_empty() {
        return Ok(());
    }
    let text = "the field \"PeerName\" must be empty: there is no cluster peering";
    Err(InputError::Syntax(text.to_owned()))
}

/// Refuses all namespaces and partitions except `default`, for objects that exist only there.
pub(super) fn refuse_tenants<V: JsonValue>(
    object: &mut ObjectReader<'_, V>,
) -> Result<(), InputError> {
    if !matches!(object.text(&["Namespace"])?, "" | "default") {
        let text = "the field \"Namespace\" must be empty or \"default\": objects of this kind \
                    exist only there";
        return Err(InputError::Syntax(text.to_owned()));
    }
    refuse_partition(object)
}

/// Accepts any namespace, which [`super::namespace::of_body`] reads, but no partition.
fn allow_namespace<V: JsonValue>(object: &mut ObjectReader<'_, V>) -> Result<(), InputError> {
    object.text(&["Namespace"])?;
    refuse_partition(object)
}

/// Refuses all partitions except `default`, because Muster has no others.
pub(super) fn refuse_partition<V: JsonValue>(
    object: &mut ObjectReader<'_, V>,
) -> Result<(), InputError> {
    if matches!(object.text(&["Partition"])?, "" | "default") {
        return Ok(());
    }
    let text = "json: unknown field \"Partition\" - Partitions are a Consul Enterprise feature";
    Err(InputError::Syntax(text.to_owned()))
}

pub(crate) fn names(map: Option<Vec<(&str, &str)>>) -> Option<NameMap> {
    Some(map?.into_iter().map(|(key, value)| (key.into(), value.into())).collect())
}

pub(crate) fn locality<V: JsonValue>(
    value: Option<&V>,
) -> Result<Option<Box<LocalityV1>>, InputError> {
    let Some(value) = value else { return Ok(None) };
    let mut object = ObjectReader::new(value, "Locality")?;
    let read = LocalityV1 {
        region: object.text(&["Region"])?.into(),
        zone: object.text(&["Zone"])?.into(),
    };
    object.finish()?;
    Ok(Some(Box::new(read)))
}

/// Reads a number that must fit in 16 bits.
fn u16_field<V: JsonValue>(
    object: &mut ObjectReader<'_, V>,
    name: &str,
) -> Result<u16, InputError> {
    let number = object.int(&[name])?;
    u16::try_from(number).map_err(|_| InputError::Type {
        found: format!("number {number}"),
        field: format!("RegisterRequest.{name}"),
        wanted: "int",
    })
}

pub(crate) fn read_service<V: JsonValue>(value: &V, node: &str) -> Result<ServiceV1, InputError> {
    let mut object = ObjectReader::new(value, "NodeService")?;
    let weights = match object.take(&["Weights"]) {
        None => WeightsV1::default(),
        Some(value) => {
            let mut weights = ObjectReader::new(value, "Weights")?;
            let read = WeightsV1 {
                passing: u16_field(&mut weights, "Passing")?,
                warning: u16_field(&mut weights, "Warning")?,
            };
            weights.finish()?;
            read
        }
    };
    let mut tagged_addresses = Vec::new();
    for (tag, value) in object.map(&["TaggedAddresses"])?.unwrap_or_default() {
        let mut address = ObjectReader::new(value, "ServiceAddress")?;
        let read = ServiceAddressV1 {
            address: address.text(&["Address"])?.into(),
            port: u16_field(&mut address, "Port")?,
        };
        address.finish()?;
        tagged_addresses.push((tag.into(), read));
    }
    let mut port = u16_field(&mut object, "Port")?;
    let named = object.list(&["Ports"])?.unwrap_or_default().iter().map(read_port);
    let named = named.collect::<Result<Vec<_>, _>>()?;
    ports::store(&named, &mut port, &mut tagged_addresses).map_err(InputError::Ports)?;
    let connect_native = match object.take(&["Connect"]) {
        None => false,
        Some(value) => ObjectReader::new(value, "ServiceConnect")?.bool(&["Native"])?,
    };
    let service = ServiceV1 {
        node: node.into(),
        id: object.text(&["ID"])?.into(),
        name: object.text(&["Service"])?.into(),
        kind: object.text(&["Kind"])?.into(),
        tags: texts(object.texts(&["Tags"])?),
        address: object.text(&["Address"])?.into(),
        port,
        socket_path: object.text(&["SocketPath"])?.into(),
        tagged_addresses: tagged_addresses.into_iter().collect(),
        meta: names(object.text_map(&["Meta"])?),
        weights,
        enable_tag_override: object.bool(&["EnableTagOverride"])?,
        proxy_json: proxy::normalised(object.take(&["Proxy"]).map(V::to_serde).as_deref(), "")?,
        connect_native,
        locality: locality(object.take(&["Locality"]))?,
        create_index: LogIndex::ZERO,
        modify_index: LogIndex::ZERO,
    };
    object.ignore(&["CreateIndex", "ModifyIndex"]);
    refuse_peer(&mut object)?;
    allow_namespace(&mut object)?;
    object.finish()?;
    Ok(service)
}

fn read_port<V: JsonValue>(value: &V) -> Result<NamedPort<'_>, InputError> {
    let mut object = ObjectReader::new(value, "ServicePort")?;
    let port = NamedPort {
        name: object.text(&["Name"])?,
        port: u16_field(&mut object, "Port")?,
        is_default: object.bool(&["Default"])?,
    };
    object.finish()?;
    Ok(port)
}

fn texts(list: Option<Vec<&str>>) -> Vec<Name> {
    list.unwrap_or_default().into_iter().map(Into::into).collect()
}

fn check_service(service: &mut ServiceV1) -> Result<(), RegistrationError> {
    if service.name.is_empty() && !service.id.is_empty() {
        return invalid("Must provide service name (Service.Service) when service ID is provided");
    }
    if service.id.is_empty() {
        service.id = Name::clone(&service.name);
    }
    if matches!(&*service.address, "0.0.0.0" | "::" | "[::]") {
        return invalid("Invalid service address");
    }
    if let Some(meta) = &service.meta {
        metadata::validate_service(meta, &service.kind).or_else(|text| {
            invalid(format!(
                "failed inserting service: Invalid Service Meta for node {} and serviceID {}: {text}",
                service.node, service.id
            ))
        })?;
    }
    if &*service.kind == "connect-proxy" && service.port == 0 && service.socket_path.is_empty() {
        return invalid("Port or SocketPath must be set for a connect-proxy");
    }
    Ok(())
}

/// Returns Go's error text for an id that is not a UUID.
pub(super) fn uuid_fault(id: &str) -> String {
    let dash = |at: usize| id.as_bytes().get(at) == Some(&b'-');
    if id.len() != 36 {
        return "uuid string is wrong length".to_owned();
    }
    if ![8, 13, 18, 23].into_iter().all(dash) {
        return "uuid is improperly formatted".to_owned();
    }
    let digits = id.bytes().filter(|byte| *byte != b'-');
    match digits.clone().find(|byte| !byte.is_ascii_hexdigit()) {
        Some(byte) => {
            let shown = char::from(byte);
            format!("encoding/hex: invalid byte: U+{byte:04X} '{shown}'")
        }
        None => "decoded hex is the wrong length".to_owned(),
    }
}

pub(crate) fn read_check<V: JsonValue>(
    value: &V,
    node: &str,
) -> Result<CheckV1, RegistrationError> {
    let mut object = ObjectReader::new(value, "HealthCheck")?;
    let name = object.text(&["Name"])?;
    let id = object.text(&["CheckID"])?;
    let check_node = object.text(&["Node"])?;
    let definition = object.take(&["Definition"]).map(V::to_serde);
    let definition = definition::normalised(definition.as_deref())?;
    let kind = object.text(&["Type"])?;
    let status = object.text(&["Status"])?;
    let check = CheckV1 {
        node: if check_node.is_empty() { node } else { check_node }.into(),
        id: if id.is_empty() { name } else { id }.into(),
        name: name.into(),
        status: match status {
            "" => Status::Critical,
            word => match Status::parse(word) {
                Some(status) => status,
                None => {
                    return invalid(format!(
                        "Invalid check status {}: must be passing, warning or critical",
                        crate::text::duration::quote(word)
                    ));
                }
            },
        },
        notes: object.text(&["Notes"])?.into(),
        output: object.text(&["Output"])?.into(),
        service_id: object.text(&["ServiceID"])?.into(),
        service_name: object.text(&["ServiceName"])?.into(),
        service_tags: texts(object.texts(&["ServiceTags"])?),
        kind: if kind.is_empty() { definition.kind } else { kind }.into(),
        interval: object.text(&["Interval"])?.into(),
        timeout: object.text(&["Timeout"])?.into(),
        exposed_port: u16_field(&mut object, "ExposedPort")?,
        definition_json: definition.json,
        create_index: LogIndex::ZERO,
        modify_index: LogIndex::ZERO,
    };
    object.ignore(&["CreateIndex", "ModifyIndex"]);
    refuse_peer(&mut object)?;
    allow_namespace(&mut object)?;
    object.finish()?;
    Ok(check)
}

#[cfg(test)]
mod tests;

//! Gives filters access to rows by the field names that clients see.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;

use super::eval::of_json;
use super::schema::SERVICE_DEFAULTS;
use crate::catalog::overview::FullNode;
use crate::connect::Intention;
use crate::gossip::members::Member;
use crate::gossip::tags::Tags;
use crate::id::Name;
use crate::row::{
    CheckV1, ConfigEntryV1, NameMap, NodeV1, ServiceAddressV1, ServiceV1, SortedMap, WeightsV1,
};
use crate::rpc::Instance;

/// Value of a field.
pub enum FieldValue<'a> {
    /// No value, because the map does not contain the key.
    Missing,
    /// A string.
    Text(Cow<'a, str>),
    /// An integer.
    Int(i64),
    /// A boolean.
    Bool(bool),
    /// A list of strings.
    Texts(&'a [Name]),
    /// A map of strings; `None` is an empty map.
    Map(Option<&'a NameMap>),
    /// A map of lists of strings.
    Lists(&'a BTreeMap<Name, Vec<Name>>),
    /// Tags of a gossip member, also a map of strings.
    Tags(&'a Tags),
    /// A map of addresses.
    Addresses(&'a SortedMap<ServiceAddressV1>),
    /// An object.
    Record(Box<dyn FilterRecord + 'a>),
    /// A list of objects.
    Records(Vec<Box<dyn FilterRecord + 'a>>),
    /// A part of an object that is stored as JSON. The stored JSON omits default values.
    Json(serde_json::Value),
}

/// A record with named fields.
pub trait FilterRecord {
    /// Returns the value of a field in the record's schema.
    fn field(&self, name: &str) -> FieldValue<'_>;
}

fn text(value: &str) -> FieldValue<'_> {
    FieldValue::Text(Cow::Borrowed(value))
}

fn proxy(json: Option<&Name>) -> FieldValue<'static> {
    let parsed = json.and_then(|text| serde_json::from_str(text).ok());
    FieldValue::Json(parsed.unwrap_or(serde_json::Value::Null))
}

fn id_text(node: &NodeV1) -> FieldValue<'static> {
    FieldValue::Text(node.id.map_or(Cow::Borrowed(""), |id| Cow::Owned(id.to_string())))
}

/// A node and the name of its datacenter.
pub struct NodeRecord<'a>(pub &'a NodeV1, pub &'a str);

impl FilterRecord for NodeRecord<'_> {
    fn field(&self, name: &str) -> FieldValue<'_> {
        match name {
            "ID" => id_text(self.0),
            "Node" => text(&self.0.name),
            "Address" => FieldValue::Text(self.0.consul_address()),
            "Datacenter" => text(self.1),
            "PeerName" | "Partition" => text(""),
            "TaggedAddresses" => FieldValue::Map(self.0.tagged_addresses.as_ref()),
            "Meta" => FieldValue::Map(self.0.meta.as_ref()),
            _ => FieldValue::Missing,
        }
    }
}

/// A service.
pub struct ServiceRecord<'a>(pub &'a ServiceV1);

impl FilterRecord for ServiceRecord<'_> {
    fn field(&self, name: &str) -> FieldValue<'_> {
        let row = self.0;
        match name {
            "Kind" => text(&row.kind),
            "ID" => text(&row.id),
            "Service" => text(&row.name),
            "Tags" => FieldValue::Texts(&row.tags),
            "Address" => FieldValue::Text(row.consul_address()),
            "TaggedAddresses" => FieldValue::Addresses(&row.tagged_addresses),
            "Meta" => FieldValue::Map(row.meta.as_ref()),
            "Port" => FieldValue::Int(row.port.into()),
            "SocketPath" => text(&row.socket_path),
            "Weights" => FieldValue::Record(Box::new(Weights(row.weights))),
            "EnableTagOverride" => FieldValue::Bool(row.enable_tag_override),
            "Proxy" => proxy(row.proxy_json.as_ref()),
            "Connect" => FieldValue::Record(Box::new(Connect(row.connect_native))),
            "PeerName" => text(""),
            _ => FieldValue::Missing,
        }
    }
}

struct Weights(WeightsV1);

impl FilterRecord for Weights {
    fn field(&self, name: &str) -> FieldValue<'_> {
        match name {
            "Passing" => FieldValue::Int(self.0.passing.into()),
            "Warning" => FieldValue::Int(self.0.warning.into()),
            _ => FieldValue::Missing,
        }
    }
}

struct Connect(bool);

impl FilterRecord for Connect {
    fn field(&self, name: &str) -> FieldValue<'_> {
        if name == "Native" { FieldValue::Bool(self.0) } else { FieldValue::Missing }
    }
}

pub(crate) struct AddressRecord<'a>(pub(crate) &'a ServiceAddressV1);

impl FilterRecord for AddressRecord<'_> {
    fn field(&self, name: &str) -> FieldValue<'_> {
        match name {
            "Address" => text(&self.0.address),
            "Port" => FieldValue::Int(self.0.port.into()),
            _ => FieldValue::Missing,
        }
    }
}

/// A service instance and its node as one flat record. The second field is the name of this
/// datacenter.
pub struct ServiceNodeRecord<'a>(pub &'a Instance, pub &'a str);

impl FilterRecord for ServiceNodeRecord<'_> {
    fn field(&self, name: &str) -> FieldValue<'_> {
        let (node, service) = (&*self.0.node, &*self.0.service);
        match name {
            "ID" => id_text(node),
            "Node" => text(&node.name),
            "Address" => FieldValue::Text(node.consul_address()),
            "Datacenter" => text(self.1),
            "TaggedAddresses" => FieldValue::Map(node.tagged_addresses.as_ref()),
            "NodeMeta" => FieldValue::Map(node.meta.as_ref()),
            "ServiceKind" => text(&service.kind),
            "ServiceID" => text(&service.id),
            "ServiceName" => text(&service.name),
            "ServiceTags" => FieldValue::Texts(&service.tags),
            "ServiceAddress" => FieldValue::Text(service.consul_address()),
            "ServiceTaggedAddresses" => FieldValue::Addresses(&service.tagged_addresses),
            "ServiceWeights" => FieldValue::Record(Box::new(Weights(service.weights))),
            "ServiceMeta" => FieldValue::Map(service.meta.as_ref()),
            "ServicePort" => FieldValue::Int(service.port.into()),
            "ServiceSocketPath" => text(&service.socket_path),
            "ServiceEnableTagOverride" => FieldValue::Bool(service.enable_tag_override),
            "ServiceProxy" => proxy(service.proxy_json.as_ref()),
            "ServiceConnect" => FieldValue::Record(Box::new(Connect(service.connect_native))),
            "PeerName" => text(""),
            _ => FieldValue::Missing,
        }
    }
}

/// A check.
pub struct CheckRecord<'a>(pub &'a CheckV1);

impl FilterRecord for CheckRecord<'_> {
    fn field(&self, name: &str) -> FieldValue<'_> {
        let row = self.0;
        match name {
            "Node" => text(&row.node),
            "CheckID" => text(&row.id),
            "Name" => text(&row.name),
            "Status" => text(row.status.as_str()),
            "Notes" => text(&row.notes),
            "Output" => text(&row.output),
            "ServiceID" => text(&row.service_id),
            "ServiceName" => text(&row.service_name),
            "ServiceTags" => FieldValue::Texts(&row.service_tags),
            "Type" => text(&row.kind),
            "Interval" => text(&row.interval),
            "Timeout" => text(&row.timeout),
            "ExposedPort" => FieldValue::Int(row.exposed_port.into()),
            "PeerName" => text(""),
            _ => FieldValue::Missing,
        }
    }
}

/// A service instance with its node and checks. The second field is the name of this datacenter.
pub struct HealthRecord<'a>(pub &'a Instance, pub &'a str);

impl FilterRecord for HealthRecord<'_> {
    fn field(&self, name: &str) -> FieldValue<'_> {
        match name {
            "Node" => FieldValue::Record(Box::new(NodeRecord(&self.0.node, self.1))),
            "Service" => FieldValue::Record(Box::new(ServiceRecord(&self.0.service))),
            "Checks" => checks(&self.0.checks),
            _ => FieldValue::Missing,
        }
    }
}

fn checks(rows: &[Arc<CheckV1>]) -> FieldValue<'_> {
    let records = rows.iter().map(|row| Box::new(CheckRecord(row)) as Box<dyn FilterRecord + '_>);
    FieldValue::Records(records.collect())
}

fn services(rows: &[Arc<ServiceV1>]) -> FieldValue<'_> {
    let records = rows.iter().map(|row| Box::new(ServiceRecord(row)) as Box<dyn FilterRecord + '_>);
    FieldValue::Records(records.collect())
}

/// A node with its services and checks.
pub struct FullNodeRecord<'a>(pub &'a FullNode);

impl FilterRecord for FullNodeRecord<'_> {
    fn field(&self, name: &str) -> FieldValue<'_> {
        let node = &*self.0.node;
        match name {
            "ID" => id_text(node),
            "Node" => text(&node.name),
            "Address" => FieldValue::Text(node.consul_address()),
            "TaggedAddresses" => FieldValue::Map(node.tagged_addresses.as_ref()),
            "Meta" => FieldValue::Map(node.meta.as_ref()),
            "Services" => services(&self.0.services),
            "Checks" => checks(&self.0.checks),
            "PeerName" => text(""),
            _ => FieldValue::Missing,
        }
    }
}

/// A member of a gossip pool. The protocol versions are always those that Consul's members report.
pub struct MemberRecord<'a>(pub &'a Member);

impl FilterRecord for MemberRecord<'_> {
    fn field(&self, name: &str) -> FieldValue<'_> {
        let member = self.0;
        match name {
            "Name" => text(&member.name),
            "Addr" => FieldValue::Text(Cow::Owned(member.address.ip().to_string())),
            "Port" => FieldValue::Int(member.address.port().into()),
            "Tags" => FieldValue::Tags(&member.tags),
            "Status" => FieldValue::Int(member.state as i64),
            "ProtocolMin" => FieldValue::Int(1),
            "ProtocolMax" | "DelegateMax" => FieldValue::Int(5),
            "ProtocolCur" | "DelegateMin" => FieldValue::Int(2),
            "DelegateCur" => FieldValue::Int(4),
            _ => FieldValue::Missing,
        }
    }
}

/// A config entry of the kind `service-defaults`.
pub struct ServiceDefaultsRecord {
    fields: serde_json::Value,
    meta: NameMap,
}

impl ServiceDefaultsRecord {
    /// Reads the fields from the stored JSON.
    pub fn new(row: &ConfigEntryV1) -> Self {
        let fields: serde_json::Value = serde_json::from_str(&row.json.0).unwrap_or_default();
        let meta = text_map(&fields["Meta"]);
        Self { fields, meta }
    }
}

impl FilterRecord for ServiceDefaultsRecord {
    fn field(&self, name: &str) -> FieldValue<'_> {
        match SERVICE_DEFAULTS.kind(name) {
            Some(_) if name == "Meta" => FieldValue::Map(Some(&self.meta)),
            Some(kind) => of_json(self.fields.get(name).cloned().unwrap_or_default(), kind),
            None => FieldValue::Missing,
        }
    }
}

/// An intention.
pub struct IntentionRecord<'a>(&'a Intention, NameMap);

impl<'a> IntentionRecord<'a> {
    /// Prepares an intention for filters.
    pub fn new(intention: &'a Intention) -> Self {
        Self(intention, text_map(&intention.meta))
    }
}

impl FilterRecord for IntentionRecord<'_> {
    fn field(&self, name: &str) -> FieldValue<'_> {
        let Self(intention, meta) = self;
        match name {
            "ID" => text(&intention.id),
            "Description" => text(&intention.description),
            "SourceNS" | "DestinationNS" => text("default"),
            "SourceName" => text(&intention.source),
            "SourcePeer" => text(&intention.source_peer),
            "SourceType" => text("consul"),
            "DestinationName" => text(&intention.destination),
            "Action" => text(intention.action.word()),
            "Meta" => FieldValue::Map(Some(meta)),
            "Precedence" => FieldValue::Int(intention.precedence().into()),
            _ => FieldValue::Missing,
        }
    }
}

/// Converts a JSON object of texts. Any other value counts as an empty object.
fn text_map(object: &serde_json::Value) -> NameMap {
    let pairs = object.as_object().into_iter().flatten();
    pairs
        .map(|(key, value)| (key.as_str().into(), value.as_str().unwrap_or_default().into()))
        .collect()
}

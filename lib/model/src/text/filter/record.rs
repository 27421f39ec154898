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
pub enum Value<'a> {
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
    Record(Box<dyn Record + 'a>),
    /// A list of objects.
    Records(Vec<Box<dyn Record + 'a>>),
    /// A part of an object that is stored as JSON. The stored JSON omits default values.
    Json(serde_json::Value),
}

/// A record with named fields.
pub trait Record {
    /// Returns the value of a field in the record's schema.
    fn field(&self, name: &str) -> Value<'_>;
}

fn text(value: &str) -> Value<'_> {
    Value::Text(Cow::Borrowed(value))
}

fn proxy(json: Option<&Name>) -> Value<'static> {
    let parsed = json.and_then(|text| serde_json::from_str(text).ok());
    Value::Json(parsed.unwrap_or(serde_json::Value::Null))
}

fn id_text(node: &NodeV1) -> Value<'static> {
    Value::Text(node.id.map_or(Cow::Borrowed(""), |id| Cow::Owned(id.to_string())))
}

/// A node and the name of its datacenter.
pub struct NodeRecord<'a>(pub &'a NodeV1, pub &'a str);

impl Record for NodeRecord<'_> {
    fn field(&self, name: &str) -> Value<'_> {
        match name {
            "ID" => id_text(self.0),
            "Node" => text(&self.0.name),
            "Address" => text(&self.0.address),
            "Datacenter" => text(self.1),
            "PeerName" | "Partition" => text(""),
            "TaggedAddresses" => Value::Map(self.0.tagged_addresses.as_ref()),
            "Meta" => Value::Map(self.0.meta.as_ref()),
            _ => Value::Missing,
        }
    }
}

/// A service.
pub struct ServiceRecord<'a>(pub &'a ServiceV1);

impl Record for ServiceRecord<'_> {
    fn field(&self, name: &str) -> Value<'_> {
        let row = self.0;
        match name {
            "Kind" => text(&row.kind),
            "ID" => text(&row.id),
            "Service" => text(&row.name),
            "Tags" => Value::Texts(&row.tags),
            "Address" => text(&row.address),
            "TaggedAddresses" => Value::Addresses(&row.tagged_addresses),
            "Meta" => Value::Map(row.meta.as_ref()),
            "Port" => Value::Int(row.port.into()),
            "SocketPath" => text(&row.socket_path),
            "Weights" => Value::Record(Box::new(Weights(row.weights))),
            "EnableTagOverride" => Value::Bool(row.enable_tag_override),
            "Proxy" => proxy(row.proxy_json.as_ref()),
            "Connect" => Value::Record(Box::new(Connect(row.connect_native))),
            "PeerName" => text(""),
            _ => Value::Missing,
        }
    }
}

struct Weights(WeightsV1);

impl Record for Weights {
    fn field(&self, name: &str) -> Value<'_> {
        match name {
            "Passing" => Value::Int(self.0.passing.into()),
            "Warning" => Value::Int(self.0.warning.into()),
            _ => Value::Missing,
        }
    }
}

struct Connect(bool);

impl Record for Connect {
    fn field(&self, name: &str) -> Value<'_> {
        if name == "Native" { Value::Bool(self.0) } else { Value::Missing }
    }
}

pub(crate) struct Address<'a>(pub(crate) &'a ServiceAddressV1);

impl Record for Address<'_> {
    fn field(&self, name: &str) -> Value<'_> {
        match name {
            "Address" => text(&self.0.address),
            "Port" => Value::Int(self.0.port.into()),
            _ => Value::Missing,
        }
    }
}

/// A service instance and its node as one flat record. The second field is the name of this
/// datacenter.
pub struct ServiceNodeRecord<'a>(pub &'a Instance, pub &'a str);

impl Record for ServiceNodeRecord<'_> {
    fn field(&self, name: &str) -> Value<'_> {
        let (node, service) = (&*self.0.node, &*self.0.service);
        match name {
            "ID" => id_text(node),
            "Node" => text(&node.name),
            "Address" => text(&node.address),
            "Datacenter" => text(self.1),
            "TaggedAddresses" => Value::Map(node.tagged_addresses.as_ref()),
            "NodeMeta" => Value::Map(node.meta.as_ref()),
            "ServiceKind" => text(&service.kind),
            "ServiceID" => text(&service.id),
            "ServiceName" => text(&service.name),
            "ServiceTags" => Value::Texts(&service.tags),
            "ServiceAddress" => text(&service.address),
            "ServiceTaggedAddresses" => Value::Addresses(&service.tagged_addresses),
            "ServiceWeights" => Value::Record(Box::new(Weights(service.weights))),
            "ServiceMeta" => Value::Map(service.meta.as_ref()),
            "ServicePort" => Value::Int(service.port.into()),
            "ServiceSocketPath" => text(&service.socket_path),
            "ServiceEnableTagOverride" => Value::Bool(service.enable_tag_override),
            "ServiceProxy" => proxy(service.proxy_json.as_ref()),
            "ServiceConnect" => Value::Record(Box::new(Connect(service.connect_native))),
            "PeerName" => text(""),
            _ => Value::Missing,
        }
    }
}

/// A check.
pub struct CheckRecord<'a>(pub &'a CheckV1);

impl Record for CheckRecord<'_> {
    fn field(&self, name: &str) -> Value<'_> {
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
            "ServiceTags" => Value::Texts(&row.service_tags),
            "Type" => text(&row.kind),
            "Interval" => text(&row.interval),
            "Timeout" => text(&row.timeout),
            "ExposedPort" => Value::Int(row.exposed_port.into()),
            "PeerName" => text(""),
            _ => Value::Missing,
        }
    }
}

/// A service instance with its node and checks. The second field is the name of this datacenter.
pub struct HealthRecord<'a>(pub &'a Instance, pub &'a str);

impl Record for HealthRecord<'_> {
    fn field(&self, name: &str) -> Value<'_> {
        match name {
            "Node" => Value::Record(Box::new(NodeRecord(&self.0.node, self.1))),
            "Service" => Value::Record(Box::new(ServiceRecord(&self.0.service))),
            "Checks" => checks(&self.0.checks),
            _ => Value::Missing,
        }
    }
}

fn checks(rows: &[Arc<CheckV1>]) -> Value<'_> {
    let records = rows.iter().map(|row| Box::new(CheckRecord(row)) as Box<dyn Record + '_>);
    Value::Records(records.collect())
}

fn services(rows: &[Arc<ServiceV1>]) -> Value<'_> {
    let records = rows.iter().map(|row| Box::new(ServiceRecord(row)) as Box<dyn Record + '_>);
    Value::Records(records.collect())
}

/// A node with its services and checks.
pub struct FullNodeRecord<'a>(pub &'a FullNode);

impl Record for FullNodeRecord<'_> {
    fn field(&self, name: &str) -> Value<'_> {
        let node = &*self.0.node;
        match name {
            "ID" => id_text(node),
            "Node" => text(&node.name),
            "Address" => text(&node.address),
            "TaggedAddresses" => Value::Map(node.tagged_addresses.as_ref()),
            "Meta" => Value::Map(node.meta.as_ref()),
            "Services" => services(&self.0.services),
            "Checks" => checks(&self.0.checks),
            "PeerName" => text(""),
            _ => Value::Missing,
        }
    }
}

/// A member of a gossip pool. The protocol versions are always those that Consul's members report.
pub struct MemberRecord<'a>(pub &'a Member);

impl Record for MemberRecord<'_> {
    fn field(&self, name: &str) -> Value<'_> {
        let member = self.0;
        match name {
            "Name" => text(&member.name),
            "Addr" => Value::Text(Cow::Owned(member.address.ip().to_string())),
            "Port" => Value::Int(member.address.port().into()),
            "Tags" => Value::Tags(&member.tags),
            "Status" => Value::Int(member.state as i64),
            "ProtocolMin" => Value::Int(1),
            "ProtocolMax" | "DelegateMax" => Value::Int(5),
            "ProtocolCur" | "DelegateMin" => Value::Int(2),
            "DelegateCur" => Value::Int(4),
            _ => Value::Missing,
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

impl Record for ServiceDefaultsRecord {
    fn field(&self, name: &str) -> Value<'_> {
        match SERVICE_DEFAULTS.kind(name) {
            Some(_) if name == "Meta" => Value::Map(Some(&self.meta)),
            Some(kind) => of_json(self.fields.get(name).cloned().unwrap_or_default(), kind),
            None => Value::Missing,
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

impl Record for IntentionRecord<'_> {
    fn field(&self, name: &str) -> Value<'_> {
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
            "Meta" => Value::Map(Some(meta)),
            "Precedence" => Value::Int(intention.precedence().into()),
            _ => Value::Missing,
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

//! Reads of the catalog: datacenters, nodes and services.

use std::collections::BTreeMap;

use model::Name;
use serde::Deserialize;

use super::read::{nullable, or_empty};
use super::{ApiClient, ApiResponse, Read, path};

/// Metadata or tagged addresses. Some outputs show the difference between `null` and `{}`.
pub type OptionalPairs = Option<BTreeMap<Name, Name>>;

/// A node of the catalog.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
#[expect(missing_docs, reason = "the fields are those of the API")]
pub struct Node {
    #[serde(rename = "Node")]
    pub name: Name,
    #[serde(rename = "ID", default)]
    pub id: Name,
    #[serde(default)]
    pub address: Name,
    #[serde(default)]
    pub datacenter: Name,
    pub tagged_addresses: OptionalPairs,
    #[serde(alias = "NodeMeta")]
    pub meta: OptionalPairs,
    pub locality: Option<Box<Locality>>,
}

/// An instance of a service, without its node and its checks.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
#[expect(missing_docs, reason = "the fields are those of the API")]
pub struct Service {
    #[serde(rename = "ID")]
    pub id: Name,
    #[serde(rename = "Service")]
    pub name: Name,
    /// Empty, except for proxies and gateways.
    #[serde(default)]
    pub kind: Name,
    #[serde(default)]
    pub address: Name,
    /// Consul stores any number here.
    #[serde(default)]
    pub port: i64,
    #[serde(default)]
    pub socket_path: Name,
    #[serde(default, deserialize_with = "nullable")]
    pub tagged_addresses: BTreeMap<Name, ServiceAddress>,
    #[serde(default, deserialize_with = "nullable")]
    pub tags: Vec<Name>,
    pub meta: OptionalPairs,
    pub locality: Option<Box<Locality>>,
    #[serde(default, deserialize_with = "nullable")]
    pub weights: Weights,
    #[serde(default)]
    pub enable_tag_override: bool,
    #[serde(default, deserialize_with = "nullable")]
    connect: ConnectSettings,
    #[serde(default, deserialize_with = "nullable")]
    proxy: ProxySettings,
    /// 0 if the response lacks it, so it must not be the condition of a write.
    #[serde(default)]
    pub modify_index: u64,
}

impl Service {
    /// Returns the address of the instance, which is that of its node unless it has its own.
    pub fn host<'a>(&'a self, node: &'a Node) -> &'a Name {
        if self.address.is_empty() { &node.address } else { &self.address }
    }

    /// Returns the service for which this instance accepts connections of the mesh.
    pub fn mesh_name(&self) -> &str {
        if self.connect.native { &self.name } else { &self.proxy.destination_service_name }
    }
}

/// The place of a node or an instance.
#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
#[expect(missing_docs, reason = "the fields are those of the API")]
pub struct Locality {
    pub region: Name,
    pub zone: Name,
}

/// A further address of an instance.
#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
#[expect(missing_docs, reason = "the fields are those of the API")]
pub struct ServiceAddress {
    pub address: Name,
    pub port: i64,
}

/// The weight of an instance for each status. Both are 0 if the response has none.
#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
#[expect(missing_docs, reason = "the fields are those of the API")]
pub struct Weights {
    pub passing: i64,
    pub warning: i64,
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct ConnectSettings {
    native: bool,
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct ProxySettings {
    destination_service_name: Name,
}

/// A node with its instances, by their ids.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
#[expect(missing_docs, reason = "the fields are those of the API")]
pub struct NodeServices {
    pub node: Node,
    #[serde(default, deserialize_with = "nullable")]
    pub services: BTreeMap<Name, Service>,
}

/// The node and the id of an instance.
#[derive(Debug, Deserialize)]
#[expect(missing_docs, reason = "the fields are those of the API")]
pub struct ServiceNode {
    #[serde(flatten)]
    pub node: Node,
    #[serde(rename = "ServiceID")]
    pub service_id: Name,
}

impl ApiClient {
    /// Reads the names of the datacenters, nearest first. This needs no permission.
    pub fn datacenters(&self) -> Read<'_, Vec<String>> {
        self.typed("/v1/catalog/datacenters", or_empty)
    }

    /// Reads all nodes.
    pub fn nodes(&self) -> Read<'_, Vec<Node>> {
        self.typed("/v1/catalog/nodes", or_empty)
    }

    /// Reads a node with its instances. The catalog also finds a node by the beginning of its id.
    pub fn node(&self, name: &str) -> Read<'_, Option<NodeServices>> {
        self.typed(&path("/v1/catalog/node", name), ApiResponse::json)
    }

    /// Reads the names of all services, each with the tags of its instances.
    pub fn services(&self) -> Read<'_, BTreeMap<Name, Vec<Name>>> {
        self.typed("/v1/catalog/services", |response| {
            let services: BTreeMap<Name, Option<Vec<Name>>> = or_empty(response)?;
            Ok(services.into_iter().map(|(name, tags)| (name, tags.unwrap_or_default())).collect())
        })
    }

    /// Reads the node of each instance of a service.
    pub fn service_nodes(&self, service: &str) -> Read<'_, Vec<ServiceNode>> {
        self.typed(&path("/v1/catalog/service", service), or_empty)
    }
}

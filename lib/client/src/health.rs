//! Reads of checks, and of instances and nodes together with their checks.

use model::LogIndex;
use model::Name;
use model::row::{CheckV1, Status};
use serde::Deserialize;

use super::catalog::{Node, Service};
use super::read::{nullable, or_empty};
use super::{ApiClient, Read, path};

/// The route of [`ApiClient::mesh_instances`], for the proxy, which sends its requests itself.
pub const MESH_ROUTE: &str = "/v1/health/connect";

/// A health check with its last result.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
#[expect(missing_docs, reason = "the fields are those of the API")]
pub struct Check {
    #[serde(rename = "CheckID")]
    pub id: Name,
    pub status: Name,
    #[serde(default)]
    pub node: Name,
    #[serde(default)]
    pub name: Name,
    #[serde(default)]
    pub notes: Name,
    #[serde(default)]
    pub output: Name,
    /// Empty for a check of the whole node.
    #[serde(rename = "ServiceID", default)]
    pub service_id: Name,
    #[serde(default)]
    pub service_name: Name,
    #[serde(default, deserialize_with = "nullable")]
    pub service_tags: Vec<Name>,
    #[serde(rename = "Type", default)]
    pub kind: Name,
    #[serde(default)]
    pub interval: Name,
    #[serde(default)]
    pub create_index: u64,
    /// 0 if the response lacks it, so it must not be the condition of a write.
    #[serde(default)]
    pub modify_index: u64,
}

impl Check {
    /// Returns the parsed status. An unknown one counts as critical.
    pub fn health(&self) -> Status {
        Status::parse(&self.status).unwrap_or(Status::Critical)
    }
}

impl From<Check> for CheckV1 {
    fn from(check: Check) -> Self {
        Self {
            node: check.node,
            id: check.id,
            name: check.name,
            status: Status::parse(&check.status).unwrap_or_default(),
            notes: check.notes,
            output: check.output,
            service_id: check.service_id,
            service_name: check.service_name,
            service_tags: check.service_tags,
            kind: check.kind,
            create_index: LogIndex(check.create_index),
            modify_index: LogIndex(check.modify_index),
            ..Self::default()
        }
    }
}

/// An instance with its node, and the checks of both.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
#[expect(missing_docs, reason = "the fields are those of the API")]
pub struct HealthEntry {
    pub node: Node,
    pub service: Service,
    #[serde(default, deserialize_with = "nullable")]
    pub checks: Vec<Check>,
}

/// A node with all its instances and checks.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
#[expect(missing_docs, reason = "the fields are those of the API")]
pub struct NodeHealth {
    #[serde(flatten)]
    pub node: Node,
    /// Empty, unless Consul has imported the node from a peer.
    #[serde(default)]
    pub peer_name: Name,
    #[serde(default, deserialize_with = "nullable")]
    pub services: Vec<Service>,
    #[serde(default, deserialize_with = "nullable")]
    pub checks: Vec<Check>,
}

impl ApiClient {
    /// Reads the instances of a service.
    pub fn instances(&self, service: &str) -> Read<'_, Vec<HealthEntry>> {
        self.typed(&path("/v1/health/service", service), or_empty)
    }

    /// Reads the instances that accept connections of the mesh for a service.
    pub fn mesh_instances(&self, service: &str) -> Read<'_, Vec<HealthEntry>> {
        self.typed(&path(MESH_ROUTE, service), or_empty)
    }

    /// Reads the checks of a node and of its instances.
    pub fn checks_of_node(&self, node: &str) -> Read<'_, Vec<Check>> {
        self.typed(&path("/v1/health/node", node), or_empty)
    }

    /// Reads all checks that have this status.
    pub fn checks_with_status(&self, status: Status) -> Read<'_, Vec<Check>> {
        self.typed(&path("/v1/health/state", status.as_str()), or_empty)
    }

    /// Reads the whole catalog as of one moment.
    pub fn health_of_nodes(&self) -> Read<'_, Vec<NodeHealth>> {
        self.typed("/v1/internal/ui/nodes", or_empty)
    }
}

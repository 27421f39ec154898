//! Reads the catalog.

use std::collections::BTreeSet;

use client::ApiError;
use model::row::SERF_HEALTH;
use serde::Deserialize;
use serde_json::{Map, Value};

use crate::fields::{compact, list, only, select, text, without};
use crate::migrate::cluster::ClusterClient;
use crate::migrate::inventory::{COPY_MARK, CatalogNode, MIRROR_MARK, NodeInventory, NodeOwner};

/// Returns all nodes with their services and checks. It is the only read that returns them as of
/// one moment, so that no instance is seen without its checks.
pub(in crate::migrate) const NODES_PATH: &str = "/v1/internal/ui/nodes";
/// A query for [`NODES_PATH`] that keeps the response empty, for its index.
pub(in crate::migrate) const NO_NODES: &[(&str, &str)] = &[("filter", "Node == \"\"")];
/// The statuses of checks that do not pass.
pub(in crate::migrate) const FAILING: [&str; 2] = ["critical", "warning"];
/// Node metadata that every agent sets.
const AGENT_META: &str = "consul-network-segment";

/// A node with the fields that must not be missing, or else its mirrors would be removed.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct ListedNode {
    node: String,
    #[serde(deserialize_with = "Option::deserialize")]
    services: Option<Vec<Map<String, Value>>>,
    #[serde(deserialize_with = "Option::deserialize")]
    checks: Option<Vec<Map<String, Value>>>,
    #[serde(flatten)]
    rest: Map<String, Value>,
}

impl ListedNode {
    fn into_json(self) -> Value {
        let mut json = Value::from(self.rest);
        json["Node"] = self.node.into();
        json["Services"] = self.services.unwrap_or_default().into();
        json["Checks"] = self.checks.unwrap_or_default().into();
        json
    }
}

pub(in crate::migrate) async fn nodes(cluster: &ClusterClient) -> Result<NodeInventory, ApiError> {
    let listed: Vec<ListedNode> = cluster.get(NODES_PATH, &[]).await?;
    Ok(nodes_of(&listed.into_iter().map(ListedNode::into_json).collect::<Vec<_>>()))
}

/// Reads the node with this name in lower case.
pub(in crate::migrate) async fn node(
    cluster: &ClusterClient,
    name: &str,
) -> Result<Option<CatalogNode>, ApiError> {
    let path = client::path("/v1/internal/ui/node", name);
    let listed: Option<ListedNode> = cluster.find(&path, &[]).await?;
    Ok(listed.and_then(|listed| nodes_of(&[listed.into_json()]).remove(name)))
}

/// Returns a number that changes whenever the catalog does.
pub(in crate::migrate) async fn nodes_index(cluster: &ClusterClient) -> Result<u64, ApiError> {
    cluster.index(NODES_PATH, NO_NODES).await
}

/// The node in lower case, the id and the status of each check that does not pass.
pub(in crate::migrate) type FailingChecks = BTreeSet<(String, String, String)>;

/// Reads the checks that do not pass, which are few even in a large catalog.
pub(in crate::migrate) async fn failing_checks(
    cluster: &ClusterClient,
) -> Result<FailingChecks, ApiError> {
    let mut failing = FailingChecks::new();
    for status in FAILING {
        let checks: Vec<Value> =
            cluster.get(&client::path("/v1/health/state", status), &[]).await?;
        failing.extend(checks.iter().map(|check| {
            let node = text(check, "Node").to_lowercase();
            (node, text(check, "CheckID").to_owned(), status.to_owned())
        }));
    }
    Ok(failing)
}

/// Converts a response of [`NODES_PATH`]. Leaves out the nodes that were imported from a peer.
pub(in crate::migrate) fn nodes_of(listed: &[Value]) -> NodeInventory {
    let own = listed.iter().filter(|node| text(node, "PeerName").is_empty()).map(node_of);
    own.map(|node| (node.name().to_lowercase(), node)).collect()
}

fn node_of(listed: &Value) -> CatalogNode {
    let mut row = only(listed, &["ID", "Node", "Address", "TaggedAddresses"]);
    row["Meta"] = select(&listed["Meta"], |name| name != AGENT_META && name != "consul-version");
    let services = list(listed, "Services").iter().filter(|service| service["ID"] != "consul");
    let services = services.map(|listed| {
        let mut service = without(listed, &[]);
        // Next to `Ports`, Muster always shows the default port, and Consul does not.
        if let Some(default) = list(listed, "Ports").iter().find(|port| port["Default"] == true) {
            service["Port"] = default["Port"].clone();
        }
        // Each cluster assigns virtual addresses itself.
        service["TaggedAddresses"] =
            select(&listed["TaggedAddresses"], |name| !name.starts_with("consul-virtual"));
        (text(listed, "ID").to_owned(), compact(&service))
    });
    let checks = list(listed, "Checks").iter().filter(|check| check["ServiceID"] != "consul");
    let checks = checks.map(|check| {
        let body = without(check, &["Node", "ServiceName", "ServiceTags"]);
        (text(check, "CheckID").to_owned(), compact(&body))
    });
    CatalogNode {
        owner: owner_of(listed),
        row: compact(&row),
        services: services.collect(),
        checks: checks.collect(),
    }
}

/// An agent that takes over the name of a mirror leaves the mark in place for a moment, so the
/// signs of an agent take precedence.
fn owner_of(listed: &Value) -> NodeOwner {
    let has_meta = |name: &str| listed["Meta"].get(name).is_some();
    let is_member = list(listed, "Checks").iter().any(|check| check["CheckID"] == SERF_HEALTH);
    if list(listed, "Services").iter().any(|service| service["ID"] == "consul") {
        NodeOwner::Server
    } else if is_member || has_meta(AGENT_META) {
        NodeOwner::Client
    } else if has_meta(MIRROR_MARK) {
        NodeOwner::Mirror
    } else if has_meta(COPY_MARK) {
        NodeOwner::Copy
    } else {
        NodeOwner::External
    }
}

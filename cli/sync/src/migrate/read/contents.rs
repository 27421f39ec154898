//! All that a migration needs to know about one cluster, from its API or from a snapshot.

use std::collections::BTreeSet;

use client::ApiError;
use model::DEFAULT_NAMESPACE;
use rt::Clock;
use serde_json::Value;

use super::keys::{key_names, keys, session_keys, sessions};
use super::listing::ObjectListing;
use super::nodes::{nodes, nodes_index, nodes_of};
use super::objects::ObjectReader;
use crate::fields::{list, text};
use crate::migrate::cluster::ClusterClient;
use crate::migrate::inventory::{
    KeyInventory, KeyRange, NodeInventory, ObjectInventory, SkippedItem,
};
use crate::migrate::plan::record::RECORD_PREFIX;
use crate::migrate::records::{ConsulSnapshot, ObjectRecords};

pub(in crate::migrate) struct ClusterContents {
    /// Index of the newest change.
    pub(in crate::migrate) index: u64,
    pub(in crate::migrate) facts: ClusterFacts,
    pub(in crate::migrate) objects: ClusterObjects,
    /// Without the records of `-follow`.
    pub(in crate::migrate) keys: KeyInventory,
    /// Names of the keys that are deleted when their session ends.
    pub(in crate::migrate) session_keys: BTreeSet<String>,
    pub(in crate::migrate) nodes: NodeInventory,
}

impl ClusterContents {
    pub(in crate::migrate) async fn read(cluster: &ClusterClient) -> Result<Self, ApiError> {
        let secret = cluster.management_secret().await?;
        let mut records = ObjectReader::default().read(cluster, secret.is_some()).await?;
        let earlier_sessions = sessions(cluster).await?;
        let mut keys = keys(cluster, &KeyRange::ALL).await?;
        records.sessions = sessions(cluster).await?;
        let nodes = nodes(cluster).await?;

        keys.retain(|name, _| !name.starts_with(RECORD_PREFIX));
        let mut objects = ClusterObjects::new(&records, secret);
        objects.omissions.extend(unsupported(cluster).await?);
        let contents = Self {
            index: newest_index(cluster).await?,
            facts: ClusterFacts::read(cluster).await?,
            objects,
            session_keys: session_keys(&keys, &[earlier_sessions, records.sessions].concat()),
            keys,
            nodes,
        };
        // If the token has lost permissions meanwhile, the reads may be incomplete.
        cluster.management_secret().await?;
        Ok(contents)
    }

    pub(in crate::migrate) fn of_snapshot(snapshot: ConsulSnapshot) -> Self {
        let ConsulSnapshot { index, objects: mut records, mut keys, nodes, unknown } = snapshot;
        records.resolve_links();
        keys.retain(|name, _| !name.starts_with(RECORD_PREFIX));

        let mut objects = ClusterObjects::new(&records, None);
        objects.has_acls = !records.tokens.is_empty();
        objects.omissions.extend(unknown.iter().map(|(kind, count)| {
            let what = format!("the snapshot's records of the type {kind} ({count})");
            SkippedItem::note(what, "Muster does not know them")
        }));
        Self {
            index,
            facts: ClusterFacts::default(),
            objects,
            session_keys: session_keys(&keys, &records.sessions),
            keys,
            nodes: nodes_of(&nodes),
        }
    }
}

/// Everything except keys and nodes.
#[derive(Debug, Clone, PartialEq)]
pub(in crate::migrate) struct ClusterObjects {
    pub(in crate::migrate) inventory: ObjectInventory,
    pub(in crate::migrate) omissions: Vec<SkippedItem>,
    pub(in crate::migrate) has_acls: bool,
    /// Secret of the token with which the command reads this cluster.
    pub(in crate::migrate) secret: Option<String>,
}

impl ClusterObjects {
    pub(in crate::migrate) fn new(records: &ObjectRecords, secret: Option<String>) -> Self {
        let listing = ObjectListing::new(records, Clock::system().wall_ms());
        let ObjectListing { objects: inventory, omissions } = listing;
        Self { inventory, omissions, has_acls: secret.is_some(), secret }
    }
}

/// Settings from an agent's configuration. A snapshot has none of them.
#[derive(Debug, Clone, Default)]
pub(in crate::migrate) struct ClusterFacts {
    pub(in crate::migrate) datacenter: Option<String>,
    /// Whether a request is allowed if its token has no rule for it.
    pub(in crate::migrate) allows_by_default: Option<bool>,
}

impl ClusterFacts {
    async fn read(cluster: &ClusterClient) -> Result<Self, ApiError> {
        let response = cluster.found("/v1/agent/self", &[]).await?;
        let agent: Value = response.json().map_err(|error| cluster.named(error))?;
        let datacenter = cluster.api().named_datacenter();

        // Consul sends the header since 1.9.
        let policy = response.header("X-Consul-Default-Acl-Policy");
        let policy = policy.or_else(|| agent["DebugConfig"]["ACLDefaultPolicy"].as_str());
        Ok(Self {
            datacenter: datacenter.or(agent["Config"]["Datacenter"].as_str()).map(str::to_owned),
            allows_by_default: policy.map(|policy| policy == "allow"),
        })
    }
}

/// Returns the highest index that the cluster shows. Autopilot knows that of the log, but a few
/// seconds late.
pub(in crate::migrate) async fn newest_index(cluster: &ClusterClient) -> Result<u64, ApiError> {
    let (of_keys, _) = key_names(cluster, "").await?;
    let of_nodes = nodes_index(cluster).await?;

    // An unhealthy cluster sends the same body with another status.
    let health = cluster.read("/v1/operator/autopilot/health", &[]).await?;
    let health: Value = client::parse(&health.body).unwrap_or_default();
    let of_logs = list(&health, "Servers").iter().filter_map(|it| it["LastIndex"].as_u64());
    Ok(of_logs.fold(of_keys.max(of_nodes), u64::max))
}

/// Names the peerings, and the namespaces of Consul Enterprise. A cluster that lacks the feature
/// refuses the read.
async fn unsupported(cluster: &ClusterClient) -> Result<Vec<SkippedItem>, ApiError> {
    let peers = client::per_object(cluster.list("/v1/peerings").await)?.unwrap_or_default();
    let peers = peers.iter().map(|peer| {
        let what = format!("the peering \"{}\" and its instances", text(peer, "Name"));
        SkippedItem::note(what, "Muster has no cluster peering")
    });

    let spaces = client::per_object(cluster.list("/v1/namespaces").await)?.unwrap_or_default();
    let spaces = spaces.iter().map(|it| text(it, "Name")).filter(|name| *name != DEFAULT_NAMESPACE);
    let spaces = spaces.map(|name| {
        SkippedItem::note(format!("namespace \"{name}\""), "only the namespace default is read")
    });
    Ok(peers.chain(spaces).collect())
}

//! Decides which copies and mirrors of nodes a cluster needs, and compares catalogs.
//!
//! The instances of node `web1` are mirrored on a node `web1-via-consul` or `web1-via-muster`.
//! Under the name `web1` they would not be safe: an agent removes unknown services from its node,
//! and Consul's leader removes the node of a member that has left again every minute. With a name
//! of its own, the mirror already serves when the original disappears. While the name `web1` is
//! free, an empty mirror has it, for lookups of the node.

mod differences;

use std::collections::{BTreeMap, BTreeSet};

use model::row::SERF_HEALTH;
use serde_json::Value;

pub(crate) use self::differences::differences;
use super::stable_hash;
use crate::fields::{compact, only, select, text};
use crate::migrate::inventory::{
    COPY_MARK, CatalogNode, MIRROR_MARK, NodeInventory, NodeOwner, SOURCE_MARK, SkippedItem,
};

/// Id of `serfHealth` on a mirror. A leader removes nodes with `serfHealth` that are not members.
const MIRRORED_SERF_HEALTH: &str = "mirror:serfHealth";
/// Maximum length of a label in a DNS name (RFC 1035).
const LABEL_BYTES_MAX: usize = 63;
/// Fields of a service that all releases of Consul accept.
const SERVICE_FIELDS: &[&str] = &[
    "ID",
    "Service",
    "Kind",
    "Tags",
    "Address",
    "TaggedAddresses",
    "Meta",
    "Port",
    "Weights",
    "EnableTagOverride",
    "Proxy",
    "Connect",
];
/// Fields of a service that only newer releases of Consul have. Only mirrors in Muster get them.
const NEWER_SERVICE_FIELDS: &[&str] = &["Ports", "SocketPath", "Locality"];
/// Fields of a mirrored check. Without its definition, no external monitor runs it.
const CHECK_FIELDS: &[&str] = &["CheckID", "Name", "Status", "Notes", "Output", "ServiceID"];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum MirrorDirection {
    ToMuster,
    ToConsul,
}

/// The writes for one node, in their order.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct NodeChange {
    pub(crate) row: Value,
    /// `create`, `update` or `delete`, for messages.
    pub(crate) verb: &'static str,
    pub(crate) steps: Vec<NodeStep>,
}

#[derive(Debug, Clone, PartialEq)]
pub(crate) enum NodeStep {
    SetRow,
    /// Sets checks of the node itself. They come first, so that no service is healthy by mistake.
    SetChecks(Vec<Value>),
    /// Sets a service together with its checks.
    SetService(Value, Vec<Value>),
    RemoveService(String),
    RemoveCheck(String),
    RemoveNode,
}

impl NodeChange {
    pub(crate) fn what(&self) -> String {
        describe(text(&self.row, "Node"))
    }
}

pub(crate) fn describe(name: &str) -> String {
    format!("node \"{name}\"")
}

/// Returns the changes that copy the external nodes of the source.
pub(crate) fn copies(
    source: &NodeInventory,
    target: &NodeInventory,
    omissions: &mut Vec<SkippedItem>,
) -> Vec<NodeChange> {
    let mut wanted = Vec::new();
    for (key, node) in source {
        match node.owner {
            NodeOwner::External if target.get(key).is_some_and(|old| is_own_equal(old, node)) => {}
            NodeOwner::External => wanted.push(copy_of(node)),
            NodeOwner::Server | NodeOwner::Client if !node.services.is_empty() => {
                let what = format!("the services of {}", describe(node.name()));
                let why = "its agent runs their checks; use -follow, and muster migrate prepare";
                omissions.push(SkippedItem::note(what, why));
            }
            _ => {}
        }
    }
    changes(&wanted, target, omissions)
}

/// Returns the changes that make the nodes of `from` visible in `to`. Removals come last, so that
/// an instance that moves to another node is never missing.
pub(crate) fn mirrors(
    from: &NodeInventory,
    to: &NodeInventory,
    direction: MirrorDirection,
    omissions: &mut Vec<SkippedItem>,
) -> Vec<NodeChange> {
    let mut wanted = Vec::new();
    for (key, node) in from.iter().filter(|(_, node)| !node.owner.is_managed()) {
        let is_free = to.get(key).is_none_or(|old| old.owner.is_managed());
        if node.owner == NodeOwner::External && is_free && direction == MirrorDirection::ToMuster {
            wanted.push(copy_of(node));
            continue;
        }
        if to.get(key).is_some_and(|old| is_own_equal(old, node)) {
            continue;
        }
        if !node.services.is_empty() {
            wanted.push(mirror_of(node, direction));
        }
        if is_free && (node.owner != NodeOwner::Server || !node.services.is_empty()) {
            wanted.push(empty_mirror_of(node, node.name()));
        }
    }
    let names: BTreeSet<String> = wanted.iter().map(|node| node.name().to_lowercase()).collect();
    let stale = to.iter().filter(|(key, node)| node.owner.is_managed() && !names.contains(*key));
    let mut changes = changes(&wanted, to, omissions);
    changes.extend(stale.map(|(_, node)| removal(node)));
    changes
}

/// Returns the changes that remove all mirrors, and turn copies into ordinary external nodes.
pub(crate) fn cleanup(nodes: &NodeInventory) -> Vec<NodeChange> {
    let change = |node: &CatalogNode| match node.owner {
        NodeOwner::Mirror => Some(removal(node)),
        NodeOwner::External if node.row["Meta"].get(SOURCE_MARK).is_some() => Some(removal(node)),
        NodeOwner::Copy => {
            Some(NodeChange { row: unmarked(node), verb: "update", steps: vec![NodeStep::SetRow] })
        }
        _ => None,
    };
    nodes.values().filter_map(change).collect()
}

pub(crate) fn removal(node: &CatalogNode) -> NodeChange {
    NodeChange { row: node.row.clone(), verb: "delete", steps: vec![NodeStep::RemoveNode] }
}

/// Whether both clusters have the same external node already, for example after `-cleanup`.
fn is_own_equal(one: &CatalogNode, other: &CatalogNode) -> bool {
    one.owner == NodeOwner::External && one == other
}

fn unmarked(node: &CatalogNode) -> Value {
    let mut row = node.row.clone();
    row["Meta"] = select(&node.row["Meta"], |name| name != COPY_MARK);
    compact(&row)
}

fn copy_of(node: &CatalogNode) -> CatalogNode {
    let mut copy = CatalogNode { owner: NodeOwner::Copy, ..node.clone() };
    copy.row["Meta"][COPY_MARK] = "consul".into();
    copy
}

fn empty_mirror_of(node: &CatalogNode, name: &str) -> CatalogNode {
    let mut row = only(&node.row, &["Address", "TaggedAddresses"]);
    row["Node"] = name.into();
    // These entries would make consul-esm probe the mirror.
    row["Meta"] =
        select(&node.row["Meta"], |name| name != "external-node" && name != "external-probe");
    row["Meta"][MIRROR_MARK] = node.name().into();
    CatalogNode {
        owner: NodeOwner::Mirror,
        row,
        services: BTreeMap::new(),
        checks: BTreeMap::new(),
    }
}

fn mirror_of(node: &CatalogNode, direction: MirrorDirection) -> CatalogNode {
    let mut mirror = empty_mirror_of(node, &mirror_name(node.name(), direction));
    for (id, service) in &node.services {
        let is_mirrored = |name: &str| {
            SERVICE_FIELDS.contains(&name)
                || (direction == MirrorDirection::ToMuster && NEWER_SERVICE_FIELDS.contains(&name))
        };
        mirror.services.insert(id.clone(), select(service, is_mirrored));
    }
    for (id, check) in &node.checks {
        let id = if id == SERF_HEALTH { MIRRORED_SERF_HEALTH } else { id.as_str() };
        let mut check = only(check, CHECK_FIELDS);
        check["CheckID"] = id.into();
        mirror.checks.insert(id.to_owned(), check);
    }
    mirror
}

/// SRV records contain the name, so a label that would get too long is shortened with a hash.
pub(super) fn mirror_name(name: &str, direction: MirrorDirection) -> String {
    let suffix = match direction {
        MirrorDirection::ToMuster => "-via-consul",
        MirrorDirection::ToConsul => "-via-muster",
    };
    let label = name.rsplit('.').next().unwrap_or(name);
    let excess = (label.len() + suffix.len()).saturating_sub(LABEL_BYTES_MAX);
    if excess == 0 {
        return format!("{name}{suffix}");
    }
    let hash = format!("-{:08x}", stable_hash(name.as_bytes()) & 0xffff_ffff);
    let end = name.floor_char_boundary(name.len().saturating_sub(excess + hash.len()));
    format!("{}{hash}{suffix}", &name[..end])
}

fn changes(
    wanted: &[CatalogNode],
    present: &NodeInventory,
    omissions: &mut Vec<SkippedItem>,
) -> Vec<NodeChange> {
    let mut changes = Vec::new();
    for node in wanted {
        let old = present.get(&node.name().to_lowercase());
        if old.is_some_and(|old| !old.owner.is_managed()) {
            let why = "the other cluster has its own node of this name";
            omissions.push(SkippedItem::error(describe(node.name()), why));
            continue;
        }
        let steps = steps(node, old);
        if !steps.is_empty() {
            let verb = if old.is_some() { "update" } else { "create" };
            changes.push(NodeChange { row: node.row.clone(), verb, steps });
        }
    }
    changes
}

pub(crate) fn steps(node: &CatalogNode, mut old: Option<&CatalogNode>) -> Vec<NodeStep> {
    let mut steps = Vec::new();
    // A write cannot take the id away from a node.
    if old.is_some_and(|old| old.row.get("ID").is_some() && node.row.get("ID").is_none()) {
        steps.push(NodeStep::RemoveNode);
        old = None;
    }
    if old.is_none_or(|old| old.row != node.row) {
        steps.push(NodeStep::SetRow);
    }
    let mut changed: BTreeMap<&str, Vec<Value>> = BTreeMap::new();
    for (id, check) in &node.checks {
        if old.and_then(|old| old.checks.get(id)) != Some(check) {
            changed.entry(text(check, "ServiceID")).or_default().push(check.clone());
        }
    }
    steps.extend(changed.remove("").map(NodeStep::SetChecks));
    for (id, service) in &node.services {
        let checks = changed.remove(id.as_str()).unwrap_or_default();
        if !checks.is_empty() || old.and_then(|old| old.services.get(id)) != Some(service) {
            steps.push(NodeStep::SetService(service.clone(), checks));
        }
    }
    if let Some(old) = old {
        // Services go first: without its critical check, a service would be healthy for a moment.
        let services = old.services.keys().filter(|id| !node.services.contains_key(*id));
        steps.extend(services.cloned().map(NodeStep::RemoveService));
        let checks = old.checks.iter().filter(|(id, check)| {
            let service = text(check, "ServiceID");
            !node.checks.contains_key(*id)
                && (service.is_empty() || node.services.contains_key(service))
        });
        steps.extend(checks.map(|(id, _)| NodeStep::RemoveCheck(id.clone())));
    }
    steps
}

#[cfg(test)]
mod tests;

//! Compares two catalogs as their callers see them.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};

use super::{MirrorDirection, describe, mirror_of, unmarked};
use crate::fields::{differing, only, text};
use crate::migrate::inventory::{CatalogNode, MIRROR_MARK, NodeInventory, NodeOwner};
use crate::migrate::plan::DifferenceKind;

/// What one cluster has under the name of one original node.
#[derive(Default)]
struct NodeVersions<'a> {
    original: Option<&'a CatalogNode>,
    /// The mirror of the other cluster's node. Of two mirrors, the one with the instances.
    mirror: Option<&'a CatalogNode>,
}

/// Returns the words for each node or instance that differs, with its difference.
///
/// A node that only one cluster has is compared with its mirror in the other. If both have it, the two
/// originals are compared. Once there are mirrors, each of the two needs its own as well, because the
/// other one is about to disappear.
pub(crate) fn differences(
    source: &NodeInventory,
    target: &NodeInventory,
) -> Vec<(String, DifferenceKind)> {
    let has_mirrors =
        source.values().chain(target.values()).any(|it| it.owner == NodeOwner::Mirror);
    let mut source = by_origin(source);
    let mut target = by_origin(target);
    let names: BTreeSet<String> = source.keys().chain(target.keys()).cloned().collect();

    let mut found = Vec::new();
    for name in names {
        let consul = source.remove(&name).unwrap_or_default();
        let muster = target.remove(&name).unwrap_or_default();
        let mut prefix = "";
        if let (Some(one), Some(other)) = (consul.original, muster.original) {
            if one.owner == NodeOwner::External {
                let difference = DifferenceKind::in_fields(differing(&whole(one), &whole(other)));
                found.extend(difference.map(|difference| (describe(&name), difference)));
                continue;
            }
            found.extend(compare("", &name, Some(one), Some(other)));
            if !has_mirrors {
                continue;
            }
            prefix = "the mirror of ";
        }

        // A mirror is needed for instances, and for a name that the other cluster lacks.
        let wanted = |node: Option<&CatalogNode>, direction| {
            let has_own_name =
                |it: &CatalogNode| prefix.is_empty() && it.owner != NodeOwner::Server;
            node.filter(|it| !it.services.is_empty() || has_own_name(it))
                .map(|it| mirror_of(it, direction))
        };
        let in_muster = wanted(consul.original, MirrorDirection::ToMuster);
        let in_consul = wanted(muster.original, MirrorDirection::ToConsul);
        found.extend(compare(prefix, &name, in_muster.as_ref(), muster.mirror));
        found.extend(compare(prefix, &name, consul.mirror, in_consul.as_ref()));
    }
    found
}

fn by_origin(nodes: &NodeInventory) -> BTreeMap<String, NodeVersions<'_>> {
    let mut versions: BTreeMap<String, NodeVersions<'_>> = BTreeMap::new();
    for (key, node) in nodes {
        if node.owner != NodeOwner::Mirror {
            versions.entry(key.clone()).or_default().original = Some(node);
            continue;
        }
        let origin = text(&node.row["Meta"], MIRROR_MARK).to_lowercase();
        let mirror = &mut versions.entry(origin).or_default().mirror;
        if mirror.is_none_or(|other| other.services.is_empty()) {
            *mirror = Some(node);
        }
    }
    versions
}

/// Returns an external node with the definitions and outputs of its checks, which are copied too.
fn whole(node: &CatalogNode) -> Value {
    let mut whole = unmarked(node);
    whole["Services"] = json!(node.services);
    whole["Checks"] = json!(node.checks);
    whole
}

/// Compares two versions of a node. A missing node is named only if it has no instance to name.
fn compare(
    prefix: &str,
    name: &str,
    consul: Option<&CatalogNode>,
    muster: Option<&CatalogNode>,
) -> Vec<(String, DifferenceKind)> {
    let node = describe(name);
    let ids: BTreeSet<&String> =
        consul.iter().chain(&muster).flat_map(|it| it.services.keys()).collect();
    let mut found = Vec::new();
    if ids.is_empty() || (consul.is_some() && muster.is_some()) {
        let row = |it: &CatalogNode| only(&it.row, &["Address", "TaggedAddresses", "Meta"]);
        let difference =
            DifferenceKind::between(consul.map(row).as_ref(), muster.map(row).as_ref());
        found.extend(difference.map(|difference| (format!("{prefix}{node}"), difference)));
    }

    let in_consul = consul.map(instances);
    let in_muster = muster.map(instances);
    for id in ids {
        let [one, other] =
            [&in_consul, &in_muster].map(|it| it.as_ref().and_then(|all| all.get(id)));
        let what = || format!("{prefix}instance \"{id}\" of {node}");
        found.extend(DifferenceKind::between(one, other).map(|difference| (what(), difference)));
    }
    found
}

/// Returns the services of a node, each with its health and the ids of its checks.
fn instances(node: &CatalogNode) -> BTreeMap<&String, Value> {
    let mut checks: BTreeMap<&str, Vec<&Value>> = BTreeMap::new();
    for check in node.checks.values() {
        checks.entry(text(check, "ServiceID")).or_default().push(check);
    }

    let instance = |id: &str, service: &Value| {
        let applying = || ["", id].into_iter().filter_map(|id| checks.get(id)).flatten();
        let has = |status: &&str| applying().any(|check| check["Status"] == *status);
        let mut instance = service.clone();
        instance["Health"] =
            ["critical", "warning"].into_iter().find(has).unwrap_or("passing").into();
        instance["Checks"] = applying().map(|check| text(check, "CheckID")).collect();
        instance
    };
    node.services.iter().map(|(id, service)| (id, instance(id, service))).collect()
}

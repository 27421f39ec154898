//! Reads of nodes and services.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use model::row::{NameMap, SERF_HEALTH, ServiceV1, Status};
use model::rpc::{AddressOwner, Body, CatalogUsage, Instance};
use model::{LogIndex, Name};

use super::{QueryResult, carries, missing_service};
use crate::change::Table;
use crate::fold::{fold, same};
use crate::instances::{of_service, with_checks};
use crate::state::Space;

pub(super) fn nodes(space: &Space, meta: &NameMap) -> QueryResult {
    let rows = space.nodes.iter().map(|(_, row)| row).filter(|row| carries(row, meta));
    let index = space.indexes.table(Table::Nodes);
    QueryResult::new(index, Body::Nodes(rows.cloned().collect()))
}

pub(super) fn services(space: &Space, meta: &NameMap) -> QueryResult {
    if meta.is_empty() {
        let found = space.services.names_and_tags().to_vec();
        return QueryResult::new(space.indexes.table(Table::Services), Body::Services(found));
    }
    let mut found: BTreeMap<&Name, BTreeSet<&Name>> = BTreeMap::new();
    for (key, _) in space.nodes.iter().filter(|(_, node)| carries(node, meta)) {
        for row in space.services.on_node(key) {
            found.entry(&row.name).or_default().extend(&row.tags);
        }
    }
    let found = found
        .into_iter()
        .map(|(name, tags)| (Name::clone(name), tags.into_iter().cloned().collect()))
        .collect();
    QueryResult::new(space.indexes.max(&[Table::Services, Table::Nodes]), Body::Services(found))
}

pub(super) fn all_instances(space: &Space, meta: &NameMap) -> QueryResult {
    let rows = space.services.iter().map(|(_, row)| row);
    let found = rows.filter_map(|row| instance(space, row, meta)).collect();
    // The response contains nodes, and a filter may use the fields of nodes. So changes of nodes
    // also raise the index.
    let index = space.indexes.max(&[Table::Services, Table::Nodes]);
    QueryResult::new(index, Body::Instances(found))
}

/// Kinds of instances that are counted as part of the mesh. `connect-native` is a flag of an
/// ordinary instance; the others are values of an instance's `Kind` field.
const NATIVE: &str = "connect-native";
const MESH: [&str; 6] = [
    "api-gateway",
    NATIVE,
    "connect-proxy",
    "ingress-gateway",
    "mesh-gateway",
    "terminating-gateway",
];

pub(super) fn usage(space: &Space) -> QueryResult {
    let count = |number: usize| u64::try_from(number).unwrap_or(u64::MAX);
    let mesh = MESH.iter().map(|kind| (Name::from(*kind), 0)).collect();
    let mut usage =
        CatalogUsage { nodes: count(space.nodes.iter().count()), mesh, ..CatalogUsage::default() };
    let mut last = None;
    for row in space.services.iter_named() {
        let name = fold(&row.name);
        usage.instances += 1;
        usage.applications += u64::from(row.kind.is_empty() && &*name != "consul");
        let native = row.connect_native.then_some(NATIVE);
        for (kind, number) in &mut usage.mesh {
            *number += u64::from(*kind == row.kind || Some(&**kind) == native);
        }
        let name = Some(name);
        usage.services += u64::from(last != name);
        last = name;
    }
    let index = space.indexes.max(&[Table::Services, Table::Nodes]);
    QueryResult::new(index, Body::Usage(usage))
}

/// Returns the first node with an address, or else the first service. Failed nodes and their services
/// come last, because the address has probably passed from them to the others.
pub(super) fn address_owner(space: &Space, address: IpAddr) -> QueryResult {
    let address = address.to_canonical();
    let owners = || {
        let nodes = space.nodes.at(address);
        let nodes = nodes.map(|row| (&row.name, AddressOwner::Node(Name::clone(&row.name))));
        let services = space.services.at(address);
        nodes.chain(services.map(|row| (&row.node, AddressOwner::Service(Name::clone(&row.name)))))
    };

    let liveness = fold(&SERF_HEALTH.into());
    let has_failed = |node: &Name| {
        space.checks.get(&fold(node), &liveness).is_some_and(|it| it.status == Status::Critical)
    };
    let found = owners().find(|(node, _)| !has_failed(node)).or_else(|| owners().next());

    let index = space.indexes.max(&[Table::Services, Table::Nodes, Table::Checks]);
    QueryResult::new(index, Body::AddressOwner(found.map(|(_, owner)| owner)))
}

pub(super) fn service_nodes(
    space: &Space,
    service: &Name,
    tags: &[Name],
    meta: &NameMap,
    connect: bool,
) -> QueryResult {
    let (all, index) = instances(space, service, connect, &[Table::Services, Table::Nodes]);
    let without_checks = |found: &Instance| Instance {
        node: Arc::clone(&found.node),
        service: Arc::clone(&found.service),
        checks: Vec::new(),
    };
    let found = matching(&all, tags, meta).map(without_checks).collect();
    QueryResult::new(index, Body::Instances(found))
}

pub(super) fn node_services(space: &Space, text: &Name) -> QueryResult {
    let node = space.nodes.get(&fold(text)).or_else(|| space.nodes.by_id_prefix(text));
    let Some(node) = node else {
        return QueryResult::new(space.indexes.node_extinction, Body::Node(None));
    };
    let key = fold(&node.name);
    let services = space.services.on_node(&key).cloned().collect();
    let index = space.indexes.node(&key).unwrap_or(node.modify_index);
    QueryResult::new(index, Body::Node(Some((Arc::clone(node), services))))
}

/// Returns the instances of a service, or the mesh-capable instances that serve the service, with
/// their checks. Also returns the index of the whole service, even for a read that selects only
/// some of the instances. `tables` are the tables from which the read gets rows.
pub(super) fn instances(
    space: &Space,
    service: &Name,
    connect: bool,
    tables: &[Table],
) -> (Arc<[Instance]>, LogIndex) {
    let (found, index) = if connect {
        let found = with_checks(space, space.services.serving(service));
        (found, space.indexes.connect(service))
    } else if let Some(entry) = space.indexes.service_entry(service) {
        let find = || of_service(space, service);
        (Arc::clone(entry.instances.get_or_init(find)), Some(entry.index))
    } else {
        (Arc::default(), None)
    };
    (found, index.unwrap_or_else(|| missing_service(space, tables)))
}

/// Selects the instances that have these tags, and whose nodes have this metadata.
pub(super) fn matching<'a>(
    instances: &'a [Instance],
    tags: &'a [Name],
    meta: &'a NameMap,
) -> impl Iterator<Item = &'a Instance> {
    let has = |found: &Instance, tag: &str| found.service.tags.iter().any(|has| same(has, tag));
    instances
        .iter()
        .filter(move |found| tags.iter().all(|tag| has(found, tag)) && carries(&found.node, meta))
}

fn instance(space: &Space, row: &Arc<ServiceV1>, meta: &NameMap) -> Option<Instance> {
    let node = space.nodes.get(&fold(&row.node)).filter(|node| carries(node, meta))?;
    Some(Instance { node: Arc::clone(node), service: Arc::clone(row), checks: Vec::new() })
}

//! Reads for web UIs: nodes with everything on them, and the health of the whole catalog.

use std::collections::BTreeMap;
use std::sync::Arc;

use model::Name;
use model::catalog::overview::{CatalogHealth, FullNode, StatusCounts};
use model::row::{CheckV1, NodeV1, Status};
use model::rpc::Body;

use super::QueryResult;
use crate::change::Table;
use crate::fold::fold;
use crate::state::Space;

/// The tables on which the responses of this module's two reads depend.
const ALL: [Table; 3] = [Table::Nodes, Table::Services, Table::Checks];

/// Returns all nodes, or only the one with this name.
pub(super) fn full_nodes(space: &Space, only: Option<&Name>) -> QueryResult {
    let full = |key: &Name, row: &Arc<NodeV1>| FullNode {
        node: Arc::clone(row),
        services: space.services.on_node(key).cloned().collect(),
        checks: space.checks.on_node(key).cloned().collect(),
    };
    let found = match only.map(fold) {
        Some(key) => space.nodes.get(&key).map(|row| full(&key, row)).into_iter().collect(),
        None => space.nodes.iter().map(|(key, row)| full(key, row)).collect(),
    };
    QueryResult::new(space.indexes.max(&ALL), Body::FullNodes(found))
}

pub(super) fn health(space: &Space) -> QueryResult {
    let mut nodes = StatusCounts::default();
    let mut services: BTreeMap<&Name, StatusCounts> = BTreeMap::new();
    let mut checks: BTreeMap<&Name, StatusCounts> = BTreeMap::new();
    for (node, _) in space.nodes.iter() {
        nodes.add(worst(space.checks.of_node(node)));
    }
    for (key, row) in space.services.iter() {
        let checks = space.checks.of_instance(&key.node, &key.id);
        services.entry(&row.name).or_default().add(worst(checks));
    }
    for (_, row) in space.checks.iter() {
        checks.entry(&row.name).or_default().add(row.status);
    }
    let list = |counts: BTreeMap<&Name, StatusCounts>| {
        counts.into_iter().map(|(name, counts)| (Name::clone(name), counts)).collect()
    };
    let health = CatalogHealth { nodes, services: list(services), checks: list(checks) };
    QueryResult::new(space.indexes.max(&ALL), Body::CatalogHealth(Box::new(health)))
}

/// Returns the worst status of these checks, or `Passing` if there are none.
fn worst<'a>(checks: impl Iterator<Item = &'a Arc<CheckV1>>) -> Status {
    checks.map(|check| check.status).max().unwrap_or(Status::Passing)
}

//! Reads of checks, and of instances with their checks.

use std::sync::Arc;

use model::Name;
use model::row::{CheckV1, NameMap};
use model::rpc::{Body, CheckStateFilter};

use super::{QueryResult, catalog, missing_service, node_carries};
use crate::change::Table;
use crate::state::Space;

const ALL: [Table; 3] = [Table::Services, Table::Nodes, Table::Checks];

pub(super) fn service(
    space: &Space,
    service: &Name,
    tags: &[Name],
    meta: &NameMap,
    connect: bool,
) -> QueryResult {
    let (all, index) = catalog::instances(space, service, connect, &ALL);
    let found = match tags.is_empty() && meta.is_empty() {
        true => all,
        false => catalog::matching(&all, tags, meta).cloned().collect(),
    };
    QueryResult::new(index, Body::Instances(found.into()))
}

pub(super) fn node(space: &Space, node: &Name) -> QueryResult {
    answer(space, space.checks.on_node(node), &NameMap::new())
}

pub(super) fn checks(space: &Space, service: &Name, meta: &NameMap) -> QueryResult {
    let answered = answer(space, space.checks.of_service(service), meta);
    if meta.is_empty() {
        return answered;
    }
    let index = space.indexes.service(service);
    QueryResult::new(index.unwrap_or_else(|| missing_service(space, &ALL)), answered.body)
}

pub(super) fn state(space: &Space, state: Option<CheckStateFilter>, meta: &NameMap) -> QueryResult {
    let answered = match state {
        None => answer(space, space.checks.iter().map(|(_, row)| row), meta),
        Some(CheckStateFilter::Only(status)) => {
            answer(space, space.checks.with_status(status), meta)
        }
        Some(CheckStateFilter::Nothing) => answer(space, std::iter::empty(), meta),
    };
    if meta.is_empty() {
        return answered;
    }
    QueryResult::new(space.indexes.max(&[Table::Checks, Table::Nodes]), answered.body)
}

fn answer<'a>(
    space: &Space,
    rows: impl Iterator<Item = &'a Arc<CheckV1>>,
    meta: &NameMap,
) -> QueryResult {
    let rows = rows.filter(|row| node_carries(space, &row.node, meta)).cloned().collect();
    QueryResult::new(space.indexes.table(Table::Checks), Body::Checks(rows))
}

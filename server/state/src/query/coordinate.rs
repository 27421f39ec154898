//! Reads of network coordinates, and sorting by distance.
//!
//! `Op::Nearest` wraps another read. The wrapped read runs as usual, and this module then sorts its
//! results. Every list of nodes, instances or checks can therefore be sorted by distance.

use std::sync::Arc;

use model::Name;
use model::gossip::coordinate::distance;
use model::row::NodeCoordinateV1;
use model::rpc::Body;

use super::QueryResult;
use crate::change::Table;
use crate::fold::{fold, same};
use crate::state::Space;

pub(super) fn list(space: &Space) -> QueryResult {
    answer(space, space.coordinates.iter().map(|(_, row)| row))
}

pub(super) fn of_node(space: &Space, node: &Name) -> QueryResult {
    answer(space, space.coordinates.of_node(node))
}

fn answer<'a>(space: &Space, rows: impl Iterator<Item = &'a Arc<NodeCoordinateV1>>) -> QueryResult {
    let rows = rows.cloned().collect();
    QueryResult::new(space.indexes.table(Table::Coordinates), Body::Coordinates(rows))
}

/// Sorts rows by their distance to a node, nearest first. Rows without a coordinate come last, and
/// equally distant ones keep their order. Does nothing if the node itself has no coordinate.
pub(super) fn sort(space: &Space, to: &Name, body: &mut Body) {
    if space.coordinates.of_node(to).next().is_none() {
        return;
    }
    match body {
        Body::Nodes(rows) => by_distance(space, to, rows, |row| &row.name),
        Body::Instances(rows) => {
            let mut sorted = rows.to_vec();
            by_distance(space, to, &mut sorted, |row| &row.node.name);
            *rows = sorted.into();
        }
        Body::Checks(rows) => by_distance(space, to, rows, |row| &row.node),
        _ => {}
    }
}

fn by_distance<T>(space: &Space, to: &Name, rows: &mut Vec<T>, node: impl Fn(&T) -> &Name) {
    let away = |row: &T| {
        let node = node(row);
        if same(node, to) {
            // The distance from a node to itself is 0. The usual formula would add the node's
            // height twice.
            return 0.0;
        }
        let node = fold(node);
        let (from, to) = (space.coordinates.of_node(to), space.coordinates.of_node(&node));
        distance(from.map(|row| &**row), to.map(|row| &**row)).unwrap_or(f64::INFINITY)
    };
    let mut measured: Vec<(f64, T)> = rows.drain(..).map(|row| (away(&row), row)).collect();
    measured.sort_by(|(a, _), (b, _)| a.total_cmp(b));
    rows.extend(measured.into_iter().map(|(_, row)| row));
}

//! Network coordinates. They can be looked up by node and segment.

use std::sync::Arc;

use imbl::OrdMap;
use model::row::NodeCoordinateV1;
use model::{LogIndex, Name};

use super::record::{Rows, TableRecord, on_node};
use crate::change::Change;
use crate::fold::{empty, fold};
use crate::hash::RunningHash;
use crate::intern::Interner;
use crate::state::Space;
use crate::watch::{AffectedData, WatchedData};

/// Rows by lower-case node and segment.
#[derive(Debug, Clone, Default)]
pub(crate) struct Coordinates {
    rows: OrdMap<(Name, Name), Arc<NodeCoordinateV1>>,
}

impl Coordinates {
    /// Coordinates of a node, ordered by segment.
    pub(crate) fn of_node(
        &self,
        node: &Name,
    ) -> impl Iterator<Item = &Arc<NodeCoordinateV1>> + Clone {
        self.rows
            .range((Name::clone(node), empty())..)
            .take_while(move |((at, _), _)| at == node)
            .map(|(_, row)| row)
    }

    pub(crate) fn put(&mut self, row: Arc<NodeCoordinateV1>) -> Option<Arc<NodeCoordinateV1>> {
        self.rows.insert((fold(&row.node), fold(&row.segment)), row)
    }

    pub(crate) fn remove(&mut self, node: &Name, segment: &Name) -> Option<Arc<NodeCoordinateV1>> {
        self.rows.remove(&(Name::clone(node), Name::clone(segment)))
    }

    /// All rows, ordered by node and segment.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (&(Name, Name), &Arc<NodeCoordinateV1>)> {
        self.rows.iter()
    }
}

impl TableRecord for Arc<NodeCoordinateV1> {
    fn type_name(&self) -> &'static str {
        "Coordinate"
    }

    fn hash_key(&self, hash: &mut RunningHash) {
        hash.bytes(fold(&self.node).as_bytes());
        hash.bytes(fold(&self.segment).as_bytes());
    }

    fn snapshot_bytes(&self) -> usize {
        self.node.len() + self.segment.len()
    }

    fn intern(&mut self, names: &Interner) {
        let row = Arc::make_mut(self);
        names.name(&mut row.node);
        names.name(&mut row.segment);
    }

    /// Does nothing, because coordinates have no create or modify index.
    fn cap_indexes(&mut self, _: LogIndex) {}

    fn touch(&self, change: &Change, touched: &mut AffectedData) {
        touched.key(change, WatchedData::NodeCoordinates(fold(&self.node)));
    }

    fn admit(&self, space: &Space) -> Result<(), &'static str> {
        on_node(space, &self.node)?;
        if self.coordinate.is_finite() { Ok(()) } else { Err("a coordinate is not a place") }
    }

    fn put(self, space: &mut Space) -> bool {
        space.coordinates.put(self).is_some()
    }

    fn rows(space: &Space) -> Rows {
        Box::new(space.coordinates.rows.clone().into_iter().map(|(_, row)| row.into()))
    }

    /// Invariant: the node of every coordinate exists.
    fn verify(space: &Space) -> Result<(), String> {
        for ((node, segment), row) in space.coordinates.iter() {
            if space.nodes.get(node).is_none() {
                return Err(format!("node {node} has a coordinate and does not exist"));
            }
            if (node, segment) != (&fold(&row.node), &fold(&row.segment)) {
                return Err(format!("the coordinate of {} is kept under {node}", row.node));
            }
        }
        Ok(())
    }
}

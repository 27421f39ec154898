//! Stores network coordinates, and removes them with their nodes.

use std::sync::Arc;

use model::Name;
use model::row::NodeCoordinateV1;

use super::ApplyContext;
use crate::fold::fold;

impl ApplyContext<'_> {
    /// Stores a coordinate. Ignores a coordinate whose node does not exist, and a coordinate that
    /// contains an infinite number or NaN. An unchanged coordinate raises no index.
    pub(super) fn put_coordinate(&mut self, row: &NodeCoordinateV1) {
        let node = fold(&row.node);
        let known = self.space.coordinates.of_node(&node).any(|known| **known == *row);
        if known || self.space.nodes.get(&node).is_none() || !row.coordinate.is_finite() {
            return;
        }
        let row = self.interned(row.clone());
        let before = self.space.coordinates.put(Arc::clone(&row));
        self.changed(before, Some(row));
    }

    /// Removes the coordinates of a node.
    pub(super) fn remove_coordinates(&mut self, node: &Name) {
        let segments: Vec<Name> =
            self.space.coordinates.of_node(node).map(|row| fold(&row.segment)).collect();
        for segment in segments {
            let before = self.space.coordinates.remove(node, &segment);
            self.changed(before, None);
        }
    }
}

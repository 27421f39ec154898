//! Reads of traffic rules. Each has the index of the whole table.

use model::rpc::Body;
use model::traffic::TrafficOp;

use super::QueryResult;
use crate::change::Table;
use crate::state::Space;

pub(super) fn read(space: &Space, op: &TrafficOp) -> Option<QueryResult> {
    let rows = match op {
        TrafficOp::List => space.traffic.iter().cloned().collect(),
        TrafficOp::Read(service) => Vec::from_iter(space.traffic.get(service).cloned()),
        TrafficOp::Write(_) | TrafficOp::Borrow(..) => return None,
    };
    Some(QueryResult::new(space.indexes.table(Table::TrafficRules), Body::TrafficRules(rows)))
}

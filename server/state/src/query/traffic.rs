//! Reads of traffic rules. Each has the index of the whole table.

use model::DEFAULT_NAMESPACE;
use model::rpc::Body;
use model::traffic::{RuleList, TrafficOp};

use super::QueryResult;
use crate::change::Table;
use crate::state::{Space, State};

pub(super) fn read(state: &State, space: &Space, op: &TrafficOp) -> Option<QueryResult> {
    let table = &space.traffic;
    // A change of regional rules also changes the index of their local part.
    let index = space.indexes.table(Table::TrafficRules);
    let local = |service: Option<&str>| match service {
        Some(service) => Vec::from_iter(table.get(service).cloned()),
        None => table.iter().cloned().collect(),
    };
    let drain_index = state.space(DEFAULT_NAMESPACE).indexes.table(Table::DatacenterDrain);
    let drain = state.datacenter_drain();

    Some(match op {
        TrafficOp::List => QueryResult::new(index, Body::TrafficRules(local(None))),
        TrafficOp::Read(service) => {
            QueryResult::new(index, Body::TrafficRules(local(Some(service))))
        }
        TrafficOp::Rules(service) => {
            let regional = match service {
                Some(service) => Vec::from_iter(table.regional(service).cloned()),
                None => table.all_regional().cloned().collect(),
            };
            let list = RuleList { local: local(service.as_deref()), regional, drain };
            QueryResult::new(index.max(drain_index), Body::RuleList(Box::new(list)))
        }
        TrafficOp::Drain => {
            let list = RuleList { drain, ..RuleList::default() };
            QueryResult::new(drain_index, Body::RuleList(Box::new(list)))
        }
        TrafficOp::Write(_)
        | TrafficOp::Borrow(..)
        | TrafficOp::Remote(_)
        | TrafficOp::ForServer(..) => return None,
    })
}

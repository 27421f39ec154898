//! Estimates how much memory an answer takes.

use std::mem::size_of;

use model::Name;
use model::row::{CheckV1, InstanceDetailsV1, NodeV1, ServiceV1, TrafficRulesV1};
use model::rpc::{Body, Instance};
use model::wire;
use model::znode::ChildrenDelta;

/// Memory of an entry without its answer, in bytes: its task, its place in the table, and its
/// blocking read.
pub(super) const ENTRY_BYTES: usize = 4 << 10;

/// Estimated memory for each encoded byte of a row's strings. The strings are short, and each has
/// its own allocation, so they take more memory than their encoding.
const TEXT_FACTOR: usize = 4;

/// Memory of an instance with details, without its strings.
const CATALOG_INSTANCE: usize = size_of::<NodeV1>()
    + size_of::<ServiceV1>()
    + size_of::<CheckV1>()
    + size_of::<InstanceDetailsV1>();

/// Returns the size of the encoded rows, and the memory that they take, both in bytes.
pub(crate) fn measured(rows: &Body) -> (usize, usize) {
    if let Body::Instances(list) = rows {
        let totals = list.totals();
        let structs = instance_structs(totals.rows, totals.checks);
        return (totals.encoded, structs + totals.encoded * TEXT_FACTOR);
    }

    let size = usize::try_from(wire::size(rows)).unwrap_or(usize::MAX);
    (size, memory(rows, size))
}

/// Estimates the memory in bytes of rows whose encoding has `encoded` bytes.
fn memory(rows: &Body, encoded: usize) -> usize {
    let structs = match rows {
        Body::PreparedQueryOutcome(outcome) => {
            let checks = outcome.instances.iter().map(|row| row.checks.len()).sum();
            instance_structs(outcome.instances.len(), checks)
        }
        Body::ClientInstances(reply) => reply.instances.len() * CATALOG_INSTANCE,
        Body::Node(Some((_, services))) => {
            size_of::<NodeV1>() + services.len() * size_of::<ServiceV1>()
        }
        Body::Nodes(rows) => rows.len() * size_of::<NodeV1>(),
        Body::Checks(rows) => rows.len() * size_of::<CheckV1>(),
        Body::TrafficRules(rows) => rows.len() * size_of::<TrafficRulesV1>(),
        Body::RuleList(list) => {
            (list.local.len() + list.regional.len()) * size_of::<TrafficRulesV1>()
        }
        Body::RemoteService(service) => {
            service.instances.as_ref().map_or(0, Vec::len) * CATALOG_INSTANCE
        }
        Body::Services(_) => 0,
        Body::Znode(_) => ChildrenDelta::names_of(rows).map_or(0, Vec::len) * size_of::<Name>(),
        // These replies contain mostly keys and values, whose bytes are stored unchanged.
        _ => return encoded,
    };
    structs + encoded * TEXT_FACTOR
}

fn instance_structs(rows: usize, checks: usize) -> usize {
    let row = size_of::<Instance>() + size_of::<NodeV1>() + size_of::<ServiceV1>();
    rows * row + checks * size_of::<CheckV1>()
}

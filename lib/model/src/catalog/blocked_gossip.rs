//! The checks of a node whose agent talks to the servers although gossip cannot reach it.

use std::net::SocketAddr;

use super::serf_health;
use crate::id::Name;
use crate::row::{CheckV1, SERF_HEALTH, ServiceV1, Status};
use crate::rpc::Instance;

/// Beginning of the output of `serfHealth`. Servers and agents of all releases recognise the state
/// by it, so it never changes.
const BLOCKED: &str = "Agent talks to the servers, but its gossip port is blocked";
/// Beginning of the id of the check that takes one instance out of use.
const UNREACHABLE_PREFIX: &str = "_unreachable:";

/// Returns the check `serfHealth`. It is passing, because `?passing` leaves out warnings.
pub fn health(node: &Name, gossip: SocketAddr) -> CheckV1 {
    let output = format!("{BLOCKED}: open {gossip} for UDP and TCP").into();
    CheckV1 { output, ..serf_health::check(node, Status::Passing) }
}

/// Whether this is a check that [`health`] has returned.
pub fn is_blocked(check: &CheckV1) -> bool {
    &*check.id == SERF_HEALTH && check.output.starts_with(BLOCKED)
}

/// Whether the gossip of an instance's node is blocked.
pub fn is_on_blocked_node(instance: &Instance) -> bool {
    instance.checks.iter().any(|check| is_blocked(check))
}

/// Returns the check of an instance to which the leader cannot connect.
pub fn unreachable(service: &ServiceV1, gossip: SocketAddr) -> CheckV1 {
    let output = format!(
        "The agent's gossip port {gossip} is blocked, and the leader cannot connect to this instance"
    );
    CheckV1 {
        node: Name::clone(&service.node),
        id: format!("{UNREACHABLE_PREFIX}{}", service.id).into(),
        name: "Instance Unreachable".into(),
        status: Status::Critical,
        output: output.into(),
        service_id: Name::clone(&service.id),
        ..CheckV1::default()
    }
}

/// Whether this is a check that [`unreachable()`] has returned.
pub fn is_unreachable(check: &CheckV1) -> bool {
    check.id.strip_prefix(UNREACHABLE_PREFIX) == Some(&*check.service_id)
}

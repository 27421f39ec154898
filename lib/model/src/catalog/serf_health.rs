//! The check that shows the state of a node in gossip.

use crate::id::Name;
use crate::row::{CheckV1, SERF_HEALTH, Status};

/// Returns the check `serfHealth` of a node. The texts are Consul's.
pub fn check(node: &Name, status: Status) -> CheckV1 {
    CheckV1 {
        node: Name::clone(node),
        id: SERF_HEALTH.into(),
        name: "Serf Health Status".into(),
        status,
        output: match status {
            Status::Passing => "Agent alive and reachable".into(),
            Status::Warning | Status::Critical => "Agent not live or unreachable".into(),
        },
        ..CheckV1::default()
    }
}

//! Recognises answers of servers that have not found all members again after an outage (no I/O).
//!
//! If the network between servers and agents is interrupted, the servers consider all agents
//! failed. When the network works again, agents reconnect at once. But the servers need some
//! seconds until they know that all nodes are alive. Their answers would lack healthy services
//! meanwhile.

use std::collections::BTreeSet;

use model::gossip::members::Members;
use model::row::{AGENT_ABSENT, CheckV1, SERF_HEALTH, Status};
use model::rpc::Body;

/// Whether the answer possibly treats a live node as failed. `known` is the number of rows of the
/// last known answer. `members` are the members that gossip on this node knows. It is `None` if
/// gossip has not found all members again either. In that case, any node is assumed to be alive.
pub(super) fn is_premature(body: &Body, known: usize, members: Option<&Members>) -> bool {
    let alive: Option<BTreeSet<&str>> =
        members.map(|members| members.alive().map(|member| &*member.name).collect());
    let is_wrong = |check: &CheckV1| {
        [SERF_HEALTH, AGENT_ABSENT].contains(&&*check.id)
            && check.status == Status::Critical
            && alive.as_ref().is_none_or(|alive| alive.contains(&*check.node))
    };
    match body {
        Body::Instances(rows) => {
            rows.iter().flat_map(|row| &row.checks).any(|check| is_wrong(check))
        }
        Body::ClientInstances(reply) => {
            reply.instances.iter().flat_map(|it| &it.rows.checks).any(|check| is_wrong(check))
        }
        Body::Checks(rows) => rows.iter().any(|check| is_wrong(check)),
        Body::FullNodes(rows) => {
            rows.iter().flat_map(|row| &row.checks).any(|check| is_wrong(check))
        }
        // The result of a query does not contain the instances on failed nodes.
        Body::PreparedQueryOutcome(outcome) => outcome.instances.len() < known,
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use model::gossip::members::MemberState;

    use super::*;
    use crate::fake::member;

    #[test]
    fn nodes_that_we_reach_cannot_have_failed() {
        let list = vec![member("a", 1, MemberState::Alive), member("b", 2, MemberState::Failed)];
        let members = Members { sequence: 1, list };
        for (node, id, status, wanted) in [
            ("a", SERF_HEALTH, Status::Critical, true),
            ("a", SERF_HEALTH, Status::Passing, false),
            ("a", AGENT_ABSENT, Status::Critical, true),
            ("a", "disk", Status::Critical, false),
            ("b", SERF_HEALTH, Status::Critical, false),
            ("c", SERF_HEALTH, Status::Critical, false),
        ] {
            let check = CheckV1 { node: node.into(), id: id.into(), status, ..CheckV1::default() };
            let is_failed = id != "disk" && status == Status::Critical;
            let body = Body::Checks(vec![Arc::new(check)]);
            assert_eq!(is_premature(&body, 0, Some(&members)), wanted, "{node} {id} {status:?}");
            assert_eq!(is_premature(&body, 0, None), is_failed, "{node} {id} {status:?}");
        }
        assert!(!is_premature(&Body::Nodes(Vec::new()), 9, Some(&members)));
    }
}

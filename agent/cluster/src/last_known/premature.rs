//! Recognises answers of servers that have not found all members again after an outage (no I/O).
//!
//! If the network between servers and agents is interrupted, the servers consider all agents
//! failed. When the network works again, agents reconnect at once. But the servers need some
//! seconds until they know that all nodes are alive. Their answers would lack healthy services
//! meanwhile.

use std::collections::BTreeSet;

use model::gossip::members::Members;
use model::row::{AGENT_ABSENT, CheckV1, SERF_HEALTH, Status};
use model::rpc::{Body, Instance};

/// Whether the answer possibly treats a live node as failed. `members` are the members that gossip on
/// this node knows. It is `None` if gossip has not found all members again either. In that case, any
/// node is assumed to be alive.
///
/// In lists of instances, the nodes for which `is_corrected` is true do not count. Their agents speak for
/// themselves, and refusing the list would hide the new instances of other nodes.
pub(super) fn is_premature(
    body: &Body,
    members: Option<&Members>,
    is_corrected: impl Fn(&str) -> bool,
) -> bool {
    let may_live = liveness(members);
    let is_wrong = |check: &CheckV1| {
        [SERF_HEALTH, AGENT_ABSENT].contains(&&*check.id)
            && check.status == Status::Critical
            && may_live(&check.node)
    };
    let stays_wrong = |row: &Instance| {
        row.checks.iter().any(|check| is_wrong(check)) && !is_corrected(&row.node.name)
    };
    match body {
        Body::Instances(rows) => rows.iter().any(stays_wrong),
        Body::ClientInstances(reply) => reply.instances.iter().any(|it| stays_wrong(&it.rows)),
        Body::Checks(rows) => rows.iter().any(|check| is_wrong(check)),
        Body::FullNodes(rows) => {
            rows.iter().flat_map(|row| &row.checks).any(|check| is_wrong(check))
        }
        _ => false,
    }
}

/// Like [`is_premature`], for the result of a prepared query, which leaves out the instances on failed
/// nodes. It is suspect if it is shorter than the `known` one, and lacks a live node that has an agent.
pub(super) fn is_premature_result(new: &Body, known: &Body, members: Option<&Members>) -> bool {
    let (Body::PreparedQueryOutcome(new), Body::PreparedQueryOutcome(known)) = (new, known) else {
        return false;
    };
    let (nodes, may_live): (BTreeSet<_>, _) =
        (new.instances.iter().map(|row| &row.node.name).collect(), liveness(members));
    let is_lacking = |row: &Instance| {
        !nodes.contains(&row.node.name)
            && row.checks.iter().any(|check| &*check.id == SERF_HEALTH)
            && may_live(&row.node.name)
    };
    new.instances.len() < known.instances.len() && known.instances.iter().any(is_lacking)
}

/// Returns a function that says whether the node with a name may be alive.
fn liveness(members: Option<&Members>) -> impl Fn(&str) -> bool {
    let alive: Option<BTreeSet<&str>> =
        members.map(|members| members.alive().map(|member| &*member.name).collect());
    move |node| alive.as_ref().is_none_or(|alive| alive.contains(node))
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use model::catalog::serf_health;
    use model::gossip::members::MemberState;
    use model::query::QueryOutcome;
    use model::row::NodeV1;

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
            assert_eq!(
                is_premature(&body, Some(&members), |_| true),
                wanted,
                "{node} {id} {status:?}"
            );
            assert_eq!(is_premature(&body, None, |_| true), is_failed, "{node} {id} {status:?}");
        }
        assert!(!is_premature(&Body::Nodes(Vec::new()), Some(&members), |_| false));
    }

    #[test]
    fn a_list_of_instances_is_accepted_if_peers_correct_its_failed_nodes() {
        let node = Arc::new(NodeV1 { name: "a".into(), ..NodeV1::default() });
        let checks = vec![Arc::new(serf_health::check(&node.name, Status::Critical))];
        let body = Body::Instances(vec![Instance { node, service: Arc::default(), checks }].into());
        assert!(!is_premature(&body, None, |node| node == "a"));
        assert!(is_premature(&body, None, |node| node == "b"));
    }

    #[test]
    fn a_shorter_result_is_suspect_only_if_it_lacks_a_live_agent() {
        let list = vec![member("a", 1, MemberState::Alive), member("b", 2, MemberState::Failed)];
        let members = Members { sequence: 1, list };
        let result = |rows: &[(&str, &str)]| {
            let instance = |(node, check): &(&str, &str)| Instance {
                node: Arc::new(NodeV1 { name: (*node).into(), ..NodeV1::default() }),
                service: Arc::default(),
                checks: vec![Arc::new(CheckV1 { id: (*check).into(), ..CheckV1::default() })],
            };
            Body::PreparedQueryOutcome(Box::new(QueryOutcome {
                service: "web".into(),
                instances: rows.iter().map(instance).collect(),
                dns_ttl: "".into(),
                datacenter: "dc1".into(),
                peer: "".into(),
                failovers: 0,
                protected: false,
            }))
        };
        let (live, failed, external) = (("a", SERF_HEALTH), ("b", SERF_HEALTH), ("db", "ping"));
        let is_suspect = |new: &[_], known: &[_]| {
            [Some(&members), None].map(|it| is_premature_result(&result(new), &result(known), it))
        };
        assert_eq!(is_suspect(&[], &[live]), [true, true]);
        assert_eq!(is_suspect(&[], &[failed]), [false, true]);
        assert_eq!(is_suspect(&[], &[external]), [false, false]);
        assert_eq!(is_suspect(&[live], &[live, live]), [false, false]);
    }
}

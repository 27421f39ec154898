//! Decides whether an agent without a leader may be on the small side of a partition.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use model::NodeId;
use model::backend::Backend;
use model::gossip::members::{FailureKind, Member, MemberState, Members, Membership};
use tokio::sync::watch;

/// Time without a leader after which a partition is assumed, in milliseconds. An election takes
/// less, and so does gossip to find that the process of a server has ended.
const LEADERLESS_MS: u64 = 3_000;

/// Time between two looks at the members while there is no leader.
const LOOK: Duration = Duration::from_millis(200);

/// What an agent must assume about the rest of the cluster.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum PartitionRisk {
    /// Nothing suggests that the cluster goes on without this agent.
    #[default]
    Unlikely,
    /// This agent reaches no member, although some may run. Its clients may have moved to these.
    Isolated,
    /// This is a server, and the other servers may have a leader that lets its clients' leases expire.
    CutOffServer,
}

impl PartitionRisk {
    /// Judges the members of an agent that has no leader. The servers in `leaderless` have just said
    /// that they have none either, as they do when all disks are full.
    fn of(
        own: NodeId,
        members: &Members,
        failures: &BTreeMap<NodeId, FailureKind>,
        leaderless: &[NodeId],
    ) -> Self {
        let count = |is_counted: &dyn Fn(&Member) -> bool| {
            members.list.iter().filter(|it| it.id != own && is_counted(it)).count()
        };
        let has_left = |it: &Member| it.state == MemberState::Left;
        let has_ended = |it: &Member| failures.get(&it.id) == Some(&FailureKind::Process);
        if let Some(server) = members.list.iter().find(|it| it.id == own && it.is_server()) {
            // After a restart, gossip may not have met the other servers.
            let expected: usize = server.tag("expect").parse().unwrap_or(0);
            let all = expected.max(1 + count(&Member::is_server));
            let voters = all - count(&|it| it.is_server() && has_left(it));
            let is_leaderless = |it: &Member| leaderless.contains(&it.id) && !has_left(it);
            let without = count(&|it| it.is_server() && (has_ended(it) || is_leaderless(it)));
            if voters.saturating_sub(1 + without) > voters / 2 {
                return Self::CutOffServer;
            }
        }
        let is_alone = count(&|it| it.state == MemberState::Alive) == 0;
        match is_alone && count(&|it| !has_left(it) && !has_ended(it)) > 0 {
            true => Self::Isolated,
            false => Self::Unlikely,
        }
    }
}

/// Keeps `risk` current. It has no timer while there is a leader.
pub(super) async fn follow(
    risk: watch::Sender<PartitionRisk>,
    own: NodeId,
    backend: Arc<dyn Backend>,
    gossip: Arc<dyn Membership>,
) {
    // The version of the members that is known to suggest no partition.
    let (mut harmless, mut judged) = (None, PartitionRisk::Unlikely);
    loop {
        let (link, members) = (backend.link(), gossip.members());
        if link.leader_known {
            (harmless, judged) = (None, PartitionRisk::Unlikely);
        } else if link.since_ms >= LEADERLESS_MS && harmless != Some(members.sequence) {
            // The reason of a failure can arrive later than the failure, so a risk is judged again.
            let failures = gossip.failures().await;
            judged = PartitionRisk::of(own, &members, &failures, &[]);
            harmless = (judged == PartitionRisk::Unlikely).then_some(members.sequence);
            if judged == PartitionRisk::CutOffServer {
                let leaderless = backend.leaderless_servers().await;
                judged = PartitionRisk::of(own, &members, &failures, &leaderless);
            }
        }
        risk.send_if_modified(|old| std::mem::replace(old, judged) != judged);
        if link.leader_known {
            backend.leader_lost().await;
        }
        tokio::time::sleep(LOOK).await;
    }
}

#[cfg(test)]
mod tests {
    use super::PartitionRisk::{CutOffServer, Isolated, Unlikely};
    use super::*;

    #[test]
    fn a_server_is_cut_off_while_the_others_may_have_a_majority() {
        // The first member is the agent itself. Capitals are servers: alive, alive with no leader,
        // silent, ended or left.
        for (states, wanted) in [
            ("ASS", CutOffServer),
            ("AAAa", CutOffServer),
            ("AASSS", CutOffServer),
            ("A", CutOffServer),
            ("ANSSS", CutOffServer),
            ("ANN", Unlikely),
            ("ANS", Unlikely),
            ("ANESS", Unlikely),
            ("AEE", Unlikely),
            ("ALSa", Unlikely),
            ("AES", Isolated),
            ("aSSS", Isolated),
            ("aSSSa", Unlikely),
            ("aEEE", Unlikely),
        ] {
            let (mut members, mut failures) = (Members::default(), BTreeMap::new());
            let mut leaderless = Vec::new();
            for (n, letter) in (0..).zip(states.chars()) {
                let role = if letter.is_uppercase() { "consul" } else { "node" };
                let state = match letter {
                    'A' | 'N' | 'a' => MemberState::Alive,
                    'L' => MemberState::Left,
                    _ => MemberState::Failed,
                };
                failures.extend((letter == 'E').then_some((NodeId([n; 16]), FailureKind::Process)));
                leaderless.extend((letter == 'N').then_some(NodeId([n; 16])));
                members.list.push(Arc::new(Member {
                    id: NodeId([n; 16]),
                    generation: 1,
                    name: n.to_string().into(),
                    address: ([127, 0, 0, n], 8301).into(),
                    tags: [("role".into(), role.into()), ("expect".into(), "3".into())].into(),
                    state,
                }));
            }
            let judged = PartitionRisk::of(NodeId([0; 16]), &members, &failures, &leaderless);
            assert_eq!(judged, wanted, "{states}");
        }
    }
}

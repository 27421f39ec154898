//! Decides which dead servers to remove (no I/O). Follows the rules of Consul's autopilot.

use std::collections::BTreeMap;

use model::gossip::members::{Member, MemberState, Members};
use model::row::AutopilotV1;
use model::rpc::RaftServer;
use model::{Name, NodeId};

use crate::consensus::PeerStats;

/// The number of voters that remain if `min_quorum` is 0. Two voters need each other, while three need
/// any two, so a third voter that may return is better than none. Consul would remove it.
const VOTERS_KEPT: u64 = 3;

/// A dead server to remove from gossip, from Raft, or from both.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct DeadServer {
    pub(super) id: NodeId,
    /// Name of the server, if gossip still lists it as failed.
    pub(super) failed: Option<Name>,
    /// Whether the server is in the Raft configuration.
    pub(super) in_raft: bool,
}

/// Returns the maximum number of voters that autopilot may remove in one round: less than half of
/// them. If a majority of the voters is lost, autopilot must not turn the remaining minority into a
/// new majority.
pub(in crate::leader) fn removals_max(voters: usize) -> usize {
    voters.saturating_sub(1) / 2
}

/// Everything that determines which dead servers are removed.
pub(super) struct CleanupInputs<'a> {
    pub(super) us: NodeId,
    pub(super) datacenter: &'a str,
    pub(super) servers: &'a [RaftServer],
    pub(super) members: &'a Members,
    pub(super) peer_stats: &'a PeerStats,
    pub(super) settings: &'a AutopilotV1,
    /// Whether this leader's term has lasted long enough for gossip to know all live members. Until
    /// then, autopilot does not remove servers that gossip does not know, because they may be
    /// alive.
    pub(super) settled: bool,
}

/// Returns the dead servers to remove, in this order: servers outside of Raft, failed non-voters,
/// non-voters that gossip does not know, voters that gossip does not know, failed voters.
///
/// A server that responds to the leader is never removed, even if gossip reports it as failed or
/// does not know it. Gossip on a leader that was just restarted knows few members.
pub(super) fn plan(facts: &CleanupInputs<'_>) -> Vec<DeadServer> {
    if !facts.settings.cleanup_dead_servers {
        return Vec::new();
    }
    let members: BTreeMap<NodeId, &Member> = facts
        .members
        .list
        .iter()
        .filter(|member| member.is_server() && member.tag("dc") == facts.datacenter)
        .map(|member| (member.id, &**member))
        .collect();
    let answers = |id: &NodeId| facts.peer_stats.reports.get(id).is_some_and(|report| report.fresh);
    let dead = |id: NodeId, in_raft: bool| {
        if id == facts.us || answers(&id) {
            return None;
        }
        match members.get(&id) {
            None => facts.settled.then_some(DeadServer { id, failed: None, in_raft }),
            Some(member) if member.state == MemberState::Failed => {
                Some(DeadServer { id, failed: Some(member.name.clone()), in_raft })
            }
            Some(_) => None,
        }
    };
    let in_raft = |voter: bool| {
        let servers = facts.servers.iter().filter(move |server| server.voter == voter);
        servers.filter_map(|server| dead(server.id, true)).collect::<Vec<DeadServer>>()
    };
    let outside = members
        .keys()
        .filter(|id| facts.servers.iter().all(|server| server.id != **id))
        .filter_map(|id| dead(*id, false));
    let (failed, stale): (Vec<_>, Vec<_>) =
        in_raft(false).into_iter().partition(|dead| dead.failed.is_some());
    let (failed_voters, stale_voters): (Vec<_>, Vec<_>) =
        in_raft(true).into_iter().partition(|dead| dead.failed.is_some());

    let voters = facts.servers.iter().filter(|server| server.voter).count();
    let kept = Some(facts.settings.min_quorum).filter(|count| *count > 0).unwrap_or(VOTERS_KEPT);
    let spare = usize::try_from(kept).map_or(0, |kept| voters.saturating_sub(kept));
    let voters_gone = stale_voters.into_iter().chain(failed_voters);
    let voters_gone = voters_gone.take(removals_max(voters).min(spare));
    outside.chain(failed).chain(stale).chain(voters_gone).collect()
}

#[cfg(test)]
mod tests {
    use super::super::tests::{member, peer_stats, raft_server};
    use super::*;

    const VOTERS: fn(u8) -> Vec<RaftServer> =
        |count| (1..=count).map(|n| raft_server(n, true)).collect();

    fn planned(
        servers: &[RaftServer],
        members: &[(u8, MemberState)],
        answering: &[u8],
        settings: &AutopilotV1,
    ) -> Vec<(u8, bool)> {
        planned_when(true, servers, members, answering, settings)
    }

    fn planned_when(
        settled: bool,
        servers: &[RaftServer],
        members: &[(u8, MemberState)],
        answering: &[u8],
        settings: &AutopilotV1,
    ) -> Vec<(u8, bool)> {
        let list = members.iter().map(|(n, state)| member(*n, *state, true, &[])).collect();
        let plan = plan(&CleanupInputs {
            us: NodeId([1; 16]),
            datacenter: "dc1",
            servers,
            members: &Members { sequence: 1, list },
            peer_stats: &peer_stats(answering, &[]),
            settings,
            settled,
        });
        plan.iter().map(|dead| (dead.id.0[0], dead.failed.is_some())).collect()
    }

    #[test]
    fn fewer_than_half_of_the_voters_are_removed_in_one_round() {
        use MemberState::{Alive, Failed};
        let settings = AutopilotV1 { min_quorum: 1, ..AutopilotV1::default() };
        // Columns: number of voters, number of failed voters, number of voters that autopilot may
        // remove.
        for (count, failed, wanted) in [
            (1, vec![], vec![]),
            (2, vec![2], vec![]),
            (3, vec![3], vec![3]),
            (3, vec![2, 3], vec![2]),
            (4, vec![3, 4], vec![3]),
            (5, vec![4, 5], vec![4, 5]),
            (5, vec![3, 4, 5], vec![3, 4]),
            (7, vec![2, 3, 4, 5, 6, 7], vec![2, 3, 4]),
        ] {
            let members: Vec<_> = (1..=count)
                .map(|n| (n, if failed.contains(&n) { Failed } else { Alive }))
                .collect();
            let wanted: Vec<_> = wanted.into_iter().map(|n| (n, true)).collect();
            assert_eq!(planned(&VOTERS(count), &members, &[1], &settings), wanted, "{failed:?}");
        }
    }

    #[test]
    fn three_voters_remain_unless_min_quorum_allows_fewer() {
        use MemberState::{Alive, Failed};
        let members = [(1, Alive), (2, Alive), (3, Failed), (4, Failed)];
        let removed = |voters: u8, min_quorum| {
            let settings = AutopilotV1 { min_quorum, ..AutopilotV1::default() };
            planned(&VOTERS(voters), &members[..voters.into()], &[1, 2], &settings).len()
        };
        assert_eq!([removed(3, 0), removed(3, 2), removed(4, 0)], [0, 1, 1]);
    }

    #[test]
    fn non_voters_are_removed_first_and_without_limit() {
        use MemberState::{Alive, Failed, Left};
        let mut servers = VOTERS(5);
        servers.extend((6..=8).map(|n| raft_server(n, false)));
        // Voter 4 is unknown and voter 5 has failed. Of the learners, 6 has failed, 7 is unknown
        // and 8 is alive. Outside of Raft, 9 has failed and 10 has left.
        let members = [
            (1, Alive),
            (2, Alive),
            (3, Alive),
            (5, Failed),
            (6, Failed),
            (8, Alive),
            (9, Failed),
            (10, Left),
        ];
        let all = [(9, true), (6, true), (7, false), (4, false), (5, true)];
        let go = |settings: &AutopilotV1| planned(&servers, &members, &[1], settings);
        assert_eq!(go(&AutopilotV1::default()), all);
        for (min_quorum, voters) in [(3, 2), (4, 1), (5, 0), (9, 0)] {
            let settings = AutopilotV1 { min_quorum, ..AutopilotV1::default() };
            assert_eq!(go(&settings), all[..3 + voters], "{min_quorum}");
        }
        let off = AutopilotV1 { cleanup_dead_servers: false, ..AutopilotV1::default() };
        assert_eq!(go(&off), []);
    }

    #[test]
    fn a_new_leader_removes_failed_servers_but_no_unknown_ones() {
        use MemberState::{Alive, Failed};
        let members = [(1, Alive), (2, Alive), (4, Failed), (5, Alive)];
        let go = |settled| {
            planned_when(settled, &VOTERS(5), &members, &[1, 2, 5], &AutopilotV1::default())
        };
        assert_eq!(go(false), [(4, true)]);
        assert_eq!(go(true), [(3, false), (4, true)]);
    }

    #[test]
    fn a_responding_server_is_never_removed() {
        use MemberState::{Alive, Failed};
        let settings = AutopilotV1 { min_quorum: 2, ..AutopilotV1::default() };
        assert_eq!(planned(&VOTERS(3), &[(1, Alive)], &[1, 2, 3], &settings), []);
        let failed = [(1, Alive), (2, Failed), (3, Alive)];
        assert_eq!(planned(&VOTERS(3), &failed, &[1, 2, 3], &settings), []);
        assert_eq!(planned(&VOTERS(3), &failed, &[1, 3], &settings), [(2, true)]);
    }
}

//! Logs changes of the membership.

use std::collections::BTreeMap;
use std::sync::Arc;

use model::NodeId;
use model::gossip::members::{Member, MemberState, Members, Membership};

/// How a member changed between two snapshots.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Transition {
    Joined,
    Failed,
    Left,
    Leaving,
    Reaped,
}

/// Logs each change of the membership; never ends.
pub async fn run(gossip: Arc<dyn Membership>) {
    let mut before = gossip.members();
    loop {
        let after = gossip.changed(before.sequence).await;
        for (transition, member) in transitions(&before, &after) {
            let (name, address) = (&member.name, member.address);
            match transition {
                Transition::Joined => tracing::info!(%name, %address, "member joined"),
                Transition::Failed => {
                    tracing::warn!(%name, %address, "member failed: it no longer answers");
                }
                Transition::Left => tracing::info!(%name, %address, "member left"),
                Transition::Leaving => tracing::info!(%name, %address, "member is leaving"),
                Transition::Reaped => {
                    tracing::info!(%name, %address, "member removed from the member list")
                }
            }
        }
        before = after;
    }
}

/// Returns the differences between two snapshots, ordered by name.
fn transitions(before: &Members, after: &Members) -> Vec<(Transition, Arc<Member>)> {
    let mut old: BTreeMap<NodeId, &Arc<Member>> =
        before.list.iter().map(|member| (member.id, member)).collect();
    let mut transitions = Vec::new();
    for member in &after.list {
        let was = old.remove(&member.id).map(|member| member.state);
        if was == Some(member.state) {
            continue;
        }
        let transition = match member.state {
            MemberState::Alive => Transition::Joined,
            MemberState::Failed => Transition::Failed,
            MemberState::Left => Transition::Left,
            MemberState::Leaving => Transition::Leaving,
        };
        transitions.push((transition, Arc::clone(member)));
    }
    transitions.extend(old.into_values().map(|member| (Transition::Reaped, Arc::clone(member))));
    transitions
}

#[cfg(test)]
mod tests {
    use super::*;

    fn member(n: u8, state: MemberState) -> Arc<Member> {
        Arc::new(Member {
            id: NodeId([n; 16]),
            generation: 1,
            name: format!("m{n}").into(),
            address: ([127, 0, 0, n], 8301).into(),
            tags: Default::default(),
            state,
        })
    }

    #[test]
    fn each_change_is_reported_once() {
        use MemberState::{Alive, Failed, Left};
        let members = |list: &[(u8, MemberState)]| Members {
            sequence: 0,
            list: list.iter().map(|(n, state)| member(*n, *state)).collect(),
        };
        let before = members(&[(1, Alive), (2, Alive), (3, Failed), (4, Left), (5, Failed)]);
        let after = members(&[(1, Alive), (2, Failed), (3, Alive), (4, Left), (6, Alive)]);
        let reported: Vec<(Transition, u8)> = transitions(&before, &after)
            .into_iter()
            .map(|(transition, member)| (transition, member.id.0[0]))
            .collect();
        assert_eq!(
            reported,
            [
                (Transition::Failed, 2),
                (Transition::Joined, 3),
                (Transition::Joined, 6),
                (Transition::Reaped, 5)
            ]
        );
    }
}

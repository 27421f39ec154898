//! Finds the members that a keyring request has not reached, and decides whether a key may be used or
//! removed without them (no I/O). Such a change cuts them off from gossip and from RPC.

use std::collections::BTreeSet;
use std::fmt;

use model::Name;
use model::gossip::keyring::{KeyringAnswer, KeyringDatacenter};
use serde::{Deserialize, Serialize};

/// What a server knows about its datacenter from Raft and the catalog.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServerView {
    /// Whether the server knows a leader.
    pub has_leader: bool,
    /// The names of the voting servers.
    pub voters: BTreeSet<Name>,
    /// The nodes whose agents count as running in the catalog, also those whose gossip is blocked.
    pub running: BTreeSet<Name>,
}

/// The result of asking a datacenter for its [`ServerView`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum ViewAnswer {
    Known(ServerView),
    /// The servers have release 0.6.0, which does not know the question.
    Unsupported,
    /// No server has answered, for this reason.
    Unanswered(String),
}

/// The members that a datacenter should have, in addition to those that gossip calls alive.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct DatacenterView {
    pub(crate) name: Name,
    /// The members that gossip has marked as failed.
    pub(crate) failed: BTreeSet<Name>,
    pub(crate) servers: ViewAnswer,
}

/// A member that has not answered a keyring request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UnreachedMember {
    /// Its datacenter.
    pub datacenter: Name,
    /// Name of its node.
    pub name: Name,
    /// What is known about it.
    pub standing: MemberStanding,
}

impl fmt::Display for UnreachedMember {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}: {}", self.name, self.datacenter, self.standing.text())
    }
}

/// What is known about a member that has not answered.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MemberStanding {
    /// It votes in Raft.
    Voter,
    /// The catalog counts its agent as running.
    Running,
    /// Gossip calls it alive.
    Silent,
    /// It has failed, and its servers cannot say more.
    Unknown,
    /// It has failed for both gossip and the catalog.
    Down,
}

impl MemberStanding {
    /// Describes the member to an operator.
    pub fn text(self) -> &'static str {
        match self {
            Self::Voter => "not reached, and it is a voting server",
            Self::Running => "not reached, but it still talks to the servers",
            Self::Silent => "not reached, but gossip calls it alive",
            Self::Unknown => "not reached, and it may still talk to the servers",
            Self::Down => "not reached, because it has failed",
        }
    }
}

/// The members that a request has missed, and what follows from that.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct KeyringReach {
    /// The members that have not answered.
    pub unreached: Vec<UnreachedMember>,
    /// The reasons why a key may be used or removed only by force, one line each.
    pub obstacles: Vec<String>,
}

/// Compares the answers of the members with the views of the servers.
pub(crate) fn judge(answers: &[KeyringDatacenter], views: &[DatacenterView]) -> KeyringReach {
    let mut reach = KeyringReach::default();
    for KeyringDatacenter { name: datacenter, members } in answers {
        let members = match members {
            Ok(members) => members,
            Err(why) => {
                reach.obstacles.push(format!("{datacenter}: {why}"));
                continue;
            }
        };
        let names = |is_silent: bool| -> BTreeSet<&Name> {
            let matching = members
                .iter()
                .filter(|it| matches!(it.answer, KeyringAnswer::Silent(_)) == is_silent);
            matching.map(|member| &member.name).collect()
        };
        let answered = names(false);
        let silent = names(true);

        let view = views.iter().find(|view| view.name == *datacenter);
        let servers = view.and_then(|view| match &view.servers {
            ViewAnswer::Known(servers) => Some(servers),
            ViewAnswer::Unsupported | ViewAnswer::Unanswered(_) => None,
        });
        if servers.is_some_and(|servers| !servers.has_leader) {
            reach.obstacles.push(format!("{datacenter} has no leader"));
        }

        let mut expected = silent.clone();
        expected.extend(view.iter().flat_map(|view| &view.failed));
        expected.extend(servers.iter().flat_map(|it| it.voters.iter().chain(&it.running)));
        for &name in expected.difference(&answered) {
            let standing = match servers {
                Some(servers) if servers.voters.contains(name) => MemberStanding::Voter,
                Some(servers) if servers.running.contains(name) => MemberStanding::Running,
                _ if silent.contains(name) => MemberStanding::Silent,
                Some(_) => MemberStanding::Down,
                None => MemberStanding::Unknown,
            };
            let datacenter = Name::clone(datacenter);
            let member = UnreachedMember { datacenter, name: Name::clone(name), standing };
            reach.obstacles.extend((standing != MemberStanding::Down).then(|| member.to_string()));
            reach.unreached.push(member);
        }
    }

    for DatacenterView { name, servers, .. } in views {
        let is_reported = answers.iter().any(|it| it.name == *name && it.members.is_err());
        if let (ViewAnswer::Unanswered(why), false) = (servers, is_reported) {
            reach.obstacles.push(format!("{name}: {why}"));
        }
    }
    reach
}

#[cfg(test)]
mod tests {
    use model::gossip::keyring::KeyringMember;

    use super::MemberStanding::{Down, Running, Silent, Unknown, Voter};
    use super::*;

    fn names(text: &str) -> BTreeSet<Name> {
        text.split_whitespace().map(Name::from).collect()
    }

    fn known(has_leader: bool, voters: &str, running: &str) -> ViewAnswer {
        ViewAnswer::Known(ServerView { has_leader, voters: names(voters), running: names(running) })
    }

    /// Judges a datacenter in which `s1` has answered.
    fn judged(silent: &str, failed: &str, servers: ViewAnswer) -> KeyringReach {
        let member = |name, answer| KeyringMember { name, wan: false, answer };
        let mut members = vec![member("s1".into(), KeyringAnswer::Keys(Vec::new()))];
        let silence = KeyringAnswer::Silent(String::new());
        members.extend(names(silent).into_iter().map(|name| member(name, silence.clone())));

        let answers = [KeyringDatacenter { name: "dc1".into(), members: Ok(members) }];
        judge(&answers, &[DatacenterView { name: "dc1".into(), failed: names(failed), servers }])
    }

    #[test]
    fn only_a_member_that_is_down_may_be_left_out() {
        for (silent, failed, servers, standing) in [
            ("", "x", known(true, "s1", "s1"), Down),
            ("", "x", known(true, "s1 x", "s1"), Voter),
            ("", "x", known(true, "s1", "s1 x"), Running),
            ("x", "", known(true, "s1", "s1"), Silent),
            ("", "x", ViewAnswer::Unsupported, Unknown),
            // Gossip knows no other member just after a restart.
            ("", "", known(true, "s1", "s1 x"), Running),
        ] {
            let KeyringReach { unreached, obstacles } = judged(silent, failed, servers);
            let wanted = UnreachedMember { datacenter: "dc1".into(), name: "x".into(), standing };
            assert_eq!(unreached, [wanted]);
            assert_eq!(obstacles.is_empty(), standing == Down, "{obstacles:?}");
        }
    }

    #[test]
    fn each_datacenter_needs_a_leader_and_must_answer() {
        assert_eq!(judged("", "", known(true, "s1", "s1")), KeyringReach::default());
        assert_eq!(judged("", "s1", ViewAnswer::Unsupported), KeyringReach::default());
        assert_eq!(judged("", "", known(false, "s1", "s1")).obstacles, ["dc1 has no leader"]);
        assert_eq!(judged("", "", ViewAnswer::Unanswered("late".into())).obstacles, ["dc1: late"]);

        let cut_off = KeyringDatacenter { name: "dc2".into(), members: Err("late".into()) };
        assert_eq!(judge(&[cut_off], &[]).obstacles, ["dc2: late"]);
    }
}

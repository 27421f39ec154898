//! Stands in for gossip. It computes what an agent knows about the members from what has happened to
//! them, and from fixed delays.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use model::Name;
use model::gossip::members::{Member, MemberState, Members};
use model::gossip::tags::Tags;

use super::rows::{node_id, node_name};
use crate::roles::NEVER;
use crate::roster::{MemberRing, RESTART_GENERATIONS, TAG};

/// Time after which the first agents consider a silent member failed.
pub(super) const DETECTION: Duration = Duration::from_secs(4);

/// Time after the end of a partition at which the first agents know that the others are alive.
pub(super) const HEALING: Duration = Duration::from_secs(1);

/// The agents form this many groups. Each group learns of a change [`GROUP_LAG`] after the one before.
pub(super) const GROUPS: u32 = 4;
pub(super) const GROUP_LAG: Duration = Duration::from_millis(250);

/// The kind of a member.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Role {
    /// A client agent.
    Client,
    /// A server.
    Server,
    /// A client agent of a release without this protocol.
    Older,
}

/// An event that concerns a member.
#[derive(Debug)]
pub(super) struct MemberHistory {
    pub(super) role: Role,
    /// The start of each run.
    pub(super) starts: Vec<Duration>,
    pub(super) stopped: Duration,
    pub(super) has_left: bool,
    /// The member's side of the partition.
    pub(super) side: u8,
}

/// The members, and the only partition of a simulation.
#[derive(Debug)]
pub(super) struct Membership {
    pub(super) members: Vec<MemberHistory>,
    pub(super) split: Duration,
    pub(super) healed: Duration,
}

impl Membership {
    pub(super) fn new() -> Self {
        Self { members: Vec::new(), split: NEVER, healed: NEVER }
    }

    /// Whether messages pass between two members.
    pub(super) fn are_connected(&self, one: usize, other: usize, now: Duration) -> bool {
        self.members[one].side == self.members[other].side || now < self.split || self.healed <= now
    }

    /// Returns the members as an agent on a side knows them, if it has all news up to `time`.
    pub(super) fn roster(&self, side: u8, time: Duration) -> Arc<MemberRing> {
        let tags = |pairs: &[(&str, &str)]| -> Tags {
            pairs.iter().map(|(key, value)| (Name::from(*key), Name::from(*value))).collect()
        };
        let by_role = [tags(&[TAG]), tags(&[TAG, ("role", "consul")]), tags(&[])];
        let is_split = self.split.saturating_add(DETECTION) <= time
            && time < self.healed.saturating_add(HEALING);
        let mut list = Vec::new();
        for (agent, history) in self.members.iter().enumerate() {
            let runs = history.starts.iter().filter(|start| **start <= time).count() as u64;
            let is_silent = history.stopped.saturating_add(DETECTION) <= time
                || is_split && history.side != side;
            let state = match (history.has_left && history.stopped <= time, is_silent) {
                (true, _) => MemberState::Left,
                (false, true) => MemberState::Failed,
                (false, false) => MemberState::Alive,
            };
            if runs > 0 {
                list.push(Arc::new(Member {
                    id: node_id(agent),
                    generation: runs * RESTART_GENERATIONS,
                    name: node_name(agent),
                    address: SocketAddr::from(([10, 0, (agent / 256) as u8, agent as u8], 8301)),
                    tags: by_role[history.role as usize].clone(),
                    state,
                }));
            }
        }
        let members = Arc::new(Members { sequence: 1, list });
        Arc::new(MemberRing::new(members, &BTreeMap::new(), BTreeMap::new(), BTreeSet::new(), None))
    }
}

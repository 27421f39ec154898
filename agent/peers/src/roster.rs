//! The members of the cluster, arranged for choosing directories.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use model::NodeId;
use model::gossip::members::{FailureKind, Member, MemberState, Members};

use crate::planted::{Bug, planted};
use crate::topic::{SubjectKind, Topic, hash};

/// A restart raises the generation of a member by at least this much. A member that was wrongly marked as
/// failed raises it by one.
pub(crate) const RESTART_GENERATIONS: u64 = 1_024;

/// Name and value of the gossip tag of agents that speak this protocol.
pub const TAG: (&str, &str) = ("ft_peers", "1");

/// Number of directories of a topic.
const DIRECTORIES: usize = 3;

/// An agent believes that members have failed only if at least one in this many is alive.
const ALIVE_SHARE: usize = 5;

/// A member that had failed this long before the last contact with a leader says nothing about this
/// agent's network. An agent that is cut off notices that it has lost the servers in less time.
const SETTLED_AFTER: Duration = Duration::from_secs(40);

/// How long the services of an agent stay in use after it has announced a restart, or after only its process
/// has ended. The leader waits as long.
pub(crate) const RESTART_MAX: Duration = Duration::from_secs(10);

/// The members at one moment, with indexes by id and by position on the ring.
#[derive(Debug, Default)]
pub struct MemberRing {
    members: Arc<Members>,
    /// Indexes into the list of members, sorted by id.
    by_id: Vec<usize>,
    /// Positions and indexes of the live peers, sorted. The first ring has the client agents, and the
    /// second the servers.
    rings: [Vec<(u64, usize)>; 2],
    /// The failed members that are probably back soon.
    pub(crate) awaited: BTreeSet<NodeId>,
    /// For how long failed members had been silent when they were marked.
    silences: BTreeMap<NodeId, Duration>,
    /// How long before this moment they were marked.
    ages: BTreeMap<NodeId, Duration>,
    /// Those that another member could not reach either.
    confirmed: BTreeSet<NodeId>,
    alive: usize,
    /// Number of failed members, without those that had failed long before the leader was lost.
    failed: usize,
}

impl MemberRing {
    /// Arranges the members. `failures` says how gossip has noticed that members failed, `ages` how
    /// long ago, and `confirmed` which of them another member could not reach either. `leaderless` is the
    /// time since the last contact with a leader, if this run has had one.
    pub fn new(
        members: Arc<Members>,
        failures: &BTreeMap<NodeId, FailureKind>,
        ages: BTreeMap<NodeId, Duration>,
        confirmed: BTreeSet<NodeId>,
        leaderless: Option<Duration>,
    ) -> Self {
        // After a restart in an outage, only the failures of the servers tell when it has begun.
        let servers = members.list.iter().filter(|it| it.is_server());
        let leaderless =
            leaderless.or_else(|| servers.filter_map(|it| ages.get(&it.id)).max().copied());
        let is_settled = |member: &Member| {
            ages.get(&member.id)
                .zip(leaderless)
                .is_some_and(|(age, time)| *age > time + SETTLED_AFTER)
        };

        let mut rings = [Vec::new(), Vec::new()];
        let mut awaited = BTreeSet::new();
        let (mut alive, mut failed) = (0, 0);
        for (at, member) in members.list.iter().enumerate().filter(|(_, it)| !is_settled(it)) {
            alive += usize::from(matches!(member.state, MemberState::Alive | MemberState::Leaving));
            failed += usize::from(member.state == MemberState::Failed);
            if member.state == MemberState::Alive && is_peer(member) {
                rings[usize::from(member.is_server())].push((position(member.id), at));
            } else if member.state == MemberState::Failed && member.is_restarting()
                || failures.get(&member.id) == Some(&FailureKind::Process)
            {
                awaited.insert(member.id);
            }
        }
        for ring in &mut rings {
            ring.sort_unstable();
        }
        let mut by_id: Vec<usize> = (0..members.list.len()).collect();
        by_id.sort_unstable_by_key(|at| members.list[*at].id);
        let silences = failures.iter().filter_map(|(id, kind)| match kind {
            FailureKind::Silence(time) => Some((*id, *time)),
            FailureKind::Process | FailureKind::Isolation => None,
        });
        Self {
            members,
            by_id,
            rings,
            awaited,
            silences: silences.collect(),
            ages,
            confirmed,
            alive,
            failed,
        }
    }

    /// Returns how long ago a member was marked as failed, if that is known.
    pub(crate) fn failure_age(&self, id: NodeId) -> Option<Duration> {
        self.ages.get(&id).copied()
    }

    /// Returns for how long a failed member had been silent when it was marked; 0 if that is not known.
    pub(crate) fn silence(&self, id: NodeId) -> Duration {
        self.silences.get(&id).copied().unwrap_or_default()
    }

    /// Whether the failure of a member cannot be a sign of this agent's own isolation. The members of a
    /// small minority confirm each other's errors, so their word does not count.
    pub(crate) fn is_confirmed(&self, id: NodeId) -> bool {
        let is_small_minority = self.alive >= 2 && self.is_isolated();
        self.confirmed.contains(&id) && !is_small_minority
    }

    /// Returns the ids of the failed members.
    pub(crate) fn failed(&self) -> impl Iterator<Item = NodeId> {
        self.members.list.iter().filter(|it| it.state == MemberState::Failed).map(|it| it.id)
    }

    /// Returns the member with this id.
    pub fn by_id(&self, id: NodeId) -> Option<&Arc<Member>> {
        let list = &self.members.list;
        let found = self.by_id.binary_search_by_key(&id, |at| list[*at].id).ok()?;
        Some(&list[self.by_id[found]])
    }

    /// Returns the member with this name, ignoring case.
    pub fn by_name(&self, name: &str) -> Option<&Arc<Member>> {
        self.members.binary_search(name)
    }

    /// Whether this agent is alone or hears from very few members. It then draws no conclusions from
    /// the failures of others, because its own network may be at fault.
    pub fn is_isolated(&self) -> bool {
        let sees_enough = self.alive >= 2 && self.alive * ALIVE_SHARE >= self.alive + self.failed;
        !sees_enough && !planted(Bug::IsolationIgnored)
    }

    /// Whether this agent is isolated, and some of the failed members may run all the same.
    pub(crate) fn may_be_cut_off(&self) -> bool {
        self.is_isolated() && self.failed > self.awaited.len()
    }

    /// Whether this agent knows no other member, not even one that has failed lately.
    pub(crate) fn is_alone(&self) -> bool {
        self.alive + self.failed <= 1
    }

    /// Whether a server that speaks this protocol is alive.
    pub(crate) fn has_live_server(&self) -> bool {
        !self.rings[1].is_empty()
    }

    /// Whether a client agent other than `own` is alive and speaks this protocol.
    pub(crate) fn has_live_client(&self, own: NodeId) -> bool {
        self.rings[0].iter().any(|(_, at)| self.members.list[*at].id != own)
    }

    /// Whether more than a twentieth of the live members are new since an earlier roster, as after a
    /// partition.
    pub(crate) fn has_grown_since(&self, earlier: &Self) -> bool {
        self.alive.saturating_sub(earlier.alive) * 20 > self.alive
    }

    /// Returns the member with this id if it is alive and speaks this protocol.
    pub(crate) fn peer(&self, id: NodeId) -> Option<&Arc<Member>> {
        self.by_id(id).filter(|member| is_peer(member))
    }

    /// Returns the directories of a topic. Servers are chosen last, because they are likely to be
    /// the members that have just failed. A node is the only directory of its own topic.
    pub(crate) fn directories(&self, topic: &Topic) -> Vec<&Member> {
        match topic.kind() {
            SubjectKind::Node => {
                let node = self.by_name(&topic.subject.name).map(|member| &**member);
                node.filter(|member| is_peer(member)).into_iter().collect()
            }
            _ => self.following(topic.position()).take(DIRECTORIES).collect(),
        }
    }

    /// Returns the index of a member among the directories of a topic.
    pub(crate) fn rank(&self, topic: &Topic, id: NodeId) -> Option<usize> {
        self.directories(topic).iter().position(|member| member.id == id)
    }

    /// Returns the live peers in the order of the ring, beginning at a position.
    pub(crate) fn following(&self, position: u64) -> impl Iterator<Item = &Member> {
        let entries = self.rings.iter().flat_map(move |ring| {
            let (before, after) = ring.split_at(ring.partition_point(|entry| entry.0 < position));
            after.iter().chain(before)
        });
        entries.map(|(_, at)| &*self.members.list[*at])
    }
}

/// Whether a member can be reached and speaks this protocol.
pub(crate) fn is_peer(member: &Member) -> bool {
    matches!(member.state, MemberState::Alive | MemberState::Leaving) && member.tag(TAG.0) == TAG.1
}

/// Whether a member has restarted between two of its generations.
pub(crate) fn has_restarted(earlier: u64, later: u64) -> bool {
    later.saturating_sub(earlier) >= RESTART_GENERATIONS
}

/// Returns the position of a member on the ring.
pub(crate) fn position(id: NodeId) -> u64 {
    hash(&[&id.0])
}

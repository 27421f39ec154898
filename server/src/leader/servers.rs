//! Decides which servers to add to Raft and which to remove (no I/O).

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::Mutex;
use std::time::Duration;

use model::gossip::members::{Member, MemberState, Members};
use model::rpc::RaftServer;
use model::{Name, NodeId};
use tokio::time::Instant;

use super::autopilot::cleanup;
use crate::problems;

/// Minimum time before a server that an operator removed is added to Raft again. After this time,
/// the server is added again if it is still alive, as in Consul.
const READD_DELAY: Duration = Duration::from_secs(60);

/// Servers that an operator has removed.
#[derive(Debug, Default)]
pub(crate) struct RecentlyRemoved(Mutex<BTreeMap<NodeId, Instant>>);

impl RecentlyRemoved {
    /// Records that an operator is about to remove a server.
    pub(crate) fn add(&self, id: NodeId, now: Instant) {
        let mut recently_removed = rt::lock(&self.0);
        recently_removed.retain(|_, at| now.saturating_duration_since(*at) < READD_DELAY);
        recently_removed.insert(id, now);
    }

    /// Forgets that an operator removed the server with this id. Called if the removal was
    /// refused, and after that server has left the cluster. If it returns, it is added to Raft
    /// immediately.
    pub(crate) fn remove(&self, id: NodeId) {
        rt::lock(&self.0).remove(&id);
    }

    pub(crate) fn contains(&self, id: NodeId, now: Instant) -> bool {
        let recently_removed = rt::lock(&self.0);
        recently_removed.get(&id).is_some_and(|at| now.saturating_duration_since(*at) < READD_DELAY)
    }
}

/// A change of the Raft configuration.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum ServerChange {
    /// Add a server as a learner, or update the address of a known server. Autopilot later promotes
    /// the learner to voter.
    Add { id: NodeId, name: Name, address: SocketAddr },
    /// Remove a server that has left, that gossip no longer knows, or whose address now belongs to
    /// another server.
    Remove { id: NodeId },
}

/// Compares gossip's servers with the Raft configuration.
#[derive(Debug)]
pub(super) struct ServerReconcile {
    us: NodeId,
    datacenter: String,
    /// Servers that gossip knew in the previous pass.
    known: BTreeSet<NodeId>,
    /// Servers that gossip knew during this term and no longer knows.
    forgotten: BTreeSet<NodeId>,
}

impl ServerReconcile {
    pub(super) fn new(us: NodeId, datacenter: String) -> Self {
        Self { us, datacenter, known: BTreeSet::new(), forgotten: BTreeSet::new() }
    }

    /// Returns the changes to make to the Raft configuration. Additions come before removals.
    ///
    /// There is one exception. If a new server has the address of an old one, the old server is
    /// removed first, because messages for it would reach the new server.
    pub(super) fn plan(
        &mut self,
        members: &Members,
        configuration: &[RaftServer],
        recently_removed: &RecentlyRemoved,
        now: Instant,
    ) -> Vec<ServerChange> {
        let ours: Servers<'_> = members
            .list
            .iter()
            .filter(|member| member.is_server() && member.tag("dc") == self.datacenter)
            .map(|member| (member.id, &**member))
            .collect();
        let known: BTreeSet<NodeId> = ours.keys().copied().collect();
        let before = std::mem::replace(&mut self.known, known);
        self.forgotten.extend(before.difference(&self.known));
        self.forgotten.retain(|id| !self.known.contains(id));

        for member in ours.values() {
            if matches!(member.state, MemberState::Leaving | MemberState::Left) {
                recently_removed.remove(member.id);
            }
        }
        let mut missing = missing(&ours, configuration);
        missing.retain(|(member, _)| !recently_removed.contains(member.id, now));
        let replaced = self.replaced(&missing, configuration);
        missing.retain(|(member, address)| {
            let mut former = others_at(*address, member.id, configuration);
            former.all(|server| replaced.contains(&server.id))
        });
        let additions = missing.into_iter().map(|(member, address)| {
            let (id, name) = (member.id, member.name.clone());
            ServerChange::Add { id, name, address }
        });
        let gone = configuration.iter().map(|server| server.id).filter(|id| {
            // If the leader itself has left, the next leader removes it.
            *id != self.us && self.is_gone(id, &ours) && !replaced.contains(id)
        });
        let remove = |id| ServerChange::Remove { id };
        replaced.iter().copied().map(remove).chain(additions).chain(gone.map(remove)).collect()
    }

    /// Returns the servers in the Raft configuration whose address now belongs to one of the
    /// `missing` servers. Omits this server, and voters that must not be removed because too few
    /// would remain.
    fn replaced(
        &self,
        missing: &[(&Member, SocketAddr)],
        configuration: &[RaftServer],
    ) -> Vec<NodeId> {
        let voters = configuration.iter().filter(|server| server.voter).count();
        let mut replaced = Vec::new();
        for (member, address) in missing {
            let Some(old) = others_at(*address, member.id, configuration).next() else { continue };
            if old.id == self.us || (old.voter && cleanup::removals_max(voters) == 0) {
                let advice = match old.id == self.us {
                    true => "the address belongs to the leader; give the new server a new address",
                    false => {
                        "another voter is registered with the same address, and cannot be removed \
                         automatically because too few voters would remain; if that voter no \
                         longer exists, remove it with `muster operator raft remove-peer`"
                    }
                };
                tracing::error!(
                    server = %member.name, id = %member.id, other_voter = %old.id, %address,
                    "server not added to Raft: {advice}"
                );
                problems::RAFT_SERVERS.fail(&member.name, advice);
                continue;
            }
            replaced.push(old.id);
        }
        replaced
    }

    /// Returns whether a server has left, or gossip no longer knows it.
    fn is_gone(&self, id: &NodeId, ours: &Servers<'_>) -> bool {
        match ours.get(id) {
            Some(member) => member.state == MemberState::Left,
            None => self.forgotten.contains(id),
        }
    }
}

/// The servers of this datacenter that gossip knows.
type Servers<'a> = BTreeMap<NodeId, &'a Member>;

/// Returns the live servers that are not in the Raft configuration, or have another address there.
fn missing<'a>(ours: &Servers<'a>, configuration: &[RaftServer]) -> Vec<(&'a Member, SocketAddr)> {
    let mut missing = Vec::new();
    for member in ours.values().filter(|member| member.state == MemberState::Alive) {
        let Some(address) = member.rpc_address() else { continue };
        let server = configuration.iter().find(|server| server.id == member.id);
        if server.is_none() && member.tags.contains_key("bootstrap") {
            let cause = "that server was started with -bootstrap and leads a cluster of its own";
            tracing::error!(server = %member.name, "server not added to Raft: {cause}; see `muster doctor`");
            problems::RAFT_SERVERS.fail(&member.name, cause);
            problems::MERGED_CLUSTERS.fail(&member.name, cause);
            continue;
        }
        if server.is_none_or(|server| *server.address != *address.to_string()) {
            missing.push((*member, address));
        }
    }
    missing
}

/// Returns the servers that have this address in the Raft configuration, except the server `id`.
fn others_at(
    address: SocketAddr,
    id: NodeId,
    configuration: &[RaftServer],
) -> impl Iterator<Item = &RaftServer> {
    let address = address.to_string();
    configuration.iter().filter(move |server| *server.address == *address && server.id != id)
}

#[cfg(test)]
mod tests {
    use super::super::super::endpoint::fake::{member, raft_server};
    use super::*;

    type Row = (u8, MemberState, &'static [(&'static str, &'static str)]);

    fn members(list: &[Row]) -> Members {
        let list = list.iter().map(|(n, state, tags)| member(*n, *state, true, tags)).collect();
        Members { sequence: 1, list }
    }

    fn add(n: u8) -> ServerChange {
        let Member { id, name, .. } = (*member(n, MemberState::Alive, true, &[])).clone();
        ServerChange::Add { id, name, address: SocketAddr::from(([127, 0, 0, n], 8300)) }
    }

    #[tokio::test(start_paused = true)]
    async fn members_and_configuration_yield_changes() {
        use MemberState::{Alive, Failed, Leaving, Left};
        let now = Instant::now();
        let remove = |n: u8| ServerChange::Remove { id: NodeId([n; 16]) };
        let voters = |list: &[u8]| list.iter().map(|n| raft_server(*n, true)).collect::<Vec<_>>();
        let at =
            |n: u8, address: u8| RaftServer { id: NodeId([n; 16]), ..raft_server(address, true) };
        let one: Row = (1, Alive, &[]);
        for (number, (list, configuration, wanted)) in [
            (vec![one], voters(&[1]), vec![]),
            (vec![one, (2, Alive, &[])], voters(&[1]), vec![add(2)]),
            // Autopilot decides when a learner becomes a voter.
            (vec![one, (2, Alive, &[])], vec![raft_server(1, true), raft_server(2, false)], vec![]),
            // A server that has moved gets its new address in the configuration.
            (vec![one, (2, Alive, &[])], vec![raft_server(1, true), at(2, 9)], vec![add(2)]),
            // A new server has the address of an old one, so the old one is removed.
            (
                vec![one, (2, Alive, &[]), (3, Alive, &[])],
                vec![raft_server(1, true), raft_server(3, true), at(9, 2)],
                vec![remove(9), add(2)],
            ),
            // With two voters, none can be removed.
            (vec![one, (2, Alive, &[])], vec![raft_server(1, true), at(9, 2)], vec![]),
            (vec![one, (2, Failed, &[])], voters(&[1, 2]), vec![]),
            (vec![one, (2, Failed, &[])], voters(&[1]), vec![]),
            (vec![one, (2, Leaving, &[])], voters(&[1]), vec![]),
            (vec![one, (2, Left, &[]), (3, Alive, &[])], voters(&[1, 2]), vec![add(3), remove(2)]),
            (vec![(1, Left, &[])], voters(&[1, 2]), vec![]),
            // Gossip has never known the second server during this term. The server may still be
            // about to join, so it is not removed.
            (vec![one], voters(&[1, 2]), vec![]),
            (vec![one, (2, Alive, &[("bootstrap", "1")])], voters(&[1]), vec![]),
            (vec![one, (2, Alive, &[("dc", "dc2")])], voters(&[1]), vec![]),
        ]
        .into_iter()
        .enumerate()
        {
            let mut reconcile = ServerReconcile::new(NodeId([1; 16]), "dc1".into());
            let plan =
                reconcile.plan(&members(&list), &configuration, &RecentlyRemoved::default(), now);
            assert_eq!(plan, wanted, "case {number}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_server_removed_by_an_operator_is_added_again_only_later() {
        let now = Instant::now();
        let recently_removed = RecentlyRemoved::default();
        recently_removed.add(NodeId([2; 16]), now);
        let mut reconcile = ServerReconcile::new(NodeId([1; 16]), "dc1".into());
        let alive = members(&[(1, MemberState::Alive, &[]), (2, MemberState::Alive, &[])]);
        let configuration = [raft_server(1, true)];
        assert_eq!(reconcile.plan(&alive, &configuration, &recently_removed, now), []);
        let later = now + READD_DELAY;
        assert_eq!(reconcile.plan(&alive, &configuration, &recently_removed, later), [add(2)]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_server_that_has_left_and_comes_back_is_added_at_once() {
        let now = Instant::now();
        let recently_removed = RecentlyRemoved::default();
        // A leaving server requests its own removal from Raft. It therefore counts as recently
        // removed.
        recently_removed.add(NodeId([2; 16]), now);
        let mut reconcile = ServerReconcile::new(NodeId([1; 16]), "dc1".into());
        let with = |state| members(&[(1, MemberState::Alive, &[]), (2, state, &[])]);
        let configuration = [raft_server(1, true)];
        let mut plan = |state| reconcile.plan(&with(state), &configuration, &recently_removed, now);
        assert_eq!(plan(MemberState::Alive), []);
        assert_eq!(plan(MemberState::Left), []);
        assert_eq!(plan(MemberState::Alive), [add(2)]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_server_that_gossip_has_forgotten_is_removed() {
        let now = Instant::now();
        let mut reconcile = ServerReconcile::new(NodeId([1; 16]), "dc1".into());
        let configuration = [raft_server(1, true), raft_server(2, true)];
        let both = members(&[(1, MemberState::Alive, &[]), (2, MemberState::Failed, &[])]);
        let one = members(&[(1, MemberState::Alive, &[])]);
        let recently_removed = RecentlyRemoved::default();
        assert_eq!(reconcile.plan(&both, &configuration, &recently_removed, now), []);
        let remove = [ServerChange::Remove { id: NodeId([2; 16]) }];
        for _ in 0..2 {
            assert_eq!(reconcile.plan(&one, &configuration, &recently_removed, now), remove);
        }
        assert_eq!(reconcile.plan(&both, &configuration, &recently_removed, now), []);
    }
}

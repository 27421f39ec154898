//! The list of known servers, and the choice of the server to ask. Uses neither sockets nor time.
//!
//! The table lists the servers in the order in which a client prefers them ([`KnownServers::pick`]):
//!
//! | | writes, default and consistent reads | stale reads and blocking reads |
//! |---|---|---|
//! | 1 | the leader | |
//! | 2 | a connected server that knows a leader, or may know one | the same |
//! | 3 | a server as in row 2, but not connected; the client then connects to it | the same |
//! | 4 | a server that knows no leader | the same: old data is better than no answer |
//! | 5 | servers on which this request has failed, in the same order | the same |
//! | 6 | silent servers, which do not even say who the leader is | the same |
//!
//! If a row applies to several servers, the first of them in the list is chosen. Each agent has its
//! own random order of the list.
//!
//! A server that is cut off from the other servers keeps its connections to agents. It continues to
//! answer stale reads, although its data no longer changes. Therefore, each answer says whether its
//! server knows a leader. Servers that did not know one are asked again every half minute
//! ([`KnownServers::preferred`]).

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

use model::NodeId;
use model::gossip::members::{MemberState, Members};
use rt::Rng;

/// Number of servers to which a client agent keeps a connection.
pub(super) const PREFERRED_MAX: usize = 3;

/// A server that can be asked.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct KnownServer {
    pub(super) id: NodeId,
    pub(super) address: SocketAddr,
}

/// The servers of our datacenter that gossip considers alive, in order of preference.
///
/// The order is random, so that agents spread over the servers. It rarely changes, so the reads of
/// one agent usually go to the same server. This matters because indexes never decrease on one
/// server, but another server may still have a lower index. A server that fails moves to the end.
#[derive(Debug, Default)]
pub(super) struct KnownServers {
    list: Vec<KnownServer>,
    leader: Option<SocketAddr>,
    /// For each server, whether it knew a leader when it last answered.
    knows_leader: BTreeMap<SocketAddr, bool>,
    /// The servers that have not answered the latest question for the leader in time.
    silent: BTreeSet<SocketAddr>,
}

impl KnownServers {
    /// Updates the list from the members of gossip. Returns true if it has changed. The servers in `indirect`
    /// are connected through another agent. They stay although they are marked failed, because gossip may
    /// have no such way.
    pub(super) fn update(
        &mut self,
        members: &Members,
        datacenter: &str,
        indirect: &BTreeSet<SocketAddr>,
        rng: &Rng,
    ) -> bool {
        let failed = members.list.iter().filter(|it| it.state == MemberState::Failed);
        let connected =
            failed.filter(|it| it.rpc_address().is_some_and(|at| indirect.contains(&at)));
        let mut now: Vec<KnownServer> = members
            .alive()
            .chain(connected)
            .filter(|member| member.tag("dc") == datacenter)
            .filter_map(|member| {
                member.rpc_address().map(|address| KnownServer { id: member.id, address })
            })
            .collect();
        let before = self.list.clone();
        self.list.retain(|server| now.contains(server));
        now.retain(|server| !self.list.contains(server));
        rng.shuffle(&mut now);
        self.list.extend(now);
        if self.leader.is_some_and(|leader| !self.known(leader)) {
            self.leader = None;
        }
        let list = &self.list;
        let is_listed = |at: &SocketAddr| list.iter().any(|server| server.address == *at);
        self.knows_leader.retain(|at, _| is_listed(at));
        self.silent.retain(is_listed);
        self.list != before
    }

    /// Shuffles the list of servers. New servers are added at the end of the list. Without this
    /// function, most agents would prefer the oldest servers.
    pub(super) fn shuffle(&mut self, rng: &Rng) {
        rng.shuffle(&mut self.list);
    }

    /// Returns all servers, the preferred ones first.
    pub(super) fn list(&self) -> &[KnownServer] {
        &self.list
    }

    /// Returns the servers to which the client keeps connections: the leader and the first servers
    /// of the list. Also returns the servers that knew no leader or were silent, so that the client
    /// asks them again.
    pub(super) fn preferred(&self) -> Vec<KnownServer> {
        let mut preferred = self.list.clone();
        preferred.sort_by_key(|server| Some(server.address) != self.leader);
        let mut rest = preferred.split_off(preferred.len().min(PREFERRED_MAX));
        rest.retain(|it| self.is_leaderless(it.address) || self.silent.contains(&it.address));
        preferred.append(&mut rest);
        preferred
    }

    /// Records whether a server knows a leader. Returns true if this differs from what was recorded
    /// before.
    pub(super) fn set_knows_leader(&mut self, address: SocketAddr, knows_leader: bool) -> bool {
        self.known(address) && self.knows_leader.insert(address, knows_leader) != Some(knows_leader)
    }

    /// Records whether a server is silent. Returns true if it has just become so.
    pub(super) fn set_silent(&mut self, address: SocketAddr, is_silent: bool) -> bool {
        if !is_silent {
            self.silent.remove(&address);
        }
        is_silent && self.known(address) && self.silent.insert(address)
    }

    /// Returns whether this server is silent, but another one is not.
    pub(super) fn is_silent_among_others(&self, address: SocketAddr) -> bool {
        self.silent.contains(&address) && self.silent.len() < self.list.len()
    }

    fn is_leaderless(&self, address: SocketAddr) -> bool {
        self.knows_leader.get(&address) == Some(&false)
    }

    /// Whether a connected server knows a leader. The last word of silent servers counts only if all are silent.
    pub(super) fn leader_known(&self, connected: impl Fn(SocketAddr) -> bool) -> bool {
        let asked = self.knows_leader.iter().filter(|(address, _)| connected(**address));
        let best = asked.map(|(address, knows)| (!self.silent.contains(address), *knows)).max();
        best.is_some_and(|(_, knows)| knows)
    }

    /// Whether a server has stayed silent until a request to it has failed. Its open connection is of no use.
    pub(super) fn is_unresponsive(&self, address: SocketAddr) -> bool {
        self.silent.contains(&address) && !self.knows_leader.contains_key(&address)
    }

    /// Returns whether this server knows no leader, but another connected server does. Silent servers
    /// do not count as other servers, nor do those in `failed`, which have failed to answer this request.
    pub(super) fn is_cut_off(
        &self,
        address: SocketAddr,
        failed: &[SocketAddr],
        connected: impl Fn(SocketAddr) -> bool,
    ) -> bool {
        let is_usable = |at| !failed.contains(&at) && !self.silent.contains(&at) && connected(at);
        self.is_leaderless(address) && self.leader_known(is_usable)
    }

    /// Whether there is a server that may know a leader, is not silent, and is not in `failed`.
    pub(super) fn has_better(&self, failed: &[SocketAddr]) -> bool {
        let better = |at: SocketAddr| {
            !failed.contains(&at) && !self.is_leaderless(at) && !self.silent.contains(&at)
        };
        self.list.iter().any(|server| better(server.address))
    }

    fn known(&self, address: SocketAddr) -> bool {
        self.list.iter().any(|server| server.address == address)
    }

    /// Returns the server at this address.
    pub(super) fn at(&self, address: SocketAddr) -> Option<KnownServer> {
        self.list.iter().find(|server| server.address == address).copied()
    }

    /// Sets the leader; `None` if none is known.
    pub(super) fn set_leader(&mut self, leader: Option<SocketAddr>) {
        self.leader = leader.filter(|leader| self.known(*leader));
    }

    /// Moves a server that did not answer to the end of the list. Also forgets whether the server
    /// knew a leader.
    pub(super) fn failed(&mut self, address: SocketAddr) {
        if let Some(at) = self.list.iter().position(|server| server.address == address) {
            self.list[at..].rotate_left(1);
        }
        self.knows_leader.remove(&address);
        if self.leader == Some(address) {
            self.leader = None;
        }
    }

    /// Returns the server to ask, in the order of the table at the top of this file. `leader` says
    /// whether the request should go to the leader.
    pub(super) fn pick(
        &self,
        leader: bool,
        failed: &[SocketAddr],
        connected: impl Fn(SocketAddr) -> bool,
    ) -> Option<SocketAddr> {
        self.list.iter().map(|server| server.address).min_by_key(|address| {
            let is_leader = leader && self.leader == Some(*address);
            let leaderless = self.is_leaderless(*address);
            let (is_silent, has_failed) = (self.silent.contains(address), failed.contains(address));
            (is_silent, has_failed, !is_leader, leaderless, !connected(*address))
        })
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use model::gossip::members::{Member, MemberState};

    use super::*;

    fn member(n: u8, role: &str, dc: &str, state: MemberState) -> Arc<Member> {
        let tags = [("role", role), ("dc", dc), ("port", "8300")];
        Arc::new(Member {
            id: NodeId([n; 16]),
            generation: 1,
            name: format!("n{n}").into(),
            address: SocketAddr::from(([127, 0, 0, n], 8301)),
            tags: tags.map(|(key, value)| (key.into(), value.into())).into(),
            state,
        })
    }

    fn address(n: u8) -> SocketAddr {
        SocketAddr::from(([127, 0, 0, n], 8300))
    }

    fn servers(count: u8) -> KnownServers {
        let list = (1..=count).map(|n| member(n, "consul", "dc1", MemberState::Alive)).collect();
        let mut servers = KnownServers::default();
        servers.update(&Members { sequence: 1, list }, "dc1", &BTreeSet::new(), &Rng::from_seed(1));
        servers
    }

    #[test]
    fn only_live_servers_of_the_datacenter_with_a_port_count() {
        let mut without_port = member(6, "consul", "dc1", MemberState::Alive);
        Arc::make_mut(&mut without_port).tags = [("dc".into(), "dc1".into())].into();
        let list = vec![
            member(1, "consul", "dc1", MemberState::Alive),
            member(2, "node", "dc1", MemberState::Alive),
            member(3, "consul", "dc2", MemberState::Alive),
            member(4, "consul", "dc1", MemberState::Failed),
            member(5, "consul", "dc1", MemberState::Leaving),
            without_port,
        ];
        let mut servers = KnownServers::default();
        let members = Members { sequence: 1, list };
        assert!(servers.update(&members, "dc1", &BTreeSet::new(), &Rng::from_seed(1)));
        assert_eq!(servers.list(), [KnownServer { id: NodeId([1; 16]), address: address(1) }]);
        assert!(
            !servers.update(&members, "dc1", &BTreeSet::new(), &Rng::from_seed(1)),
            "nothing changed"
        );
    }

    #[test]
    fn a_failed_server_stays_while_a_detour_leads_to_it() {
        let states = [(1, MemberState::Failed), (2, MemberState::Failed), (3, MemberState::Left)];
        let list = states.map(|(n, state)| member(n, "consul", "dc1", state)).into();
        let (mut servers, indirect) = (servers(3), [address(2), address(3)].into());
        servers.update(&Members { sequence: 2, list }, "dc1", &indirect, &Rng::from_seed(1));
        assert_eq!(servers.list(), [KnownServer { id: NodeId([2; 16]), address: address(2) }]);
    }

    #[test]
    fn the_order_is_stable_and_a_gone_leader_is_forgotten() {
        let mut servers = servers(5);
        let before = servers.list().to_vec();
        let gone = before[1];
        servers.set_leader(Some(gone.address));
        let list = (1..=6)
            .filter(|n| address(*n) != gone.address)
            .map(|n| member(n, "consul", "dc1", MemberState::Alive))
            .collect();
        servers.update(&Members { sequence: 2, list }, "dc1", &BTreeSet::new(), &Rng::from_seed(2));
        let kept: Vec<_> = before.iter().filter(|server| **server != gone).copied().collect();
        assert_eq!(servers.list()[..4], kept);
        assert_eq!(servers.list()[4].address, address(6));
        assert_eq!(servers.leader, None);
    }

    #[test]
    fn the_leader_or_a_connected_server_is_preferred() {
        let mut servers = servers(3);
        let [a, b, c] = [0, 1, 2].map(|at: usize| servers.list()[at].address);
        servers.set_leader(Some(c));
        // Columns: whether the leader should answer, failed servers, connected servers, expected
        // server.
        let cases: [(bool, &[SocketAddr], &[SocketAddr], SocketAddr); 6] = [
            (true, &[], &[a], c),
            (false, &[], &[], a),
            (false, &[], &[b], b),
            (true, &[c], &[b], b),
            (true, &[c, b], &[b, c], a),
            (true, &[a, b, c], &[], c),
        ];
        for (leader, failed, connected, picked) in cases {
            let got = servers.pick(leader, failed, |address| connected.contains(&address));
            assert_eq!(got, Some(picked), "{leader} {failed:?} {connected:?}");
        }
        servers.failed(a);
        assert_eq!(servers.list().last().map(|server| server.address), Some(a));
        assert_eq!(KnownServers::default().pick(true, &[], |_| true), None);
    }

    #[test]
    fn a_server_without_a_leader_is_asked_last() {
        let mut servers = servers(3);
        let [a, b, c] = [0, 1, 2].map(|at: usize| servers.list()[at].address);
        let all = |_: SocketAddr| true;
        assert!(
            servers.set_knows_leader(a, false) && !servers.set_knows_leader(a, false),
            "news once"
        );
        assert_eq!(servers.pick(false, &[], all), Some(b));
        assert_eq!(servers.pick(false, &[], |at| at == a), Some(b), "a connection is made");
        assert_eq!(servers.pick(false, &[b, c], all), Some(a), "better than one that failed");
        // A blocking read gives up on a server only if another connected server knows a leader.
        assert!(!servers.is_cut_off(a, &[], all));
        servers.set_knows_leader(b, true);
        assert!(servers.is_cut_off(a, &[], all) && !servers.is_cut_off(b, &[], all));
        assert!(!servers.is_cut_off(a, &[b], all) && !servers.is_cut_off(a, &[], |at| at == a));
        assert!(servers.has_better(&[b]) && !servers.has_better(&[b, c]));
        assert!(servers.leader_known(all) && !servers.leader_known(|at| at == a));
        servers.set_knows_leader(a, true);
        assert_eq!(servers.pick(false, &[], all), Some(a));
        assert!(!servers.set_knows_leader(address(99), false), "not a server that gossip knows");
    }

    #[test]
    fn a_silent_server_is_no_reason_to_leave_one_that_answers() {
        let mut servers = servers(2);
        let (a, b) = (servers.list()[0].address, servers.list()[1].address);
        servers.set_knows_leader(a, false);
        servers.set_knows_leader(b, true);
        servers.set_silent(b, true);
        assert!(!servers.is_cut_off(a, &[], |_| true) && !servers.is_unresponsive(b));
        servers.failed(b);
        assert!(servers.is_unresponsive(b));
    }

    #[test]
    fn servers_without_a_leader_are_asked_again_wherever_they_are_in_the_list() {
        let mut servers = servers(5);
        let last = servers.list()[4];
        servers.set_knows_leader(last.address, false);
        assert!(servers.preferred().contains(&last));
        servers.set_knows_leader(last.address, true);
        assert!(!servers.preferred().contains(&last));
    }

    #[test]
    fn the_leader_is_among_the_preferred_servers() {
        let mut servers = servers(5);
        let last = servers.list()[4];
        servers.set_leader(Some(last.address));
        let preferred = servers.preferred();
        assert_eq!(preferred.len(), PREFERRED_MAX);
        assert_eq!(preferred[0], last);
        servers.set_leader(Some(address(99)));
        assert_eq!(servers.leader, None, "not a server that gossip knows");
    }
}

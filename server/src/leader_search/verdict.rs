//! Draws conclusions from the answers of the other servers (no I/O).

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::time::Duration;

use model::NodeId;
use model::rpc::RaftServer;

use crate::config::Config;
use crate::peers::{ServerInfo, ServerStatus};

/// Time for which a server waits for a leader while a majority answers. It covers several elections.
const ELECTION_PATIENCE: Duration = Duration::from_secs(3);

/// The same if another server names a leader, whose data is newer.
const LEADER_PATIENCE: Duration = Duration::from_secs(10);

/// What a server without contact to a leader has learnt from the other servers.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct SearchResult {
    /// A server through which the leader can be reached.
    pub(crate) relay: Option<SocketAddr>,
    /// Whether no leader is in sight, so that this server's own data is the best there is.
    pub(crate) is_last_resort: bool,
    /// Whether the other servers may have a leader that this server cannot use.
    pub(crate) may_be_cut_off: bool,
    /// Whether a relay has been used since this server last had all that was committed.
    pub(crate) has_relayed: bool,
    /// Whether all other servers certainly do not run.
    pub(crate) is_only_server: bool,
}

/// The answers of the other servers in one round.
#[derive(Debug)]
pub(crate) struct ServerAnswers {
    own_id: NodeId,
    own_address: SocketAddr,
    /// The Raft configuration.
    pub(crate) servers: Vec<RaftServer>,
    pub(crate) infos: BTreeMap<NodeId, ServerInfo>,
    /// The servers that certainly do not run at their addresses.
    stopped: BTreeSet<NodeId>,
    /// The addresses of the servers that name a leader. The leader's own comes first.
    with_leader: Vec<SocketAddr>,
}

impl SearchResult {
    /// Whether the other servers have a leader, or may have one.
    pub(crate) fn suspects_leader(&self) -> bool {
        self.relay.is_some() || self.may_be_cut_off
    }

    pub(super) fn through(relay: SocketAddr) -> Self {
        Self { relay: Some(relay), has_relayed: true, ..Self::default() }
    }
}

impl ServerAnswers {
    pub(super) fn new(config: &Config, servers: Vec<RaftServer>) -> Self {
        Self {
            own_id: config.node_id,
            own_address: config.rpc_advertise,
            servers,
            infos: BTreeMap::new(),
            stopped: BTreeSet::new(),
            with_leader: Vec::new(),
        }
    }

    /// Returns the servers to ask.
    pub(super) fn others(&self) -> Vec<(NodeId, SocketAddr)> {
        let others = self.servers.iter().filter(|server| server.id != self.own_id);
        others.filter_map(|server| Some((server.id, server.address.parse().ok()?))).collect()
    }

    pub(super) fn add(&mut self, id: NodeId, address: SocketAddr, status: ServerStatus) {
        match status {
            ServerStatus::Running(info) if info.id == id => {
                match info.leader {
                    Some(leader) if leader == address => self.with_leader.insert(0, address),
                    // That server has not noticed yet that this one has lost its leadership.
                    Some(leader) if leader == self.own_address => {}
                    Some(_) => self.with_leader.push(address),
                    None => {}
                }
                self.infos.insert(id, info);
            }
            ServerStatus::Running(_) | ServerStatus::Stopped => _ = self.stopped.insert(id),
            ServerStatus::Silent => {}
        }
    }

    /// Returns the servers that may serve as a relay, the best first.
    pub(super) fn with_leader(&self) -> Vec<SocketAddr> {
        self.with_leader.clone()
    }

    /// Returns the result if none of them does. `searched` is the duration of the search so far.
    pub(super) fn without_relay(&self, searched: Duration) -> SearchResult {
        let is_majority = |is_counted: &dyn Fn(&NodeId) -> bool| {
            let voters = || self.servers.iter().filter(|server| server.voter);
            voters().filter(|server| is_counted(&server.id)).count() * 2 > voters().count()
        };
        let answers = |id: &NodeId| *id == self.own_id || self.infos.contains_key(id);
        let has_leader = !self.with_leader.is_empty();
        let patience = match (has_leader, is_majority(&answers)) {
            (true, _) => LEADER_PATIENCE,
            (false, true) => ELECTION_PATIENCE,
            (false, false) => Duration::ZERO,
        };
        SearchResult {
            relay: None,
            has_relayed: false,
            is_only_server: !self.stopped.is_empty()
                && self.stopped.len() + 1 == self.servers.len(),
            is_last_resort: searched >= patience,
            may_be_cut_off: has_leader
                || is_majority(&|id| !answers(id) && !self.stopped.contains(id)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::endpoint::fake::{address, config};

    /// Returns the answers of the servers 2, 3 and so on: `L` leads, `F` follows server 2, `O` follows
    /// this server, `N` knows no leader, `X` is stopped, and `S` is silent.
    fn answers(others: &str) -> ServerAnswers {
        let config = config();
        let server = |n: u8| RaftServer {
            id: if n == 1 { config.node_id } else { NodeId([n; 16]) },
            node: n.to_string().into(),
            address: address(n).to_string().into(),
            leader: false,
            voter: true,
            last_index: 0,
        };
        let servers = (1..=others.len() as u8 + 1).map(server).collect();
        let mut answers = ServerAnswers::new(&config, servers);
        for ((id, at), letter) in answers.others().into_iter().zip(others.chars()) {
            let running = |leader| {
                let (is_uninitialized, bootstrap_promised) = (false, false);
                ServerStatus::Running(ServerInfo {
                    id,
                    expect: 0,
                    is_uninitialized,
                    bootstrap_promised,
                    leader,
                    ready: true,
                })
            };
            let status = match letter {
                'L' => running(Some(at)),
                'F' => running(Some(address(2))),
                'O' => running(Some(config.rpc_advertise)),
                'N' => running(None),
                'X' => ServerStatus::Stopped,
                _ => ServerStatus::Silent,
            };
            answers.add(id, at, status);
        }
        answers
    }

    #[test]
    fn server_is_cut_off_only_while_the_others_may_have_a_majority() {
        // Columns: the other servers, whether this one answers alone, whether it may be cut off.
        for (others, is_last_resort, may_be_cut_off) in [
            ("XX", true, false),
            ("XS", true, false),
            ("SS", true, true),
            ("NS", false, false),
            ("OO", false, false),
            ("SF", false, true),
            ("NSSS", true, true),
            ("NXSS", true, false),
            ("", false, false),
        ] {
            let is_only_server = others == "XX";
            let wanted = SearchResult {
                is_last_resort,
                may_be_cut_off,
                is_only_server,
                ..SearchResult::default()
            };
            assert_eq!(answers(others).without_relay(Duration::ZERO), wanted, "{others}");
            assert!(answers(others).without_relay(LEADER_PATIENCE).is_last_resort, "{others}");
        }
    }

    #[test]
    fn leader_is_tried_before_its_followers() {
        assert_eq!(answers("SFNL").with_leader(), [address(5), address(3)]);
    }
}

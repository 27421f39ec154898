//! The nodes that belong to this datacenter according to Raft and the catalog. A change of the gossip key
//! must reach them, whatever gossip says about them.

use std::collections::BTreeSet;
use std::sync::Weak;

use model::gossip::members::Members;
use model::row::{SERF_HEALTH, Status};
use model::{DEFAULT_NAMESPACE, Name};

use crate::consensus::Consensus;

/// The voters and the running agents, with the names that they have in gossip.
#[derive(Debug)]
pub struct Roster {
    /// Whether this server knows a leader.
    pub has_leader: bool,
    /// The voting servers.
    pub voters: BTreeSet<Name>,
    /// The nodes whose check `serfHealth` is not critical. These include the agents that restart, and those
    /// that talk to the servers although their gossip is blocked.
    pub running: BTreeSet<Name>,
}

/// Reads the [`Roster`], without keeping the server alive.
#[derive(Clone)]
pub struct RosterSource(pub(crate) Weak<dyn Consensus>);

impl RosterSource {
    /// Returns `None` once the server has stopped. Visits all nodes, so call it on a blocking thread.
    pub fn read(&self, members: &Members) -> Option<Roster> {
        let consensus = self.0.upgrade()?;
        let has_leader = consensus.leadership().get().leader.is_some();

        let voters = consensus.configuration().1.into_iter().filter(|server| server.voter);
        let voters = voters.map(|server| {
            let member = members.list.iter().find(|member| member.id == server.id);
            member.map_or(server.node, |member| Name::clone(&member.name))
        });

        let state = consensus.state();
        let running = state.nodes(DEFAULT_NAMESPACE).into_iter().filter_map(|node| {
            let health = state.check(DEFAULT_NAMESPACE, &node.name, SERF_HEALTH)?;
            let name = members.binary_search(&node.name).map_or(&node.name, |it| &it.name);
            (health.status != Status::Critical).then(|| Name::clone(name))
        });
        Some(Roster { has_leader, voters: voters.collect(), running: running.collect() })
    }
}

//! Compares the servers that gossip knows with those of Raft, in all datacenters.

use std::collections::BTreeMap;

use model::diagnosis::{GossipFacts, GossipServer, SurveyedServer};
use model::{Name, NodeId};

use super::finding::{Finding, listed};
use super::kinds::*;

/// The smallest number of servers with which a cluster still works after one has failed.
const SERVERS_MIN: usize = 3;

/// What gossip knows, and what the other datacenters say about themselves.
#[derive(Default)]
pub(crate) struct GossipEvidence {
    pub(crate) facts: GossipFacts,
    /// The servers in Raft of each other datacenter that has a live one, or why its leader has not
    /// named them.
    pub(crate) remote: BTreeMap<Name, Result<Vec<NodeId>, String>>,
}

/// `own` has the servers in Raft of the datacenter that was asked; `None` while it has no leader.
pub(super) fn judge_gossip(
    evidence: &GossipEvidence,
    own: Option<&[&SurveyedServer]>,
    found: &mut Vec<Finding>,
) {
    let GossipEvidence { facts, remote } = evidence;
    let mut datacenters: BTreeMap<&Name, Vec<&GossipServer>> = BTreeMap::new();
    for server in &facts.servers {
        datacenters.entry(&server.datacenter).or_default().push(server);
    }
    let near = datacenters.remove(&facts.datacenter).unwrap_or_default();
    if let Some(own) = own {
        let in_raft: Vec<NodeId> = own.iter().map(|server| server.id).collect();
        found.extend(outside(&near, &in_raft, &facts.datacenter));
        // Autopilot marks a dead server as having left, so only their number shows that one is missing.
        let is_short = in_raft.len() < SERVERS_MIN.max(facts.expected_servers as usize);
        let is_missing = |it: &GossipServer| !it.is_alive && !in_raft.contains(&it.id);
        let removed = names(&near, |it| is_missing(it) && (is_short || !it.has_left));
        found.extend(removed.map(|servers| SERVERS_REMOVED.with("servers", servers)));
    }
    for (name, servers) in datacenters {
        let failed = names(&servers, |it| !it.is_alive && !it.has_left);
        let is_down = servers.iter().all(|server| !server.is_alive);
        let kind = if is_down { &DATACENTER_DOWN } else { &REMOTE_SERVERS_DOWN };
        found.extend(failed.map(|failed| kind.with("datacenter", name).with("servers", failed)));
        found.extend(match remote.get(name) {
            Some(Ok(in_raft)) => outside(&servers, in_raft, name),
            Some(Err(error)) => {
                Some(DATACENTER_SILENT.with("datacenter", name).with("error", error))
            }
            None => None,
        });
    }
    if !facts.wrong_keys.is_empty() {
        found.push(WRONG_GOSSIP_KEY.with("addresses", listed(&facts.wrong_keys)));
    }
}

fn outside(servers: &[&GossipServer], in_raft: &[NodeId], datacenter: &str) -> Option<Finding> {
    let servers = names(servers, |server| server.is_alive && !in_raft.contains(&server.id))?;
    Some(SERVERS_OUTSIDE.with("servers", servers).with("datacenter", datacenter))
}

fn names(servers: &[&GossipServer], test: impl Fn(&GossipServer) -> bool) -> Option<String> {
    let names = listed(servers.iter().filter(|server| test(server)).map(|server| &server.name));
    (!names.is_empty()).then_some(names)
}

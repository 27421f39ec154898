//! Lets agents reach the servers through each other: gossip opens the tunnels, and the pool
//! of RPC connections uses and continues them.

use std::sync::Arc;

use gossip::{Gossip, TunnelRequest};
use model::NodeId;
use model::gossip::members::Membership as _;
use rt::{Rng, Tasks};

/// Number of agents that are asked in one attempt to connect.
const ASKED_MAX: usize = 4;

/// Uses detours for the connections of `pool`, and offers them to other agents.
pub(crate) fn start(pool: &net::Pool, gossip: &Arc<Gossip>, rng: &Rng, tasks: &Tasks) {
    let is_server = pool.identity().role == net::NodeRole::Server;
    let (mut requests, carrier) = (gossip.tunnel_requests(), pool.clone());
    tasks.spawn_until_stop("detour requests", async move {
        while let Some(TunnelRequest { socket, server, is_from_server }) = requests.recv().await {
            // The server would take the other agent for one on its own machine, which may be all that it admits.
            if rt::net::is_own_address(server) {
                continue;
            }
            // Raft's log must not follow this server's requests through a client agent.
            let may_be_raft = is_server && is_from_server;
            let way = if may_be_raft { net::Channel::RaftControl } else { net::Channel::Rpc };
            carrier.pass_on(socket, server, way);
        }
    });
    let (gossip, rng, own) = (Arc::clone(gossip), rng.clone(), pool.identity().node_id);
    pool.find_detours_with(move |server, channel| {
        let members = gossip.members();
        let mut agents: Vec<_> = members.alive().filter(|it| it.id != own).collect();
        rng.shuffle(&mut agents);
        // Raft's log has all secrets of the cluster, so it passes only through servers.
        let is_raft = is_server && channel != net::Channel::Rpc;
        agents.retain(|it| it.rpc_address() != Some(server) && (it.is_server() || !is_raft));
        // Servers prefer each other. Client agents ask them last, because they have more to do.
        agents.sort_by_key(|it| it.is_server() != is_server);
        let through = |via: NodeId| -> net::Detour {
            let gossip = Arc::clone(&gossip);
            Arc::new(move || gossip.open_tunnel(via, server))
        };
        agents.into_iter().take(ASKED_MAX).map(|via| through(via.id)).collect()
    });
}

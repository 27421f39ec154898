//! Tests that a server answers no reads before it has all writes that the cluster acknowledged
//! before the server's start.

use super::hub::{Hub, Server, address, cluster, leader, node_id, until};
use crate::consensus::Consensus as _;

/// Waits until the server says that it is ready. Returns the value that it has for the key at that
/// moment.
async fn first_read(server: &Server, key: &str) -> Option<String> {
    until("it is ready", || server.raft.ready().then(|| server.get(key))).await
}

async fn write(leader: &Server, count: usize) {
    for number in 1..=count {
        leader.set(&format!("k{number}"), "v").await.expect("written");
    }
}

#[tokio::test(start_paused = true)]
async fn a_new_server_is_ready_when_it_has_all_data() {
    let hub = Hub::default();
    let servers = cluster(&hub, 1).await;
    let leader = &servers[leader(&servers).await];
    write(leader, 300).await;
    let new = Server::start(&hub, 2).await;
    assert!(!new.raft.ready());
    let adding = leader.raft.add_server(node_id(2), "node2".into(), address(2));
    let (added, found) = tokio::join!(adding, first_read(&new, "k300"));
    added.expect("a learner");
    assert_eq!(found.as_deref(), Some("v"));
}

#[tokio::test(start_paused = true)]
async fn a_restarted_server_is_ready_when_it_has_what_it_missed() {
    let hub = Hub::default();
    let mut servers = cluster(&hub, 3).await;
    let at = leader(&servers).await;
    let stopped = servers.remove((at + 1) % 3);
    let number = stopped.id.0[0];
    let address = stopped.address;
    let directory = stopped.crash().await;
    write(&servers[leader(&servers).await], 300).await;
    let back = Server::start_at(&hub, number, address, directory).await;
    assert_eq!(first_read(&back, "k300").await.as_deref(), Some("v"));
}

/// The search for a leader asks the servers of the configuration. Without any, it lets the server answer at once.
#[tokio::test(start_paused = true)]
async fn a_restarted_server_knows_the_other_servers_as_soon_as_it_has_started() {
    let hub = Hub::default();
    let mut servers = cluster(&hub, 3).await;
    let stopped = servers.remove(leader(&servers).await);
    let (number, address) = (stopped.id.0[0], stopped.address);
    let directory = stopped.crash().await;

    let back = Server::start_at(&hub, number, address, directory).await;
    assert_eq!(back.raft.configuration().1.len(), 3);
}

/// A leader may lose leadership just before the other servers fail. It must then continue to answer
/// `stale` reads, even if it has received none before.
#[tokio::test(start_paused = true)]
async fn a_leader_has_caught_up_before_anything_asks_whether_it_is_ready() {
    let hub = Hub::default();
    let servers = cluster(&hub, 3).await;
    let leader = &servers[leader(&servers).await];
    write(leader, 1).await;
    let inbound = &leader.raft.0.inbound;
    let has_caught_up = || inbound.catch_up.is_done(inbound.published.applied());
    until("it has caught up", || has_caught_up().then_some(())).await;
}

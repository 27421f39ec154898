//! Tests of how often Raft's tasks are woken.

use std::time::Duration;

use openraft::ServerState;

use super::hub::{Hub, Server, address, cluster, leader, node_id};
use crate::consensus::Consensus as _;
use crate::raft::metrics::{RaftMetricsWatch, RoleMetrics};

/// Returns the number of messages that the server's Raft core handles in ten seconds. The core
/// updates its metrics after each message, so this function counts the updates.
async fn handled(server: &Server) -> usize {
    let mut metrics = RaftMetricsWatch::of(&server.raft.0.core);
    let mut count = 0;
    let counting = async {
        while metrics.changed().await.is_ok() {
            metrics.look_new(|_| ());
            count += 1;
        }
    };
    let _ = tokio::time::timeout(Duration::from_secs(10), counting).await;
    count
}

#[tokio::test(start_paused = true)]
async fn the_timer_runs_only_while_there_are_other_servers() {
    let hub = Hub::default();
    let servers = cluster(&hub, 1).await;
    let alone = &servers[leader(&servers).await];
    alone.set("k", "v").await.expect("written");
    tokio::time::sleep(Duration::from_secs(5)).await;
    let count = handled(alone).await;
    assert!(count < 20, "{count} messages");

    let second = Server::start(&hub, 2).await;
    alone.raft.add_server(node_id(2), "node2".into(), address(2)).await.expect("a learner");
    tokio::time::sleep(Duration::from_secs(5)).await;
    let silence = second.raft.last_contact_ms().expect("it has heard its leader");
    assert!(silence < 200, "{silence} ms");

    // Removing the second server turns openraft's timer off again.
    alone.raft.remove_server(node_id(2)).await.expect("removed");
    tokio::time::sleep(Duration::from_secs(5)).await;
    let count = handled(alone).await;
    assert!(count < 20, "{count} messages");
}

#[tokio::test(start_paused = true)]
async fn writes_and_heartbeats_do_not_count_as_changes_of_the_role() {
    let hub = Hub::default();
    let servers = cluster(&hub, 3).await;
    let old = &servers[leader(&servers).await];
    old.set("k", "v").await.expect("written");
    tokio::time::sleep(Duration::from_secs(5)).await;
    let mut roles = RoleMetrics::of(&old.raft.0.core);
    let working = async {
        for _ in 0..100 {
            old.set("k", "v").await.expect("written");
        }
        tokio::time::sleep(Duration::from_secs(5)).await;
    };
    tokio::select! {
        biased;
        changed = roles.changed() => panic!("woken without a reason: {changed:?}"),
        () = working => {}
    }

    old.raft.transfer(None).await.expect("transferred");
    let changed = tokio::time::timeout(Duration::from_secs(1), roles.changed()).await;
    changed.expect("woken").expect("the core runs");
    assert_ne!(roles.look_new(|metrics| metrics.state), ServerState::Leader);
}

#[tokio::test(start_paused = true)]
async fn idle_servers_only_exchange_heartbeats() {
    let hub = Hub::default();
    let servers = cluster(&hub, 3).await;
    let at = leader(&servers).await;
    tokio::time::sleep(Duration::from_secs(5)).await;
    // The leader sends 12 heartbeats a second to each of the others, and handles the responses.
    let on_follower = handled(&servers[(at + 1) % 3]).await;
    assert!((100..300).contains(&on_follower), "{on_follower} messages");
    let on_leader = handled(&servers[at]).await;
    assert!((100..600).contains(&on_leader), "{on_leader} messages");
}

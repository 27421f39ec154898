//! Tests that the replicas' states stay equal, and that a replica with a different state is
//! detected.

use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::join_all;

use super::hub::{Hub, Server, cluster, leader, until};
use crate::raft::storage::checkpoint::CHECKPOINT_ENTRIES;

async fn write(servers: &[Server], count: u64, name: &str) {
    let at = leader(servers).await;
    let writes = (0..count).map(|n| {
        let key = format!("{name}/{n}");
        async move { servers[at].set(&key, "v").await }
    });
    for written in join_all(writes).await {
        written.expect("written");
    }
    let last = servers[at].raft.0.published.applied();
    until("all follow", || {
        servers.iter().all(|one| one.raft.0.published.applied() >= last).then_some(())
    })
    .await;
}

async fn corrupt_state(server: &Server) {
    let corrupted = server.raft.0.core.with_state_machine(|machine| {
        machine.corrupt_state();
        std::future::ready(()).boxed()
    });
    corrupted.await.expect("running");
}

#[tokio::test(start_paused = true)]
async fn a_replica_that_differs_from_the_majority_stops() {
    let (hub, faults) = Hub::watching();
    let servers = cluster(&hub, 3).await;
    write(&servers, CHECKPOINT_ENTRIES + 10, "good").await;
    let hashes: Vec<_> = servers.iter().map(|one| one.raft.0.published.checkpoints()).collect();
    assert!(!hashes[0].is_empty() && hashes.iter().all(|one| *one == hashes[0]), "{hashes:?}");
    tokio::time::sleep(Duration::from_secs(10)).await;
    assert!(faults.lock().expect("not poisoned").is_empty(), "equal replicas keep running");

    let odd = (leader(&servers).await + 1) % 3;
    corrupt_state(&servers[odd]).await;
    write(&servers, CHECKPOINT_ENTRIES, "bad").await;
    let (id, said) =
        until("it is told", || faults.lock().expect("not poisoned").first().cloned()).await;
    assert_eq!(id, servers[odd].id);
    assert!(said.contains("differs from that of 2 of 3 voters after log entry 2000"), "{said}");
    tokio::time::sleep(Duration::from_secs(10)).await;
    let faults = faults.lock().expect("not poisoned");
    assert!(faults.iter().all(|(id, _)| *id == servers[odd].id), "{faults:?}");
}

#[tokio::test(start_paused = true)]
async fn a_leader_whose_state_differs_stops() {
    let (hub, faults) = Hub::watching();
    let servers = cluster(&hub, 3).await;
    write(&servers, 10, "good").await;
    let odd = leader(&servers).await;
    corrupt_state(&servers[odd]).await;
    write(&servers, CHECKPOINT_ENTRIES, "bad").await;
    let (id, _) =
        until("it is told", || faults.lock().expect("not poisoned").first().cloned()).await;
    assert_eq!(id, servers[odd].id);
}

#[tokio::test(start_paused = true)]
async fn without_a_majority_no_replica_stops() {
    let (hub, faults) = Hub::watching();
    let servers = cluster(&hub, 2).await;
    write(&servers, 10, "good").await;
    corrupt_state(&servers[(leader(&servers).await + 1) % 2]).await;
    write(&servers, CHECKPOINT_ENTRIES, "bad").await;
    let [one, other] = [0, 1].map(|n| servers[n].raft.0.published.checkpoint_at(1_000));
    assert!(one.is_some() && other.is_some() && one != other);
    tokio::time::sleep(Duration::from_secs(10)).await;
    assert!(faults.lock().expect("not poisoned").is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_difference_in_an_idle_cluster_becomes_a_problem() {
    let (hub, _faults) = Hub::watching();
    let servers = cluster(&hub, 2).await;
    write(&servers, 10, "good").await;
    corrupt_state(&servers[(leader(&servers).await + 1) % 2]).await;
    write(&servers, 1, "bad").await;

    let last = servers[0].raft.0.published.applied().expect("it has entries").index;
    let text = format!("after log entry {last}, these servers differ");
    let is_reported =
        |it: &rt::problems::Problem| it.kind.task == "states-differ" && it.error.contains(&text);
    let mut found = false;
    for _ in 0..10 {
        tokio::time::sleep(Duration::from_secs(1)).await;
        found |= rt::problems::current().iter().any(is_reported);
    }
    assert!(found, "{:?}", rt::problems::current());
}

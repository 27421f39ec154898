//! Tests of how a busy leader sends entries to a follower that the majority does not need.

use std::time::Duration;

use rt::Clock;

use super::cluster::everywhere;
use super::hub::{Hub, Server, cluster, leader};
use crate::consensus::Consensus as _;

const WRITES: usize = 300;

/// Starts three servers. Returns the leader, a follower that needs 1 ms for each request, and one
/// that needs 2 ms.
async fn start(hub: &Hub) -> Vec<Server> {
    let mut servers = cluster(hub, 3).await;
    let at = leader(&servers).await;
    servers.swap(0, at);
    hub.delay(servers[1].address, Duration::from_millis(1));
    hub.delay(servers[2].address, Duration::from_millis(2));
    write(&servers[0]).await;
    servers
}

/// Writes one value after another, and returns the milliseconds that each write took.
async fn write(leader: &Server) -> Vec<u128> {
    let mut times = Vec::new();
    for number in 1..=WRITES {
        let began = Clock::system().now();
        leader.set("k", &number.to_string()).await.expect("written");
        times.push(began.elapsed().as_millis());
    }
    times
}

#[tokio::test(start_paused = true)]
async fn the_slower_follower_gets_all_entries_in_fewer_requests() {
    let hub = Hub::default();
    let servers = start(&hub).await;
    let requests = || [1, 2].map(|at| hub.take_appends(servers[at].address));
    requests();
    assert_eq!(write(&servers[0]).await, [1; WRITES]);
    let [fast, slow] = requests();
    assert_eq!(fast, WRITES);
    assert!(slow <= WRITES / 3 + 1, "{slow} requests");
    everywhere(&servers, "k", &WRITES.to_string()).await;
}

#[tokio::test(start_paused = true)]
async fn only_one_write_waits_for_the_spare_follower_when_the_other_one_stalls() {
    let hub = Hub::default();
    let servers = start(&hub).await;
    hub.delay(servers[1].address, Duration::from_secs(3_600));
    let times = write(&servers[0]).await;
    assert!(times[0] <= 3 + 2, "{times:?}");
    assert_eq!(times[1..], [2; WRITES - 1]);
}

#[tokio::test(start_paused = true)]
async fn a_spare_follower_that_becomes_the_faster_one_is_no_longer_spare() {
    let hub = Hub::default();
    let servers = start(&hub).await;
    hub.delay(servers[1].address, Duration::from_millis(2));
    hub.delay(servers[2].address, Duration::from_millis(1));
    let times = write(&servers[0]).await;
    assert_eq!(times[10..], [1; WRITES - 10]);
}

#[tokio::test(start_paused = true)]
async fn entries_do_not_wait_while_there_are_consistent_reads() {
    let hub = Hub::default();
    let servers = start(&hub).await;
    hub.take_appends(servers[2].address);
    for _ in 0..WRITES {
        servers[0].set("k", "v").await.expect("written");
        servers[0].raft.read_index().await.expect("confirmed");
    }
    // The follower can take a request every 2 ms. Collected entries would come every 3 ms.
    let requests = hub.take_appends(servers[2].address);
    assert!(requests >= WRITES / 2 - 1, "{requests} requests");
}

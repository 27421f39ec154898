//! Tests that a server whose log is not a part of a cluster's lineage never becomes its member.

use std::time::Duration;

use model::command::STATE_VERSION;
use net::{LINEAGE_STATE_VERSION, LineageId};
use tempfile::TempDir;
use tokio::time::sleep;

use super::cluster::{everywhere, join, set_anyhow};
use super::hub::{Hub, Server, address, cluster, leader, node_id, until};
use super::recovery::{entry, order};
use super::versions::{cluster_at, until_version};
use crate::consensus::Consensus as _;
use crate::raft::lineage::LineageStanding;

/// Longer than several elections and rounds of the survey.
pub(super) const A_WHILE: Duration = Duration::from_secs(20);

fn lineage(server: &Server) -> Option<LineageId> {
    server.raft.0.log.lineage().id()
}

pub(super) fn standing(server: &Server) -> LineageStanding {
    server.raft.0.inbound.lineage.standing()
}

/// Lets gossip show each of these servers all others.
fn introduce(servers: &[&Server]) {
    for server in servers {
        server.raft.see_servers(servers.iter().map(|other| (other.id, other.address)));
    }
}

pub(super) async fn write(servers: &[Server], count: usize, db: &str) {
    for number in 0..count {
        set_anyhow(servers, &format!("{db}/{number}"), "v").await;
    }
    set_anyhow(servers, "db", db).await;
    everywhere(servers, "db", db).await;
}

/// Crashes the servers. Returns their directories in the order of their numbers.
pub(super) async fn crash_all(mut servers: Vec<Server>) -> Vec<TempDir> {
    // The committed index is stored once writes pause.
    sleep(Duration::from_secs(2)).await;
    servers.sort_by_key(|server| server.id);

    let mut directories = Vec::new();
    for server in servers {
        directories.push(server.crash().await);
    }
    directories
}

pub(super) async fn restart(hub: &Hub, number: u8, directory: TempDir) -> Server {
    Server::start_at(hub, number, address(number), directory).await
}

pub(super) async fn recover(hub: &Hub, number: u8, directory: TempDir, listed: &[u8]) -> Server {
    order(&directory, &Vec::from_iter(listed.iter().map(|number| entry(*number, true))));
    restart(hub, number, directory).await
}

/// Returns the directories of three servers. The third has missed the writes after `db=early`.
async fn lost_with_one_behind(hub: &Hub) -> [TempDir; 3] {
    let mut servers = cluster(hub, 3).await;
    write(&servers, 5, "early").await;
    let behind = crash_all(vec![servers.remove(2)]).await;

    write(&servers, 30, "lost").await;
    let directories = crash_all(servers).await.into_iter().chain(behind);
    Vec::from_iter(directories).try_into().expect("three")
}

/// Starts three servers whose logs are like those of a release without ids.
async fn cluster_without_id(hub: &Hub) -> Vec<Server> {
    let servers = cluster_at(hub, LINEAGE_STATE_VERSION - 1).await;
    for server in &servers {
        until_version(server, LINEAGE_STATE_VERSION - 1).await;
    }
    servers
}

pub(super) async fn refusal(leading: &Server, other: &Server) -> String {
    let added = leading.raft.add_server(other.id, "other".into(), other.address).await;
    added.expect_err("it has another history").to_string()
}

#[tokio::test(start_paused = true)]
async fn all_servers_of_a_cluster_get_one_id_and_keep_it_through_restarts_and_restores() {
    let hub = Hub::default();
    let mut servers = cluster(&hub, 3).await;
    write(&servers, 1, "one").await;
    let id = lineage(&servers[0]).expect("an id");

    let other_hub = Hub::default();
    let others = cluster(&other_hub, 3).await;
    write(&others, 1, "other").await;
    assert_ne!(lineage(&others[0]), Some(id), "the same servers have formed another cluster");

    let (_, archive) = others[0].raft.archive("dc1").expect("an archive");
    servers[leader(&servers).await].raft.restore(archive, "".into()).await.expect("restored");
    servers.push(Server::start(&hub, 4).await);
    join(&servers[leader(&servers).await], 4, address(4)).await;
    everywhere(&servers, "db", "other").await;

    for (number, directory) in (1..).zip(crash_all(servers).await) {
        assert_eq!(lineage(&restart(&hub, number, directory).await), Some(id));
    }
}

#[tokio::test(start_paused = true)]
async fn servers_that_a_recovery_has_left_out_keep_their_data_and_stay_out() {
    let hub = Hub::default();
    let [first, second, behind] = lost_with_one_behind(&hub).await;
    let recovered = [recover(&hub, 3, behind, &[3]).await];
    write(&recovered, 60, "recovered").await;

    // Until they see the recovered server, these two are a majority of the old lineage.
    hub.cut(address(3));
    let left_out = [restart(&hub, 1, first).await, restart(&hub, 2, second).await];
    leader(&left_out).await;
    hub.heal(address(3));

    for server in &left_out {
        let text = refusal(&recovered[0], server).await;
        assert!(
            text.contains("left out of a recovery") || text.contains("another cluster"),
            "{text}"
        );
    }
    sleep(A_WHILE).await;
    for server in &left_out {
        assert_eq!(standing(server), LineageStanding::Replaced);
        assert_eq!(server.get("db").as_deref(), Some("lost"));
        assert!(server.raft.leadership().get().leader.is_none() && !server.raft.ready());
        assert!(server.set("db", "again").await.is_err());
        assert!(refusal(&recovered[0], server).await.contains("left out of a recovery"));
    }
    assert_eq!(recovered[0].get("db").as_deref(), Some("recovered"));

    // They remember it. A recovery of their own then replaces the first one.
    hub.cut(address(3));
    let [first, second] = crash_all(left_out.into()).await.try_into().expect("two");
    assert_eq!(standing(&restart(&hub, 2, second).await), LineageStanding::Replaced);
    let later = [recover(&hub, 1, first, &[1]).await];
    write(&later, 1, "later").await;

    hub.heal(address(3));
    introduce(&[&later[0], &recovered[0]]);
    sleep(A_WHILE).await;
    assert_eq!(standing(&later[0]), LineageStanding::Member);
    assert_eq!(standing(&recovered[0]), LineageStanding::Replaced);
}

#[tokio::test(start_paused = true)]
async fn listed_servers_share_the_new_id_with_or_without_the_file() {
    let hub = Hub::default();
    let [first, second, behind] = lost_with_one_behind(&hub).await;
    let listed = [1, 2, 3];
    let mut servers =
        vec![recover(&hub, 1, first, &listed).await, recover(&hub, 2, second, &listed).await];
    let id = lineage(&servers[0]);
    assert_eq!(lineage(&servers[1]), id);

    servers.push(restart(&hub, 3, behind).await);
    write(&servers, 1, "recovered").await;
    assert_eq!(lineage(&servers[2]), id);
    assert_eq!(servers[2].get("lost/29").as_deref(), Some("v"));

    let [first, ..]: [TempDir; 3] = crash_all(servers).await.try_into().expect("three");
    assert_ne!(lineage(&recover(&hub, 1, first, &listed).await), id, "the same file again");
}

#[tokio::test(start_paused = true)]
async fn a_listed_server_with_entries_that_the_recovery_lacks_stays_out() {
    let hub = Hub::default();
    let mut servers = cluster(&hub, 5).await;
    write(&servers, 5, "early").await;
    let [first, second] = crash_all(servers.drain(..2).collect()).await.try_into().expect("two");
    write(&servers, 30, "lost").await;
    let ahead = crash_all(servers).await.remove(0);

    let listed = [1, 2, 3];
    let recovered =
        [recover(&hub, 1, first, &listed).await, recover(&hub, 2, second, &listed).await];
    write(&recovered, 60, "recovered").await;
    let ahead = restart(&hub, 3, ahead).await;
    sleep(A_WHILE).await;

    assert_eq!(standing(&ahead), LineageStanding::Diverged);
    assert_eq!(ahead.get("db").as_deref(), Some("lost"));
    assert!(!ahead.raft.ready());
    write(&recovered, 1, "goes on").await;
}

#[tokio::test(start_paused = true)]
async fn a_server_of_another_cluster_gets_no_entries_even_with_the_id_of_a_voter() {
    let old_hub = Hub::default();
    let old = cluster(&old_hub, 3).await;
    write(&old, 5, "old").await;
    let directory = crash_all(old).await.remove(2);

    let hub = Hub::default();
    let mut servers = cluster(&hub, 3).await;
    write(&servers, 50, "new").await;
    crash_all(vec![servers.remove(2)]).await;
    let stranger = restart(&hub, 3, directory).await;
    let last = stranger.raft.last_position();

    write(&servers, 5, "newer").await;
    sleep(A_WHILE).await;
    assert_eq!(stranger.raft.last_position(), last);
    assert_eq!(stranger.get("db").as_deref(), Some("old"));
    assert_eq!(standing(&stranger), LineageStanding::Stranger);

    let leading = &servers[leader(&servers).await];
    leading.raft.remove_server(node_id(3)).await.expect("removed");
    assert!(refusal(leading, &stranger).await.contains("another cluster"));
}

#[tokio::test(start_paused = true)]
async fn a_server_without_an_id_is_admitted_only_if_its_log_matches() {
    let other_hub = Hub::default();
    let others = cluster_without_id(&other_hub).await;
    let of_other_cluster = crash_all(others).await.remove(2);

    // The third server misses the end of the upgrade, because it was removed.
    let hub = Hub::default();
    let mut servers = cluster_without_id(&hub).await;
    assert_eq!(lineage(&servers[0]), None);
    let removed = crash_all(vec![servers.remove(2)]).await.remove(0);
    let leading = &servers[leader(&servers).await];
    leading.raft.remove_server(node_id(3)).await.expect("removed");
    until_version(leading, STATE_VERSION).await;
    write(&servers, 5, "upgraded").await;

    let stranger = restart(&hub, 3, of_other_cluster).await;
    introduce(&[&servers[0], &servers[1], &stranger]);
    assert!(refusal(leading, &stranger).await.contains("without a history id"));
    assert_eq!(lineage(&stranger), None);
    crash_all(vec![stranger]).await;

    let returned = restart(&hub, 3, removed).await;
    introduce(&[&servers[0], &servers[1], &returned]);
    join(leading, 3, address(3)).await;
    until("it catches up", || returned.get("db").filter(|db| db == "upgraded")).await;
    assert_eq!(lineage(&returned), lineage(leading));
}

#[tokio::test(start_paused = true)]
async fn the_id_arrives_without_a_failed_write_or_an_election() {
    let hub = Hub::default();
    let servers = cluster_without_id(&hub).await;
    let leading = &servers[leader(&servers).await];
    let term = leading.raft.leadership().get().term;

    // This follower gets the new id in a heartbeat long before it gets the entry.
    let slow = servers.iter().find(|server| server.id != leading.id).expect("a follower");
    hub.delay(slow.address, Duration::from_millis(300));
    hub.announce(address(3), STATE_VERSION);
    until_version(leading, STATE_VERSION).await;
    for number in 0..100 {
        leading.set("k", &number.to_string()).await.expect("written");
        sleep(Duration::from_millis(50)).await;
    }

    everywhere(&servers, "k", "99").await;
    assert!(lineage(leading).is_some());
    assert!(servers.iter().all(|server| lineage(server) == lineage(leading)));
    assert_eq!(leading.raft.leadership().get().term, term);
}

#[tokio::test(start_paused = true)]
async fn a_leader_without_a_majority_gives_an_empty_server_no_entries() {
    let hub = Hub::default();
    let mut servers = cluster(&hub, 3).await;
    write(&servers, 5, "kept").await;
    let leading = servers.remove(leader(&servers).await);
    crash_all(servers).await;

    let empty = Server::start(&hub, 4).await;
    let added = leading.raft.add_server(empty.id, "node4".into(), empty.address).await;
    assert!(added.is_err() && empty.raft.is_uninitialized(), "{added:?}");
}

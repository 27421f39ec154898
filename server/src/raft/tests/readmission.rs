//! Tests of servers that start with an empty log, because they are new or because they have lost
//! their disk.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use openraft::raft::AppendEntriesRequest;
use openraft::{ChangeMembers, EntryPayload};
use tempfile::TempDir;

use super::cluster::{everywhere, join, set_anyhow};
use super::hub::{Hub, Server, address, cluster, leader, node_id, until};
use crate::consensus::Consensus as _;
use crate::raft::encoding::{AddressedRequestV1, AppendV1, VoteRequestV1, message};
use crate::raft::membership::readmission::request;
use crate::raft::metrics;
use crate::raft::replication::transport::method;
use crate::raft::types::{Entry, RaftId, RaftMembership, RaftNode, log_id};

/// A stopped server, with a copy of its disk.
struct Down {
    number: u8,
    at: SocketAddr,
    disk: TempDir,
}

impl Down {
    async fn from(server: Server) -> Self {
        let (number, at) = (server.id.0[0], server.address);
        Self { number, at, disk: server.crash().await }
    }

    async fn start(self, hub: &Hub) -> Server {
        Server::start_at(hub, self.number, self.at, self.disk).await
    }
}

/// Restarts a server with its old id but without its data.
async fn without_disk(hub: &Hub, server: Server) -> Server {
    let disk = tempfile::tempdir().expect("a directory");
    Down { disk, ..Down::from(server).await }.start(hub).await
}

/// Starts three servers and writes some entries. Returns the leader, a follower that has all
/// entries, and a stopped server that lacks the last entry.
async fn one_behind(hub: &Hub) -> (Server, Server, Down) {
    let mut servers = cluster(hub, 3).await;
    set_anyhow(&servers, "before", "v").await;
    everywhere(&servers, "before", "v").await;
    let leader = servers.remove(leader(&servers).await);
    let [witness, behind] = <[Server; 2]>::try_from(servers).unwrap_or_else(|_| panic!("two"));
    let behind = Down::from(behind).await;
    leader.set("x", "precious").await.expect("two of three have it");
    (leader, witness, behind)
}

#[tokio::test(start_paused = true)]
async fn a_voter_without_its_disk_does_not_elect_a_server_that_lacks_entries() {
    let hub = Hub::default();
    let (old_leader, witness, behind) = one_behind(&hub).await;
    let old_leader = Down::from(old_leader).await;
    let lost = witness.id;
    let mut servers = vec![without_disk(&hub, witness).await, behind.start(&hub).await];
    tokio::time::sleep(Duration::from_secs(60)).await;
    assert!(
        servers.iter().all(|server| !server.raft.0.core.is_leader()),
        "no server has all entries"
    );

    // The old leader has all log entries. Once it has returned, a majority can elect it.
    servers.push(old_leader.start(&hub).await);
    let at = leader(&servers[1..]).await + 1;
    assert_eq!(servers[at].get("x").as_deref(), Some("precious"));
    set_anyhow(&servers, "after", "v").await;
    assert!(servers[0].raft.is_uninitialized(), "a voter without its log takes nothing");
    let may_vote = |server: &Server| {
        let peer_stats = servers[at].raft.peer_stats().get();
        peer_stats.reports.get(&server.id).map(|report| report.stats.may_vote)
    };
    until("it is asked", || (may_vote(&servers[0]) == Some(false)).then_some(())).await;

    // As a learner, the server that lost its disk receives all log entries. After that, it can
    // become a voter again.
    servers[at].raft.demote(lost).await.expect("the others are a majority");
    everywhere(&servers, "x", "precious").await;
    join(&servers[at], lost.0[0], servers[0].address).await;
    let third = (1..3).find(|one| *one != at).expect("one of two");
    drop(servers.remove(third).crash().await);
    set_anyhow(&servers, "last", "v").await;
    everywhere(&servers, "last", "v").await;
}

#[tokio::test(start_paused = true)]
async fn a_removed_server_can_return_without_its_disk() {
    let hub = Hub::default();
    let mut servers = cluster(&hub, 3).await;
    set_anyhow(&servers, "k", "v").await;
    let at = leader(&servers).await;
    let lost = servers.remove((at + 1) % 3);
    let (id, address) = (lost.id, lost.address);
    let at = leader(&servers).await;
    servers[at].raft.remove_server(id).await.expect("removed");
    servers.push(without_disk(&hub, lost).await);
    join(&servers[at], id.0[0], address).await;
    set_anyhow(&servers, "after", "v").await;
    everywhere(&servers, "after", "v").await;
    everywhere(&servers, "k", "v").await;
}

#[tokio::test(start_paused = true)]
async fn servers_with_a_permission_and_no_log_can_form_a_cluster() {
    let hub = Hub::default();
    let mut servers = Vec::new();
    for number in 1..=3 {
        servers.push(Server::start(&hub, number).await);
    }
    let node = |n| RaftNode { name: format!("node{n}").into(), address: address(n) };
    let voters: BTreeMap<_, _> = (1..=3).map(|n| (RaftId(node_id(n)), node(n))).collect();
    for server in &servers {
        server.raft.0.inbound.permit_vote(None).await.expect("written");
    }
    // The other servers crash before they receive a Raft configuration.
    let founder = servers.remove(0);
    let mut again = Vec::new();
    for server in servers {
        again.push(Down::from(server).await.start(&hub).await);
    }
    assert!(again.iter().all(|server| server.raft.is_uninitialized()));
    founder.raft.0.core.initialize(voters).await.expect("made");
    again.push(founder);
    set_anyhow(&again, "k", "v").await;
    everywhere(&again, "k", "v").await;
}

/// Returns the vote request that the leader includes in a vote permission.
fn asked_by(leader: &Server) -> VoteRequestV1 {
    let vote = metrics::look(&leader.raft.0.core, |metrics| metrics.vote);
    request(vote, leader.raft.0.log.bounds().last_log_id)
}

#[tokio::test(start_paused = true)]
async fn a_readmitted_server_does_not_elect_a_server_that_lacks_entries() {
    let hub = Hub::default();
    let (leader, lost, away) = one_behind(&hub).await;
    let request = asked_by(&leader);
    drop(leader.crash().await);
    let lost = without_disk(&hub, lost).await;
    // The old leader's vote permission arrives only after that leader has crashed. The third server
    // may have missed configuration changes in the meantime.
    lost.raft.0.inbound.permit_vote(Some(request)).await.expect("it votes for the leader");
    let away = away.start(&hub).await;
    tokio::time::sleep(Duration::from_secs(60)).await;
    assert!(!away.raft.0.core.is_leader() && !lost.raft.0.core.is_leader());
}

#[tokio::test(start_paused = true)]
async fn a_server_with_only_the_start_of_the_log_does_not_become_leader() {
    let hub = Hub::default();
    let mut servers = cluster(&hub, 2).await;
    let leader = servers.remove(leader(&servers).await);
    leader.set("k", "v").await.expect("written");
    let lost = without_disk(&hub, servers.remove(0)).await;
    let inbound = &lost.raft.0.inbound;
    let request = asked_by(&leader);
    inbound.permit_vote(Some(request)).await.expect("it votes for the leader");
    // The leader sends only the first entry of the log and then crashes. This entry contains a
    // configuration whose only voter is the server that lost its disk.
    let us = RaftId(lost.id);
    let node = RaftNode { name: "node".into(), address: lost.address };
    let alone =
        RaftMembership::new(vec![[us].into()], BTreeMap::from([(us, node)])).expect("valid");
    let first = Entry { log_id: log_id(0, 0), payload: EntryPayload::Membership(alone) };
    let vote = metrics::look(&leader.raft.0.core, |metrics| metrics.vote);
    let append =
        AppendEntriesRequest { vote, prev_log_id: None, entries: vec![first], leader_commit: None };
    let body = message(&AddressedRequestV1 { to: lost.id, request: AppendV1::from(&append) });
    drop(leader.crash().await);
    inbound.clone().call(method::APPEND, body).await.expect("taken");
    assert!(lost.raft.0.log.bounds().last_log_id.is_some());
    tokio::time::sleep(Duration::from_secs(60)).await;
    assert!(!lost.raft.0.core.is_leader(), "it leads with a part of the log");
}

#[tokio::test(start_paused = true)]
async fn a_server_with_a_cluster_of_its_own_ignores_its_former_cluster() {
    let hub = Hub::default();
    let (leader, lost, behind) = one_behind(&hub).await;
    let leader = Down::from(leader).await;
    let lost = without_disk(&hub, lost).await;
    let us = (lost.id, "node".into(), lost.address);
    lost.raft.initialize(vec![us]).await.expect("started with -bootstrap");
    until("it leads itself", || lost.raft.0.core.is_leader().then_some(())).await;
    lost.set("own", "v").await.expect("written");
    let behind = behind.start(&hub).await;
    tokio::time::sleep(Duration::from_secs(60)).await;
    assert!(!behind.raft.0.core.is_leader());
    let servers = [behind, leader.start(&hub).await];
    set_anyhow(&servers, "after", "v").await;
    everywhere(&servers, "x", "precious").await;
    assert!(lost.raft.0.core.is_leader() && lost.get("own").is_some() && lost.get("x").is_none());
    assert!(lost.raft.peer_stats().get().reports[&lost.id].stats.may_vote);
}

#[tokio::test(start_paused = true)]
async fn a_leader_adds_no_server_of_another_cluster() {
    let hub = Hub::default();
    let mut servers = cluster(&hub, 3).await;
    set_anyhow(&servers, "k", "v").await;
    let alone = Server::start(&hub, 9).await;
    let us = (alone.id, "node".into(), alone.address);
    alone.raft.initialize(vec![us]).await.expect("made");
    until("it leads itself", || alone.raft.0.core.is_leader().then_some(())).await;
    let refused = async |id, at| {
        let added = alone.raft.add_server(id, "node".into(), at).await;
        let text = added.expect_err("it belongs to others").to_string();
        assert!(text.contains("another cluster"), "{text}");
    };
    for server in &servers {
        refused(server.id, server.address).await;
    }
    // Servers of another cluster are rejected even while that cluster has no leader.
    for other in servers.drain(1..) {
        drop(other.crash().await);
    }
    tokio::time::sleep(Duration::from_secs(10)).await;
    refused(servers[0].id, servers[0].address).await;
    assert_eq!(servers[0].get("k").as_deref(), Some("v"));
}

#[tokio::test(start_paused = true)]
async fn a_removed_leader_can_be_added_again() {
    let hub = Hub::default();
    let mut servers = cluster(&hub, 3).await;
    let removed = servers.remove(leader(&servers).await);
    removed.set("k", "v").await.expect("written");
    removed.raft.remove_server(removed.id).await.expect("it removes itself");
    let at = leader(&servers).await;
    let (id, address) = (removed.id, removed.address);
    // A message from before the removal arrives late.
    removed.raft.0.inbound.contact.record_contact();
    servers[at].raft.add_server(id, "node".into(), address).await.expect("it is no stranger");
    set_anyhow(&servers, "after", "v").await;
    servers.push(removed);
    everywhere(&servers, "after", "v").await;
}

#[tokio::test(start_paused = true)]
async fn a_voter_is_not_removed_if_the_majority_would_depend_on_a_lost_log() {
    let hub = Hub::default();
    let mut servers = cluster(&hub, 3).await;
    set_anyhow(&servers, "k", "v").await;
    let lost = servers.remove((leader(&servers).await + 1) % 3);
    let lost = without_disk(&hub, lost).await;
    let at = leader(&servers).await;
    let other = servers[1 - at].id;
    let known = || {
        let peer_stats = servers[at].raft.peer_stats().get();
        peer_stats.reports.get(&lost.id).is_some_and(|report| !report.stats.may_vote).then_some(())
    };
    until("it is known", known).await;
    let refused = servers[at].raft.remove_server(other).await.expect_err("it would be stuck");
    assert!(refused.to_string().contains("has lost its log"), "{refused}");
    servers[at].raft.demote(lost.id).await.expect("a learner");
    servers[at].raft.remove_server(other).await.expect("one is a majority of one");
    set_anyhow(&servers[at..=at], "after", "v").await;
    // The leader has not changed, so it still remembers the length of the lost log. Nevertheless,
    // it must send all entries again.
    everywhere(&[lost], "after", "v").await;
}

#[tokio::test(start_paused = true)]
async fn a_voter_is_not_removed_if_the_majority_would_depend_on_a_dead_server() {
    let hub = Hub::default();
    let mut servers = cluster(&hub, 3).await;
    let dead = servers.remove((leader(&servers).await + 1) % 3);
    let dead_id = dead.id;
    dead.crash().await;
    let at = leader(&servers).await;
    let (raft, other) = (&servers[at].raft, servers[1 - at].id);
    for id in [other, servers[at].id] {
        for refused in [raft.remove_server(id).await, raft.demote(id).await] {
            let refused = refused.expect_err("it would be stuck").to_string();
            assert!(refused.contains(&format!("server {dead_id} does not respond")), "{refused}");
        }
    }
    servers[at].set("k", "v").await.expect("two of three are a majority");
    raft.remove_server(dead_id).await.expect("the two others respond");
    raft.remove_server(other).await.expect("one is a majority of one");
    set_anyhow(&servers[at..=at], "after", "v").await;
}

#[tokio::test(start_paused = true)]
async fn a_voter_without_its_log_is_readmitted_after_an_interrupted_demotion() {
    let hub = Hub::default();
    let mut servers = cluster(&hub, 5).await;
    set_anyhow(&servers, "k", "v").await;
    let lost = servers.remove((leader(&servers).await + 1) % 5);
    let lost = without_disk(&hub, lost).await;
    let leading = servers.remove(leader(&servers).await);
    let core = &leading.raft.0.core;
    servers.iter().for_each(|server| hub.cut(server.address));
    // Only a change of several voters has a joint configuration.
    let learners = ChangeMembers::RemoveVoters([RaftId(lost.id), RaftId(servers[0].id)].into());
    let change = core.change_membership(learners, true);
    assert!(tokio::time::timeout(Duration::from_millis(100), change).await.is_err());
    servers.iter().for_each(|server| hub.heal(server.address));
    assert_eq!(
        metrics::look(core, |metrics| metrics.membership_config.get_joint_config().len()),
        2
    );
    everywhere(&[lost], "k", "v").await;
}

//! Tests of elections, crashes, snapshots, membership changes, leadership transfers and retries.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::time::Duration;

use model::command::{Outcome, RetryV1, STATE_VERSION};
use model::rpc::RpcError;
use openraft::ChangeMembers;
use openraft::raft::VoteRequest;

use super::hub::{Hub, Server, address, cluster, leader, node_id, until};
use crate::consensus::Consensus as _;
use crate::raft::metrics;
use crate::raft::types::{RaftId, RaftNode, Vote, log_id};

/// Adds a running server to the cluster, and makes it a voter as soon as it has caught up.
pub(super) async fn join(leader: &Server, number: u8, at: SocketAddr) {
    let name = format!("node{number}").into();
    leader.raft.add_server(node_id(number), name, at).await.expect("a learner");
    for _ in 0..1_000 {
        match leader.raft.promote(node_id(number)).await {
            Ok(()) => return,
            Err(RpcError::Rejected(_)) => tokio::time::sleep(Duration::from_millis(5)).await,
            Err(error) => panic!("{error}"),
        }
    }
    panic!("server {number} never caught up");
}

pub(super) async fn everywhere(servers: &[Server], key: &str, value: &str) {
    until(&format!("{key} everywhere"), || {
        servers.iter().all(|server| server.get(key).as_deref() == Some(value)).then_some(())
    })
    .await;
}

/// Writes to the current leader. Retries until the write is acknowledged.
pub(super) async fn set_anyhow(servers: &[Server], key: &str, value: &str) {
    for _ in 0..100 {
        let at = leader(servers).await;
        if servers[at].set(key, value).await.is_ok() {
            return;
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    panic!("{key} was never acknowledged");
}

/// Waits until the first leader has raised the version of the state on all servers. After that, a
/// leader adds no more entries of its own that change the hash of the state.
async fn raised(servers: &[Server]) {
    until("the state version is raised", || {
        servers.iter().all(|server| server.raft.state().version() == STATE_VERSION).then_some(())
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn three_servers_elect_a_leader_and_apply_the_same_entries() {
    let hub = Hub::default();
    let servers = cluster(&hub, 3).await;
    raised(&servers).await;
    let at = leader(&servers).await;
    for number in 0..20 {
        servers[at].set(&format!("k{number}"), "v").await.expect("written");
    }
    everywhere(&servers, "k19", "v").await;
    let hash = servers[at].raft.state().hash();
    assert!(servers.iter().all(|server| server.raft.state().hash() == hash));
    until("all are ready", || servers.iter().all(|server| server.raft.ready()).then_some(())).await;
    assert!(servers.iter().all(|server| !server.raft.is_uninitialized()));
    servers[at].raft.confirm_lease().await.expect("it has a quorum");
    let index = servers[at].raft.read_index().await.expect("it has a quorum");
    for server in &servers {
        server.raft.applied(index).await.expect("it follows");
    }
    let follower = &servers[(at + 1) % 3];
    assert_eq!(follower.set("k", "v").await, Err(RpcError::NoLeader));
    assert_eq!(follower.raft.confirm_lease().await, Err(RpcError::NoLeader));
    let (_, configuration) = follower.raft.configuration();
    assert_eq!(configuration.len(), 3);
    assert!(configuration.iter().all(|server| server.voter));
    assert_eq!(configuration.iter().filter(|server| server.leader).count(), 1);
}

#[tokio::test(start_paused = true)]
async fn acknowledged_writes_survive_crashes_of_leaders() {
    let hub = Hub::default();
    let mut servers = cluster(&hub, 3).await;
    let mut number = 0;
    for round in 0..3 {
        for _ in 0..10 {
            set_anyhow(&servers, &format!("k{number}"), &round.to_string()).await;
            number += 1;
        }
        let crashed = servers.remove(leader(&servers).await);
        let (id, at) = (crashed.id.0[0], crashed.address);
        let time = crashed.raft.state().cluster_time_ms();
        let directory = crashed.crash().await;
        set_anyhow(&servers, &format!("after{round}"), "v").await;
        let now = servers[leader(&servers).await].raft.state().cluster_time_ms();
        assert!(now >= time, "cluster time never goes back: {now} after {time}");
        servers.push(Server::start_at(&hub, id, at, directory).await);
        everywhere(&servers, &format!("after{round}"), "v").await;
        for number in 0..number {
            let key = format!("k{number}");
            assert!(servers.iter().all(|server| server.get(&key).is_some()), "{key}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_cluster_restarts_from_disk() {
    let hub = Hub::default();
    let servers = cluster(&hub, 3).await;
    raised(&servers).await;
    let at = leader(&servers).await;
    servers[at].set("k", "v").await.expect("written");
    everywhere(&servers, "k", "v").await;
    let hash = servers[at].raft.state().hash();
    let mut directories = Vec::new();
    for server in servers {
        directories.push((server.id.0[0], server.address, server.crash().await));
    }
    let mut servers = Vec::new();
    for (number, address, directory) in directories {
        servers.push(Server::start_at(&hub, number, address, directory).await);
    }
    assert!(servers.iter().all(|server| !server.raft.is_uninitialized()));
    everywhere(&servers, "k", "v").await;
    leader(&servers).await;
    assert!(servers.iter().all(|server| server.raft.state().hash() == hash));
}

#[tokio::test(start_paused = true)]
async fn an_isolated_leader_reports_no_leader_and_is_replaced() {
    let hub = Hub::default();
    let servers = cluster(&hub, 3).await;
    let old = leader(&servers).await;
    servers[old].set("k", "before").await.expect("written");
    assert_eq!(servers[old].raft.last_contact_ms(), Some(0));
    hub.cut(servers[old].address);
    until("the cut-off leader knows none", || {
        servers[old].raft.leadership().get().leader.is_none().then_some(())
    })
    .await;
    assert_eq!(servers[old].raft.confirm_lease().await, Err(RpcError::NoLeader));
    assert_eq!(servers[old].raft.read_index().await, Err(RpcError::NoLeader));
    let contact = servers[old].raft.last_contact_ms();
    assert!(contact.is_some_and(|ms| ms > 1_000), "what it has grows old: {contact:?}");
    set_anyhow(&servers, "k", "after").await;
    assert_eq!(servers[old].get("k").as_deref(), Some("before"));
    hub.heal(servers[old].address);
    everywhere(&servers, "k", "after").await;

    // A follower that is cut off also stops reporting a leader. After it is reconnected, it does
    // not cause an election.
    let at = leader(&servers).await;
    let term = servers[at].raft.leadership().get().term;
    let follower = &servers[(at + 1) % 3];
    hub.cut(follower.address);
    until("the cut-off follower knows none", || {
        follower.raft.leadership().get().leader.is_none().then_some(())
    })
    .await;
    tokio::time::sleep(Duration::from_secs(5)).await;
    hub.heal(follower.address);
    until("it is back", || {
        follower.raft.leadership().get().leader.map(|(id, _)| assert_eq!(id, servers[at].id))
    })
    .await;
    assert_eq!(servers[at].raft.leadership().get().term, term, "no election");
}

#[tokio::test(start_paused = true)]
async fn a_server_that_needs_purged_entries_gets_a_snapshot() {
    let hub = Hub::default();
    let mut servers = cluster(&hub, 1).await;
    leader(&servers).await;
    let first = &servers[0].raft;
    for number in 0..200 {
        servers[0].set(&format!("k{number}"), &"x".repeat(1_000)).await.expect("written");
    }
    first.0.core.trigger().snapshot().await.expect("running");
    let upto = until("a snapshot", || {
        first.stats().into_iter().find_map(|(key, value)| {
            let index: u64 = value.parse().ok()?;
            (key == "last_snapshot_index" && index > 0).then_some(index)
        })
    })
    .await;
    first.0.core.trigger().purge_log(upto).await.expect("running");
    until("a purge", || first.0.log.bounds().last_purged_log_id).await;

    servers.push(Server::start(&hub, 2).await);
    join(&servers[0], 2, address(2)).await;
    servers[0].set("last", "v").await.expect("written");
    everywhere(&servers, "last", "v").await;
    assert_eq!(servers[0].raft.state().hash(), servers[1].raft.state().hash());
    assert!(servers[1].raft.0.log.bounds().last_purged_log_id.is_some(), "it came by snapshot");

    // Restart both servers. The first one loads the snapshot that it took itself, and then the log
    // entries after that snapshot. The second one loads the snapshot that it received.
    let mut again = Vec::new();
    for server in servers {
        again.push((server.id.0[0], server.address, server.crash().await));
    }
    let mut servers = Vec::new();
    for (number, address, directory) in again {
        servers.push(Server::start_at(&hub, number, address, directory).await);
    }
    everywhere(&servers, "last", "v").await;
    everywhere(&servers, "k0", &"x".repeat(1_000)).await;
}

#[tokio::test(start_paused = true)]
async fn a_server_with_uncommitted_entries_becomes_ready() {
    let hub = Hub::default();
    let mut servers = cluster(&hub, 3).await;
    raised(&servers).await;
    let old = leader(&servers).await;
    servers[old].set("k", "v").await.expect("written");
    everywhere(&servers, "k", "v").await;
    let last = |server: &Server| server.raft.0.log.bounds().last_log_id.map_or(0, |id| id.index);
    let committed = last(&servers[old]);
    hub.cut(servers[old].address);
    for _ in 0..5 {
        let lost = servers[old].set("lost", "v");
        assert!(tokio::time::timeout(Duration::from_millis(10), lost).await.is_err());
    }
    until("they are in its log", || (last(&servers[old]) >= committed + 5).then_some(())).await;
    let crashed = servers.remove(old);
    let (number, address) = (crashed.id.0[0], crashed.address);
    let directory = crashed.crash().await;
    hub.heal(address);

    // After its election, the new leader appends one entry of its own. There are no further writes.
    leader(&servers).await;
    let back = Server::start_at(&hub, number, address, directory).await;
    assert_eq!(last(&back), committed + 5);
    until("it is ready", || back.raft.ready().then_some(())).await;
    assert_eq!((back.get("k").as_deref(), back.get("lost")), (Some("v"), None));
}

#[tokio::test(start_paused = true)]
async fn a_learner_that_lags_does_not_delay_other_changes() {
    let hub = Hub::default();
    let servers = cluster(&hub, 1).await;
    leader(&servers).await;
    let second = Server::start(&hub, 2).await;
    let raft = &servers[0].raft;
    let begun = tokio::time::Instant::now();
    let others = async {
        tokio::time::sleep(Duration::from_secs(1)).await;
        join(&servers[0], 2, address(2)).await;
        raft.remove_server(node_id(2)).await.expect("removed");
        begun.elapsed()
    };
    let third = Server::start(&hub, 3).await;
    let lagging = async {
        raft.add_server(node_id(3), "node3".into(), address(3)).await.expect("a learner");
        hub.cut(third.address);
        for number in 0..1_100 {
            servers[0].set(&format!("k{number}"), "v").await.expect("written");
        }
        raft.promote(node_id(3)).await
    };
    let (lagging, took) = tokio::join!(lagging, others);
    assert!(took < Duration::from_secs(3), "{took:?}");
    assert!(matches!(lagging, Err(RpcError::Rejected(_))), "{lagging:?}");
    // An unreachable server cannot confirm its id. Therefore it is not added, not even as a
    // learner.
    let absent = raft.add_server(node_id(9), "node9".into(), address(9)).await;
    assert!(absent.is_err() && !raft.configuration().1.iter().any(|s| s.id == node_id(9)));
    drop(second);
}

#[tokio::test(start_paused = true)]
async fn an_interrupted_change_of_voters_is_completed() {
    let hub = Hub::default();
    let mut servers = cluster(&hub, 1).await;
    leader(&servers).await;
    servers[0].set("first", "v").await.expect("written");
    for number in [2, 3] {
        servers.push(Server::start(&hub, number).await);
        let node = RaftNode { name: format!("node{number}").into(), address: address(number) };
        let learner = ChangeMembers::AddNodes(BTreeMap::from([(RaftId(node_id(number)), node)]));
        servers[0].raft.0.core.change_membership(learner, true).await.expect("a learner");
        hub.cut(address(number));
    }
    // openraft needs no joint configuration for one voter, but servers up to release 0.4.0 leave them.
    let core = &servers[0].raft.0.core;
    let voters = ChangeMembers::AddVoterIds(BTreeSet::from([2, 3].map(|n| RaftId(node_id(n)))));
    let change = core.change_membership(voters, true);
    assert!(tokio::time::timeout(Duration::from_millis(100), change).await.is_err());
    hub.heal(address(2));
    hub.heal(address(3));
    set_anyhow(&servers[..1], "k", "v").await;
    let sets = || metrics::look(core, |metrics| metrics.membership_config.get_joint_config().len());
    assert_eq!(sets(), 2, "both must agree to everything");
    let votes = || servers[0].raft.configuration().1.iter().filter(|s| s.voter).count();
    assert_eq!(votes(), 1);
    servers[0].raft.promote(node_id(2)).await.expect("a voter");
    assert_eq!((sets(), votes()), (1, 3));
}

#[tokio::test(start_paused = true)]
async fn servers_are_added_moved_and_removed() {
    let hub = Hub::default();
    let mut servers = cluster(&hub, 1).await;
    leader(&servers).await;
    for number in 2..=3 {
        servers.push(Server::start(&hub, number).await);
        join(&servers[0], number, address(number)).await;
    }
    let voters = |servers: &[Server]| {
        let (_, configuration) = servers[0].raft.configuration();
        configuration.iter().filter(|server| server.voter).count()
    };
    assert_eq!(voters(&servers), 3);
    servers[0].raft.add_server(node_id(3), "node3".into(), address(3)).await.expect("known");

    // The third server moves to another address.
    let moved = servers.remove(2).crash().await;
    servers.push(Server::start_at(&hub, 3, address(33), moved).await);
    servers[0].raft.add_server(node_id(3), "node3".into(), address(33)).await.expect("moved");
    servers[0].set("moved", "v").await.expect("written");
    everywhere(&servers, "moved", "v").await;

    servers[0].raft.remove_server(node_id(3)).await.expect("removed");
    servers[0].raft.remove_server(node_id(3)).await.expect("gone already");
    assert_eq!(servers[0].raft.configuration().1.len(), 2);
    servers[0].set("removed", "v").await.expect("written");
    assert_eq!(servers[2].get("removed"), None);
    servers.pop();

    // The leader removes itself, and the other server continues.
    servers[0].raft.remove_server(node_id(1)).await.expect("removed");
    let rest = servers.split_off(1);
    set_anyhow(&rest, "alone", "v").await;
    assert!(rest[0].raft.remove_server(node_id(2)).await.is_err(), "the last voter stays");
}

#[tokio::test(start_paused = true)]
async fn a_leadership_transfer_is_faster_than_an_election() {
    let hub = Hub::default();
    let servers = cluster(&hub, 3).await;
    let old = leader(&servers).await;
    servers[old].set("k", "v").await.expect("written");
    let to = (old + 1) % 3;
    let begun = tokio::time::Instant::now();
    servers[old].raft.transfer(Some(servers[to].id)).await.expect("handed over");
    assert_eq!(leader(&servers).await, to);
    assert!(begun.elapsed() < Duration::from_millis(500), "{:?}", begun.elapsed());
    servers[to].set("k", "w").await.expect("written");
    assert!(servers[to].raft.transfer(Some(node_id(9))).await.is_err(), "not a server");
    servers[to].raft.transfer(None).await.expect("transferred to another voter");
    assert_ne!(leader(&servers).await, to);
}

#[tokio::test(start_paused = true)]
async fn leadership_is_transferred_to_a_server_that_responds() {
    let hub = Hub::default();
    let servers = cluster(&hub, 3).await;
    let old = leader(&servers).await;
    servers[old].set("k", "v").await.expect("written");
    everywhere(&servers, "k", "v").await;
    // Nothing is written after this server is cut off. Its log is therefore the same as the log of
    // the other follower.
    let gone = if old == 2 { 1 } else { 2 };
    hub.cut(servers[gone].address);
    tokio::time::sleep(Duration::from_secs(1)).await;
    let begun = tokio::time::Instant::now();
    servers[old].raft.transfer(None).await.expect("handed over");
    assert_eq!(leader(&servers).await, 3 - old - gone);
    // Without the transfer, it would take longer to elect a new leader.
    assert!(begun.elapsed() < Duration::from_millis(400), "{:?}", begun.elapsed());
}

#[tokio::test(start_paused = true)]
async fn a_retried_write_applies_once_even_on_another_leader() {
    let hub = Hub::default();
    let servers = cluster(&hub, 3).await;
    let old = leader(&servers).await;
    let retry = Some(RetryV1 { origin: node_id(99), seq: 1, oldest_open: 1 });
    let (_, outcome) = servers[old].set_retried("k", "v", retry).await.expect("written");
    assert_eq!(outcome, Outcome::Bool(true));
    let before = servers[old].raft.state().kv("default", b"k").expect("there");
    let to = servers[(old + 1) % 3].id;
    servers[old].raft.transfer(Some(to)).await.expect("handed over");
    let new = leader(&servers).await;
    let (_, again) = servers[new].set_retried("k", "v", retry).await.expect("answered");
    assert_eq!(again, outcome);
    let after = servers[new].raft.state().kv("default", b"k").expect("there");
    assert_eq!(after.modify_index, before.modify_index, "applied once");
}

#[tokio::test(start_paused = true)]
async fn a_restarted_server_grants_no_vote_for_one_election_timeout() {
    let hub = Hub::default();
    let servers = cluster(&hub, 3).await;
    let at = leader(&servers).await;
    servers[at].set("k", "v").await.expect("written");
    let follower = (at + 1) % 3;
    let mut servers = servers;
    let crashed = servers.remove(follower);
    let (number, address) = (crashed.id.0[0], crashed.address);
    let directory = crashed.crash().await;
    hub.cut(address);
    let back = Server::start_at(&hub, number, address, directory).await;

    // The leader's lease relies on this, although the server does not remember its last heartbeat.
    for (pause_ms, is_granted) in [(300, false), (100, true)] {
        tokio::time::sleep(Duration::from_millis(pause_ms)).await;
        let request = VoteRequest::new(Vote::new(99, RaftId(node_id(9))), Some(log_id(98, 99)));
        let answer = back.raft.0.core.vote(request).await.expect("Raft runs");
        assert_eq!(answer.vote_granted, is_granted);
    }
}

#[tokio::test(start_paused = true)]
async fn an_address_that_leads_to_another_server_is_refused() {
    let hub = Hub::default();
    let mut servers = cluster(&hub, 3).await;
    let at = leader(&servers).await;
    let fourth = Server::start(&hub, 4).await;
    let raft = &servers[at].raft;
    let refused = raft.add_server(node_id(5), "node5".into(), address(4)).await;
    let text = refused.expect_err("it is another").to_string();
    assert!(text.contains(&node_id(4).to_string()), "{text}");
    // The address of a voter cannot be changed to the address of another server either.
    let moved = servers[(at + 1) % 3].id;
    assert!(raft.add_server(moved, "moved".into(), address(4)).await.is_err());
    assert!(raft.configuration().1.iter().all(|server| *server.address != *"127.0.0.4:8300"));
    drop(fourth);
    servers.clear();
}

#[tokio::test(start_paused = true)]
async fn a_restore_reports_its_result_however_long_its_entries_take_to_apply() {
    let hub = Hub::default();
    let servers = cluster(&hub, 3).await;
    let leading = &servers[leader(&servers).await];
    let raised = || (leading.raft.state().version() == STATE_VERSION).then_some(());
    until("the state version is raised", raised).await;
    leading.set("k", "archived").await.expect("written");
    let (_, archive) = leading.raft.archive("dc1").expect("an archive");
    leading.set("k", "newer").await.expect("written");

    // Two of these keep the state machine busy for 200 s before each further entry.
    let slow_down = async || {
        loop {
            let pause = Duration::from_secs(100);
            let busy = leading
                .raft
                .0
                .core
                .with_state_machine(move |_| Box::pin(tokio::time::sleep(pause)));
            busy.await.expect("Raft runs");
        }
    };
    let began = tokio::time::Instant::now();
    tokio::select! {
        biased;
        () = slow_down() => {}
        () = slow_down() => {}
        restored = leading.raft.restore(archive, "".into()) => assert!(restored.is_ok(), "{restored:?}"),
    }

    assert!(
        began.elapsed() >= Duration::from_secs(300),
        "the piece and the last entry have waited"
    );
    everywhere(&servers, "k", "archived").await;
}

#[tokio::test(start_paused = true)]
async fn peer_stats_report_the_log_position_of_each_server() {
    let hub = Hub::default();
    let servers = cluster(&hub, 3).await;
    let at = leader(&servers).await;
    servers[at].set("k", "v").await.expect("written");
    everywhere(&servers, "k", "v").await;
    let peer_stats = servers[at].raft.peer_stats();
    let current = |server: &Server| {
        let seen = peer_stats.get();
        let report = seen.reports.get(&server.id)?.clone();
        let last = server.raft.0.log.bounds().last_log_id?;
        let same =
            (report.stats.last_term, report.stats.last_index) == (last.leader_id.term, last.index);
        (report.fresh && same && report.stats.contact_ms? < 100).then_some(())
    };
    until("all are known", || servers.iter().all(|s| current(s).is_some()).then_some(())).await;
    let silent = &servers[(at + 1) % 3];
    hub.cut(silent.address);
    until("silence is seen", || {
        let seen = peer_stats.get();
        seen.reports.get(&silent.id).is_some_and(|report| !report.fresh).then_some(())
    })
    .await;
    assert_eq!(servers[(at + 2) % 3].raft.peer_stats().get().round, 0, "only the leader asks");
}

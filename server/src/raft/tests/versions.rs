//! Tests of the state version: its minimum, its rise, and data with a newer one.

use futures_util::{StreamExt as _, stream};
use model::command::{Command, STATE_VERSION, STATE_VERSION_MIN};
use model::rpc::RpcError;

use super::cluster::{everywhere, set_anyhow};
use super::hub::{Hub, Server, address, cluster, leader, node_id, until};
use crate::consensus::{Consensus as _, Proposal};
use crate::raft::fault::StartError;

/// Starts three servers of which the third runs the previous release.
async fn mixed_cluster(hub: &Hub) -> Vec<Server> {
    cluster_at(hub, STATE_VERSION_MIN).await
}

/// Starts three servers of which the third supports only this state version.
pub(super) async fn cluster_at(hub: &Hub, version: u32) -> Vec<Server> {
    let mut servers = Vec::new();
    for number in 1..=3 {
        servers.push(Server::start(hub, number).await);
    }
    hub.announce(address(3), version);

    let voters = (1..=3).map(|n| (node_id(n), format!("node{n}").into(), address(n))).collect();
    servers[0].raft.initialize(voters).await.expect("initialised");
    servers
}

pub(super) async fn until_version(server: &Server, version: u32) {
    let is_reached = || (server.raft.state().version() == version).then_some(());
    until(&format!("state version {version}"), is_reached).await;
}

fn require_newest(server: &Server) -> Result<(), RpcError> {
    server.raft.0.proposer.gate().require(STATE_VERSION, "new command")
}

#[tokio::test(start_paused = true)]
async fn a_cluster_that_loses_a_server_at_its_birth_has_the_newest_version() {
    let hub = Hub::default();
    let servers = cluster(&hub, 3).await;
    hub.cut(address(3));

    let leading = &servers[leader(&servers).await];
    leading.set("k", "v").await.expect("the first write waits for the version");
    assert_eq!(leading.raft.state().version(), STATE_VERSION);
}

#[tokio::test(start_paused = true)]
async fn a_leader_raises_the_version_to_the_minimum_without_a_silent_voter() {
    let hub = Hub::default();
    let servers = mixed_cluster(&hub).await;
    hub.cut(address(3));

    let leading = &servers[leader(&servers).await];
    leading.set("k", "v").await.expect("the first write waits for the version");
    assert_eq!(leading.raft.state().version(), STATE_VERSION_MIN);

    hub.announce(address(3), STATE_VERSION);
    hub.heal(address(3));
    until_version(leading, STATE_VERSION).await;
}

#[tokio::test(start_paused = true)]
async fn a_new_command_is_rejected_until_every_voter_supports_it() {
    let hub = Hub::default();
    let mut servers = mixed_cluster(&hub).await;
    let at = leader(&servers).await;
    until("all were asked", || (servers[at].raft.peer_stats().get().round > 0).then_some(())).await;
    let text = require_newest(&servers[at]).expect_err("one is older").to_string();
    assert!(text.contains("node3") && text.contains("needs state version"), "{text}");
    // Commands that the older server supports are still accepted.
    servers[at].set("k", "v").await.expect("written");
    everywhere(&servers, "k", "v").await;

    hub.announce(address(3), STATE_VERSION);
    until_version(&servers[at], STATE_VERSION).await;
    require_newest(&servers[at]).expect("all know it");

    // The version stays the same, whichever voters are running.
    let _crashed = servers.remove(at).crash().await;
    set_anyhow(&servers, "k", "w").await;
    let next = &servers[leader(&servers).await];
    require_newest(next).expect("all knew it once");

    // A server that does not support the new state version cannot join any more.
    let _fourth = Server::start(&hub, 4).await;
    hub.announce(address(4), STATE_VERSION_MIN);
    let refused = next.raft.add_server(node_id(4), "node4".into(), address(4)).await;
    assert!(refused.expect_err("too old").to_string().contains("upgrade"));
    hub.announce(address(4), STATE_VERSION);
    next.raft.add_server(node_id(4), "node4".into(), address(4)).await.expect("let in");
}

#[tokio::test(start_paused = true)]
async fn a_restore_waits_until_a_new_cluster_supports_the_archive() {
    let hub = Hub::default();
    let servers = cluster(&hub, 3).await;
    let at = leader(&servers).await;
    servers[at].set("k", "archived").await.expect("written");
    let (_, archive) = servers[at].raft.archive("dc1").expect("an archive");
    let archive: Vec<_> = archive.collect().await;

    let hub = Hub::default();
    let servers = mixed_cluster(&hub).await;
    if leader(&servers).await == 2 {
        servers[2].raft.transfer(Some(node_id(1))).await.expect("transferred");
    }
    let old = leader(&servers).await;
    let refused =
        servers[old].raft.restore(Box::pin(stream::iter(archive.clone())), "".into()).await;
    assert!(refused.expect_err("too old").to_string().contains("node3"));

    // The third server is upgraded, but the next leader cannot ask for its version at first.
    hub.cut(address(3));
    hub.announce(address(3), STATE_VERSION);
    let at = 1 - old;
    servers[old].raft.transfer(Some(servers[at].id)).await.expect("transferred");
    until("the other leads", || servers[at].raft.leadership().get().is_leader.then_some(())).await;
    assert_eq!(servers[at].raft.state().version(), STATE_VERSION_MIN);
    let late = async {
        tokio::time::sleep(std::time::Duration::from_secs(1)).await;
        hub.heal(address(3));
    };
    let restore = servers[at].raft.restore(Box::pin(stream::iter(archive)), "".into());
    tokio::join!(restore, late).0.expect("restored");
    assert_eq!(servers[at].get("k").as_deref(), Some("archived"));
}

#[tokio::test(start_paused = true)]
async fn data_with_a_newer_version_in_its_log_or_snapshot_is_refused_and_kept() {
    for is_in_snapshot in [false, true] {
        let hub = Hub::default();
        let mut servers = cluster(&hub, 1).await;
        set_anyhow(&servers, "k", "v").await;
        let server = servers.remove(0);
        let raise = Proposal {
            namespace: "default".into(),
            retry: None,
            actor: "".into(),
            reason: "".into(),
            command: Command::StateVersionV1(STATE_VERSION + 1),
        };
        server.raft.propose(raise).await.expect("raised");

        if is_in_snapshot {
            let node = &server.raft.0;
            let last = node.published.applied().expect("entries");
            node.core.trigger().snapshot().await.expect("running");
            until("a snapshot", || node.inbound.snapshots.current()).await;
            node.core.trigger().purge_log(last.index).await.expect("running");
            until("a purge", || node.log.bounds().last_purged_log_id.filter(|id| *id == last))
                .await;
            node.log.sync().await.expect("written");
        }
        let directory = server.crash().await;

        // The second start shows that the first one has dropped nothing.
        for _ in 0..2 {
            let owner = node_id(1);
            let log = crate::raft::storage::log::examine(directory.path(), owner).map(drop);
            let snapshots =
                || crate::raft::storage::snapshot::SnapshotStore::open(Some(directory.path()));
            let opened = log.and_then(|()| Ok(snapshots().map(drop)?));
            assert!(matches!(opened, Err(StartError::NewerState { .. })), "{opened:?}");
        }
        let refused = Server::try_start_at(&hub, 1, address(1), directory).await.err();
        let text = refused.expect("refused").to_string();
        assert!(text.contains(&format!("state version {}", STATE_VERSION + 1)), "{text}");
    }
}

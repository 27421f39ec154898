//! Tests of the leader's lease. While the lease holds, default reads are answered without asking
//! Raft's core.

use std::time::Duration;

use model::SessionId;
use model::command::{Command, Outcome};
use model::row::SessionV1;

use super::hub::{Hub, Server, address, cluster, leader, until};
use crate::consensus::{Consensus as _, Proposal};
use crate::raft::types::log_id;

#[tokio::test(start_paused = true)]
async fn only_the_leader_holds_the_lease_and_loses_it_without_contact() {
    let hub = Hub::default();
    let servers = cluster(&hub, 3).await;
    let at = leader(&servers).await;
    servers[at].set("k", "v").await.expect("written");
    until("its quorum has answered", || servers[at].raft.lease_holds().then_some(())).await;
    for follower in [(at + 1) % 3, (at + 2) % 3] {
        assert!(!servers[follower].raft.lease_holds());
    }
    hub.cut(servers[at].address);
    tokio::time::sleep(servers[at].raft.0.timing.lease()).await;
    assert!(!servers[at].raft.lease_holds());
    // The old leader still considers itself the leader. But its lease has ended, because its last
    // contact with a quorum is too long ago.
    assert!(servers[at].raft.leadership().get().is_leader);
    hub.heal(servers[at].address);
}

/// Starts three servers. The first one leads, and its timeouts are ten times those of the others.
async fn with_slow_leader(hub: &Hub) -> Vec<Server> {
    hub.set_multiplier(address(1), 10);
    let servers = cluster(hub, 3).await;
    let at = leader(&servers).await;
    if at != 0 {
        servers[at].raft.transfer(Some(servers[0].id)).await.expect("handed over");
    }
    until("the first server leads", || servers[0].raft.lease_holds().then_some(())).await;
    servers
}

#[tokio::test(start_paused = true)]
async fn the_lease_ends_before_servers_with_shorter_timeouts_elect_another_leader() {
    let hub = Hub::default();
    let servers = with_slow_leader(&hub).await;
    let (old, others) = servers.split_first().expect("three servers");
    old.set("k", "old").await.expect("written");
    hub.cut(old.address);
    others[leader(others).await].set("k", "new").await.expect("written");
    assert!(old.raft.leadership().get().is_leader, "it has not noticed the election");
    assert!(!old.raft.lease_holds());
    assert!(!old.raft.is_sole_leader());
    assert!(old.raft.last_contact_ms() >= Some(350), "stale reads say how old they may be");
    assert!(old.raft.confirm_lease().await.is_err());
}

#[tokio::test(start_paused = true)]
async fn a_leader_with_long_timeouts_keeps_its_lease_and_its_followers() {
    let hub = Hub::default();
    let servers = with_slow_leader(&hub).await;
    for _ in 0..100 {
        tokio::time::sleep(Duration::from_millis(50)).await;
        assert!(servers[0].raft.lease_holds());
    }
}

#[tokio::test(start_paused = true)]
async fn a_single_server_always_holds_the_lease() {
    let hub = Hub::default();
    let servers = cluster(&hub, 1).await;
    let at = leader(&servers).await;
    servers[at].set("k", "v").await.expect("written");
    tokio::time::sleep(servers[at].raft.0.timing.lease() * 10).await;
    assert!(servers[at].raft.lease_holds());
}

#[tokio::test(start_paused = true)]
async fn the_lease_ends_before_a_leadership_transfer() {
    let hub = Hub::default();
    let servers = cluster(&hub, 3).await;
    let old = leader(&servers).await;
    servers[old].set("k", "v").await.expect("written");
    until("its quorum has answered", || servers[old].raft.lease_holds().then_some(())).await;
    let (raft, successor) = (&servers[old].raft, &servers[(old + 1) % 3]);
    let watching = async {
        until("another leads", || successor.raft.leadership().get().is_leader.then_some(())).await;
        // The old leader no longer holds the lease, even though its last contact with a quorum is
        // recent. It may not know about the new leader yet.
        assert!(!raft.lease_holds());
    };
    let (handed, ()) = tokio::join!(raft.transfer(Some(successor.id)), watching);
    handed.expect("handed over");
    let new = leader(&servers).await;
    until("the new one holds it", || servers[new].raft.lease_holds().then_some(())).await;
    assert!(!raft.lease_holds());
}

#[tokio::test(start_paused = true)]
async fn the_lease_does_not_hold_until_announced_entries_are_applied() {
    let hub = Hub::default();
    let servers = cluster(&hub, 3).await;
    let at = leader(&servers).await;
    servers[at].set("k", "v").await.expect("written");
    let raft = &servers[at].raft;
    until("its quorum has answered", || raft.lease_holds().then_some(())).await;
    // Announce the next entry as committed before the leader has applied it.
    let next = raft.0.published.applied().map(|id| log_id(id.leader_id.term, id.index + 1));
    raft.0.announced.raise(next);
    assert!(!raft.lease_holds());
    assert!(raft.is_sole_leader(), "renewals need not wait");
    servers[at].set("k", "w").await.expect("written");
    until("the entry is applied", || raft.lease_holds().then_some(())).await;
}

#[tokio::test(start_paused = true)]
async fn no_read_confirms_a_marked_session_while_a_commit_stalls() {
    for is_marked in [false, true] {
        let hub = Hub::default();
        let servers = cluster(&hub, 3).await;
        let at = leader(&servers).await;
        let raft = &servers[at].raft;
        until("it has the newest version", || (raft.state().version() >= 14).then_some(())).await;

        let mut session = SessionV1::new(SessionId::from_random([1; 16]), "n".into());
        (session.ttl_ms, session.node_checks) = (15_000, None);
        let command = match is_marked {
            true => Command::MarkedSessionCreateV1(session),
            false => Command::SessionCreateV1(session),
        };
        let namespace = "default".into();
        let actor = "".into();
        let reason = "".into();
        let proposal = Proposal { namespace, retry: None, actor, reason, command };
        assert_eq!(raft.propose(proposal).await.expect("committed").1, Outcome::Done);

        for follower in [(at + 1) % 3, (at + 2) % 3] {
            hub.hang(servers[follower].address);
        }
        let writing = tokio::time::timeout(Duration::from_millis(300), servers[at].set("k", "v"));
        assert!(writing.await.is_err(), "the commit stalls");
        assert_eq!(raft.read_index().await.is_ok(), !is_marked);
    }
}

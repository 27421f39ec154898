//! Tests that erased values leave the files of Raft.

use std::fs;
use std::path::Path;
use std::time::Duration;

use model::command::{Command, STATE_VERSION};
use model::undo::{ErasedKeysV1, UndoCommandV1};
use tokio::time::sleep;

use super::cluster::everywhere;
use super::hub::{Hub, Server, cluster, leader, until};
use crate::consensus::{Consensus as _, Proposal};

const SECRET: &str = "correct horse battery staple";

fn has_secret(path: &Path) -> bool {
    match fs::read_dir(path) {
        Ok(entries) => entries.flatten().any(|entry| has_secret(&entry.path())),
        Err(_) => {
            let bytes = fs::read(path).unwrap_or_default();
            memchr::memmem::find(&bytes, SECRET.as_bytes()).is_some()
        }
    }
}

fn is_clean(server: &Server) -> bool {
    !has_secret(server.directory.as_ref().expect("a directory").path())
}

async fn upgraded_cluster(hub: &Hub, count: u8) -> Vec<Server> {
    let servers = cluster(hub, count).await;
    let is_raised = |server: &Server| server.raft.state().version() == STATE_VERSION;
    until("the state version is raised", || servers.iter().all(is_raised).then_some(())).await;
    servers
}

/// Returns the index of the erasure.
async fn erase(server: &Server, command: UndoCommandV1) -> u64 {
    let proposal = Proposal {
        namespace: "default".into(),
        retry: None,
        actor: "".into(),
        reason: "".into(),
        command: Command::UndoV1(Box::new(command)),
    };
    server.raft.propose(proposal).await.expect("erased").0.0
}

/// Puts the secret into a snapshot, the file of redb and the journal.
async fn spread_secret(servers: &[Server], at: usize) {
    servers[at].set("password", SECRET).await.expect("written");
    everywhere(servers, "password", SECRET).await;
    for server in servers {
        server.raft.0.core.trigger().snapshot().await.expect("it runs");
        until("a snapshot", || server.raft.0.inbound.snapshots.current()).await;
        server.raft.0.log.compact().await.expect("moved to redb");
    }

    servers[at].set("password", "replaced").await.expect("written");
    everywhere(servers, "password", "replaced").await;
    assert!(!servers.iter().any(is_clean));
}

#[tokio::test(start_paused = true)]
async fn servers_remove_erased_values_in_turn_while_writes_go_on() {
    let hub = Hub::default();
    let mut servers = upgraded_cluster(&hub, 3).await;
    let at = leader(&servers).await;
    spread_secret(&servers, at).await;
    let term = servers[at].raft.leadership().get().term;

    let index = erase(&servers[at], UndoCommandV1::Erase).await;
    let mut written = 0;
    while servers.iter().any(|server| server.raft.0.log.erased() < index) {
        let busy = servers.iter().filter(|server| server.raft.0.inbound.erasure_turn.is_claimed());
        assert!(busy.count() <= 1 && written < 200);

        written += 1;
        servers[at].set("count", &written.to_string()).await.expect("written");
        sleep(Duration::from_millis(100)).await;
    }
    assert!(servers.iter().all(is_clean));
    assert_eq!(servers[at].raft.leadership().get().term, term);
    assert_eq!(hub.snapshots(), [0_u64; 0], "no follower has needed a snapshot");

    // The new files have the whole log, and record the erasure.
    servers[at].set("count", "last").await.expect("written");
    everywhere(&servers, "count", "last").await;
    let crashed = servers.remove(at);
    let (number, address) = (crashed.id.0[0], crashed.address);
    servers.push(Server::start_at(&hub, number, address, crashed.crash().await).await);
    assert_eq!(servers[2].raft.0.log.erased(), index);
    everywhere(&servers, "count", "last").await;
}

#[tokio::test(start_paused = true)]
async fn a_server_that_was_off_or_hangs_holds_up_no_other_and_follows_later() {
    for hangs in [false, true] {
        let hub = Hub::default();
        let mut servers = upgraded_cluster(&hub, 3).await;
        let at = leader(&servers).await;
        spread_secret(&servers, at).await;

        let absent = servers.remove((at + 1) % 3);
        let (number, address) = (absent.id.0[0], absent.address);
        let absent = if hangs {
            hub.hang(address);
            Ok(absent)
        } else {
            Err(absent.crash().await)
        };

        let index = erase(&servers[leader(&servers).await], UndoCommandV1::Erase).await;
        let is_done = |server: &Server| server.raft.0.log.erased() == index;
        until("the others are done", || servers.iter().all(is_done).then_some(())).await;
        assert!(servers.iter().all(is_clean));

        hub.heal(address);
        let returned = match absent {
            Ok(running) => running,
            Err(directory) => Server::start_at(&hub, number, address, directory).await,
        };
        until("the third is done", || is_done(&returned).then_some(())).await;
        assert!(is_clean(&returned));
    }
}

#[tokio::test(start_paused = true)]
async fn erasing_keys_causes_one_round_a_minute_and_a_full_erasure_does_not_wait() {
    let hub = Hub::default();
    let servers = upgraded_cluster(&hub, 1).await;
    let server = &servers[leader(&servers).await];

    let mut rounds = std::collections::BTreeSet::new();
    for _ in 0..100 {
        let keys = ErasedKeysV1 { key: "k".into(), is_prefix: false };
        erase(server, UndoCommandV1::EraseKeys(keys)).await;
        sleep(Duration::from_secs(1)).await;
        rounds.extend(Some(server.raft.0.log.erased()).filter(|index| *index > 0));
    }
    assert_eq!(rounds.len(), 2);

    let index = erase(server, UndoCommandV1::Erase).await;
    sleep(Duration::from_secs(5)).await;
    assert_eq!(server.raft.0.log.erased(), index);
}

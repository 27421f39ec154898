//! Tests of recovery with `peers.json`.

use std::os::unix::fs::MetadataExt as _;
use std::path::PathBuf;
use std::time::Duration;

use rt::Tasks;

use super::cluster::{everywhere, join, set_anyhow};
use super::hub::{Hub, Server, address, cluster, config, leader, node_id};
use crate::consensus::Consensus as _;
use crate::raft::fault::StorageFaultHandler;
use crate::raft::repair::recovery;
use crate::raft::storage::log::{LogLocation, ThreadMode};
use crate::raft::storage::open::open_storage;

fn file(directory: &tempfile::TempDir, name: &str) -> PathBuf {
    directory.path().join("raft").join(name)
}

pub(super) fn entry(number: u8, voter: bool) -> String {
    let (id, at) = (node_id(number), address(number));
    format!(r#"{{"id": "{id}", "address": "{at}", "non_voter": {}}}"#, !voter)
}

pub(super) fn order(directory: &tempfile::TempDir, peers: &[String]) {
    std::fs::write(file(directory, "peers.json"), format!("[{}]", peers.join(",")))
        .expect("written");
}

/// Starts three servers, writes a few keys and stops all of them. Returns the number of one server,
/// and the directory of this server as a crash would leave it.
async fn lost(hub: &Hub) -> (u8, tempfile::TempDir) {
    let servers = cluster(hub, 3).await;
    for number in 0..20 {
        set_anyhow(&servers, &format!("k{number}"), "v").await;
    }
    everywhere(&servers, "k19", "v").await;
    let mut survivor = None;
    for server in servers {
        let number = server.id.0[0];
        survivor = Some((number, server.crash().await));
    }
    survivor.expect("three servers")
}

fn voters(server: &Server) -> Vec<u8> {
    let (_, servers) = server.raft.configuration();
    servers.iter().filter(|server| server.voter).map(|server| server.id.0[0]).collect()
}

#[tokio::test(start_paused = true)]
async fn a_recovered_server_keeps_all_data_and_accepts_new_servers() {
    let hub = Hub::default();
    let (number, directory) = lost(&hub).await;
    assert!(file(&directory, "peers.info").exists());
    order(&directory, &[entry(number, true)]);
    let mut servers = vec![Server::start_at(&hub, number, address(number), directory).await];
    assert_eq!(leader(&servers).await, 0);
    assert_eq!(voters(&servers[0]), [number]);
    everywhere(&servers, "k19", "v").await;
    assert_eq!(servers[0].get("k0").as_deref(), Some("v"));
    servers[0].set("after", "v").await.expect("it has a quorum");

    for new in [11, 12] {
        servers.push(Server::start(&hub, new).await);
        join(&servers[0], new, address(new)).await;
    }
    everywhere(&servers, "after", "v").await;
    everywhere(&servers, "k0", "v").await;
    let hash = servers[0].raft.state().hash();
    assert!(servers.iter().all(|server| server.raft.state().hash() == hash));

    // `peers.json` is applied only once, and its effect survives a restart.
    let directory = servers.remove(0).crash().await;
    assert!(!file(&directory, "peers.json").exists());
    assert!(file(&directory, "peers.json.done").exists());
    servers.insert(0, Server::start_at(&hub, number, address(number), directory).await);
    set_anyhow(&servers, "again", "v").await;
    everywhere(&servers, "again", "v").await;
    assert_eq!(voters(&servers[0]), [number, 11, 12]);
}

#[tokio::test(start_paused = true)]
async fn a_recovered_server_that_lags_catches_up_from_the_others() {
    let hub = Hub::default();
    let mut servers = cluster(&hub, 3).await;
    let at = leader(&servers).await;
    set_anyhow(&servers, "k", "v").await;
    everywhere(&servers, "k", "v").await;
    let behind = servers.remove((at + 1) % 3);
    let (lag, behind) = (behind.id.0[0], behind.crash().await);
    set_anyhow(&servers, "late", "v").await;
    let ahead = servers.remove(leader(&servers).await);
    let (far, ahead) = (ahead.id.0[0], ahead.crash().await);
    drop(servers.remove(0).crash().await);
    // `peers.json` also names a third server as a non-voter. The third server has no data.
    let peers = [entry(lag, true), entry(far, true), entry(9, false)];
    order(&behind, &peers);
    order(&ahead, &peers);
    let servers = [
        Server::start_at(&hub, lag, address(lag), behind).await,
        Server::start_at(&hub, far, address(far), ahead).await,
        Server::start(&hub, 9).await,
    ];
    everywhere(&servers, "late", "v").await;
    set_anyhow(&servers, "after", "v").await;
    everywhere(&servers, "after", "v").await;
    let mut both = [lag, far];
    both.sort_unstable();
    assert!(servers.iter().all(|server| voters(server) == both), "{:?}", voters(&servers[0]));
}

#[tokio::test(start_paused = true)]
async fn the_old_form_of_peers_json_identifies_servers_by_address() {
    let hub = Hub::default();
    let (number, directory) = lost(&hub).await;
    order(&directory, &[format!("\"{}\"", address(number))]);
    let servers = [Server::start_at(&hub, number, address(number), directory).await];
    leader(&servers).await;
    assert_eq!(voters(&servers[0]), [number]);
    everywhere(&servers, "k19", "v").await;
}

#[tokio::test(start_paused = true)]
async fn a_recovery_that_crashed_before_renaming_the_file_only_renames_it() {
    let hub = Hub::default();
    let (number, directory) = lost(&hub).await;
    let data_dir = Some(directory.path());
    let config = config(number, address(number), directory.path());
    let mut places = Vec::new();
    for _ in 0..2 {
        order(&directory, &[entry(number, true)]);
        let tasks = Tasks::new();
        let disk = LogLocation::Directory(directory.path().to_owned());
        let (id, stepping) = (node_id(number), ThreadMode::Inline);
        let fault = StorageFaultHandler::new(|what, place, _| panic!("{place}: {what}"));
        let mut opened =
            open_storage(disk, data_dir, id, stepping, fault, &tasks).expect("it opens");
        let peers_file =
            recovery::read(data_dir, stepping).await.expect("valid").expect("there is one");
        recovery::apply(peers_file, &mut opened, &config, 0, stepping).await.expect("applied");
        assert!(!file(&directory, "peers.json").exists());
        opened.log.close().await.expect("closed");
        let snapshots = std::fs::read_dir(file(&directory, "snapshots")).expect("a directory");
        let mut found: Vec<(PathBuf, u64)> = snapshots
            .map(|item| item.expect("an item").path().join("state.bin"))
            .map(|path| (path.clone(), std::fs::metadata(path).expect("a file").ino()))
            .collect();
        found.sort();
        places.push(found);
    }
    // Applying `peers.json` a second time must not rewrite the snapshot, because the snapshot is
    // the only copy of the state.
    assert_eq!(places[0], places[1]);
    let servers = [Server::start_at(&hub, number, address(number), directory).await];
    leader(&servers).await;
    everywhere(&servers, "k19", "v").await;
}

#[tokio::test(start_paused = true)]
async fn an_invalid_peers_json_is_rejected_and_changes_nothing() {
    let hub = Hub::default();
    let (number, mut directory) = lost(&hub).await;
    for (text, said) in [
        ("{}".to_owned(), "not a list"),
        (format!("[{}]", entry(77, true)), "does not name this server"),
        (format!("[{}]", entry(number, false)), "no server that votes"),
        (r#"["10.9.9.9:8300"]"#.to_owned(), "no server is known at 10.9.9.9:8300"),
    ] {
        let copy = tempfile::tempdir().expect("a directory");
        super::hub::copy_tree(directory.path(), copy.path());
        std::fs::write(file(&directory, "peers.json"), text).expect("written");
        let Err(refused) = Server::try_start_at(&hub, number, address(number), directory).await
        else {
            panic!("{said}");
        };
        let refused = refused.to_string();
        assert!(refused.contains(said) && refused.contains("peers.json"), "{refused}");
        directory = copy;
    }
    // A start with `peers.json` in a new data directory fails too, because there is nothing to
    // recover.
    let fresh = tempfile::tempdir().expect("a directory");
    std::fs::create_dir(fresh.path().join("raft")).expect("made");
    order(&fresh, &[entry(5, true)]);
    let refused = Server::try_start_at(&hub, 5, address(5), fresh).await;
    assert!(refused.is_err_and(|refused| refused.to_string().contains("no Raft data")));
    // Without `peers.info`, a `peers.json` counts as outdated and is ignored.
    std::fs::remove_file(file(&directory, "peers.info")).expect("removed");
    order(&directory, &[entry(number, true)]);
    let server = Server::start_at(&hub, number, address(number), directory).await;
    tokio::time::sleep(Duration::from_secs(5)).await;
    assert_eq!(voters(&server), [1, 2, 3]);
    let directory = server.crash().await;
    assert!(file(&directory, "peers.json.ignored").exists());
    assert!(file(&directory, "peers.info").exists());
}

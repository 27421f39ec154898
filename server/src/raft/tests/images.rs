//! Tests that a server keeps its entries if a majority returns from older images of its disks.

use std::time::Duration;

use tempfile::TempDir;
use tokio::time::sleep;

use super::cluster::set_anyhow;
use super::hub::{Hub, Server, address, cluster, copy_tree, leader, node_id};
use super::lineage::{A_WHILE, crash_all, recover, refusal, restart, standing, write};
use crate::consensus::Consensus as _;
use crate::raft::lineage::LineageStanding;

async fn restart_all(hub: &Hub, directories: Vec<TempDir>) -> Vec<Server> {
    let mut servers = Vec::new();
    for (number, directory) in (1..).zip(directories) {
        servers.push(restart(hub, number, directory).await);
    }
    servers
}

fn image(directory: &TempDir) -> TempDir {
    let copy = tempfile::tempdir().expect("a folder");
    copy_tree(directory.path(), copy.path());
    copy
}

/// Returns two servers that have started from images, and the directory of the third. That one has 30
/// more writes, after this number of further elections.
async fn fork(hub: &Hub, elections: usize) -> (Vec<Server>, TempDir) {
    let servers = cluster(hub, 3).await;
    write(&servers, 5, "early").await;
    let mut directories = crash_all(servers).await;
    let images = directories[..2].iter().map(image).collect();

    for _ in 0..elections {
        let servers = restart_all(hub, directories).await;
        write(&servers, 30, "lost").await;
        directories = crash_all(servers).await;
    }
    (restart_all(hub, images).await, directories.remove(2))
}

#[tokio::test(start_paused = true)]
async fn a_server_with_writes_that_the_majority_lacks_stays_out_whatever_its_term() {
    // After one election, both sides have the same term.
    for (elections, new_writes) in [(1, 5), (1, 90), (4, 5), (4, 200)] {
        let hub = Hub::default();
        let (restored, intact) = fork(&hub, elections).await;
        write(&restored, new_writes, "new").await;
        let leading = &restored[leader(&restored).await];
        let term = leading.raft.leadership().get().term;

        let intact = restart(&hub, 3, intact).await;
        let last = intact.raft.last_position();
        for _ in 0..20 {
            set_anyhow(&restored, "db", "goes on").await;
            sleep(Duration::from_secs(1)).await;
        }

        let case = format!("{elections} elections, {new_writes} writes");
        assert_eq!(intact.get("db").as_deref(), Some("lost"), "{case}");
        assert_eq!(intact.raft.last_position(), last, "{case}");
        assert_eq!(standing(&intact), LineageStanding::Diverged, "{case}");
        assert_eq!(leading.raft.leadership().get().term, term, "{case}");
    }
}

#[tokio::test(start_paused = true)]
async fn it_stays_out_after_a_restart_until_the_cluster_is_recovered_from_it() {
    let hub = Hub::default();
    let (restored, intact) = fork(&hub, 1).await;
    let leading = &restored[leader(&restored).await];

    // The leader has no command yet by which its term could be told from the other one.
    let intact = restart(&hub, 3, intact).await;
    sleep(A_WHILE).await;
    assert_eq!(standing(&intact), LineageStanding::Diverged);

    leading.raft.remove_server(node_id(3)).await.expect("removed");
    assert!(leading.raft.add_server(node_id(3), "node3".into(), address(3)).await.is_err());
    write(&restored, 90, "new").await;
    assert!(refusal(leading, &intact).await.contains("has writes which the cluster lacks"));
    crash_all(restored).await;

    let intact = restart(&hub, 3, intact.crash().await).await;
    assert_eq!(standing(&intact), LineageStanding::Diverged);

    let recovered = [recover(&hub, 3, intact.crash().await, &[3]).await];
    write(&recovered, 1, "recovered").await;
    assert_eq!(recovered[0].get("lost/29").as_deref(), Some("v"));
}

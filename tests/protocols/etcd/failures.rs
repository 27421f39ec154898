//! Servers that die.

use std::collections::BTreeSet;
use std::fs;
use std::pin::pin;
use std::process::Command;
use std::time::Duration;

use etcd::messages::{
    HashKvRequest, HashKvResponse, HeaderResponse, LeaseId, LeaseResponse, RangeRequest,
    UnlockRequest,
};
use support::process::{Cluster, PATIENT};
use support::{Muster, Network, eventually};

use super::client::{EtcdClient, PORT, bytes, get, patiently, refused};
use crate::harness::{PortClient, ServerAndClient, wait_until_ready};

const KEEP_ALIVE: &str = "/etcdserverpb.Lease/LeaseKeepAlive";

#[tokio::test]
async fn a_lease_and_its_lock_survive_the_leader() {
    let mut cluster = Cluster::start_with(&[PATIENT, "-etcd-port=2379"]);
    let mut clients = Vec::new();
    for server in &cluster.servers {
        wait_until_ready(server);
        clients.push(EtcdClient::of(server).await);
    }
    let urls: BTreeSet<_> =
        cluster.servers.iter().map(|it| format!("http://{}:2379", it.ip)).collect();
    // Each port serves the writes that it has confirmed.
    for (number, etcd) in clients.iter().cycle().take(90).enumerate() {
        let written = etcd.put("a", &number.to_string()).await.expect("written");
        let found =
            etcd.range(&RangeRequest { serializable: true, ..get("a") }).await.expect("read");
        assert_eq!(found.kvs.first().map(|row| row.mod_revision), Some(written));
    }
    let revision = clients[0].put("a", "1").await.expect("written");
    let mut views = BTreeSet::new();
    for etcd in &clients {
        assert_eq!(etcd.get("a").await, Ok(Some(bytes("1"))));
        // A follower may still lack the revision, or the URL of another server.
        let view = patiently("the revision and all URLs", async {
            loop {
                let (path, request) =
                    ("/etcdserverpb.Maintenance/HashKV", HashKvRequest { revision });
                let hash = etcd.0.call::<HashKvResponse>(path, &request).await;
                let members = etcd.members().await.members;
                let listed: BTreeSet<_> =
                    members.iter().map(|one| one.client_ur_ls.concat()).collect();
                match hash {
                    Ok(response) if listed == urls => {
                        return (
                            response.hash,
                            members.iter().map(|one| one.id).collect::<Vec<_>>(),
                        );
                    }
                    _ => tokio::time::sleep(Duration::from_millis(20)).await,
                }
            }
        });
        views.insert(view.await);
    }
    assert_eq!(views.len(), 1, "{views:?}");

    let leader = cluster.leader();
    let (holder, waiter) = (&clients[(leader + 1) % 3], &clients[(leader + 2) % 3]);
    let term = holder.status().await.raft_term;
    let lease = holder.grant(600).await.expect("a lease");
    let key = holder.lock("l", lease).await.expect("the lock");
    let mut waiting = pin!(waiter.lock("l", waiter.grant(600).await.expect("a lease")));
    let (mut renewals, mut renewed) = holder.0.open(KEEP_ALIVE).await.expect("a call");
    let failover = async {
        holder.wait_for_count("l/", 2).await;
        cluster.servers[leader].kill();
        holder.put("a", "2").await.expect("written after the election");
        renewals.send(&LeaseId { id: lease }).expect("sent");
        let renewal = renewed.next::<LeaseResponse>().await.expect("no error").expect("a response");
        assert_eq!((renewal.id, renewal.ttl), (lease, 600));
        assert!(holder.status().await.raft_term > term);
        waiter.wait_for_count("l/", 2).await;
    };
    tokio::select! {
        result = &mut waiting => panic!("the waiter did not wait: {result:?}"),
        () = failover => {}
    }
    let unlock = UnlockRequest { key };
    holder.0.call::<HeaderResponse>("/v3lockpb.Lock/Unlock", &unlock).await.expect("released");
    patiently("the lock", waiting).await.expect("the lock");

    // The last server has no leader, and still answers serializable reads.
    let serializable = RangeRequest { serializable: true, ..get("a") };
    cluster.servers[(leader + 1) % 3].kill();
    let web = PortClient::of(&cluster.servers[(leader + 2) % 3], 2379);
    eventually("the loss of the leader", || match web.get("/metrics").text() {
        text if text.contains("\netcd_server_has_leader 0\n") => Ok(()),
        text => Err(text),
    });
    let health = web.get("/health");
    assert_eq!((health.status, &health.json()["reason"]), (503, &"RAFT NO LEADER".into()));
    web.ok("GET", "/health?serializable=true", "");
    assert!(web.get("/readyz").text().contains("[-]linearizable_read failed"));
    assert_eq!(waiter.range(&serializable).await.map(|found| found.count), Ok(1));
    refused(waiter.with("hasleader", "true").range(&serializable).await, 14, "no leader");
    assert_eq!(waiter.status().await.errors, ["etcdserver: no leader"]);
}

#[tokio::test]
async fn a_client_agent_is_unavailable_during_an_outage() {
    let settings = format!("{PORT}\nperformance {{ rpc_hold_timeout = \"3s\" }}");
    let mut agents = ServerAndClient::start(&settings);
    let etcd = EtcdClient::of(&agents.client).await;
    etcd.put("a", "1").await.expect("written");
    let lease = LeaseId { id: etcd.grant(600).await.expect("a lease") };
    let strict = etcd.with("hasleader", "true");
    let (mut renewals, mut renewed) = strict.0.open(KEEP_ALIVE).await.expect("a call");
    renewals.send(&lease).expect("sent");
    renewed.next::<LeaseResponse>().await.expect("renewed");

    agents.server.kill();
    let (read, written, ended) =
        tokio::join!(etcd.get("a"), etcd.put("b", "1"), patiently("the end", renewed.next_bytes()));
    refused(read, 14, "etcdserver: ");
    refused(written, 14, "etcdserver: ");
    refused(ended, 14, "etcdserver: no leader");
    refused(strict.get("a").await, 14, "etcdserver: no leader");

    agents.server.start();
    strict.wait_for_count("a", 1).await;
}

#[tokio::test]
async fn an_agent_that_stops_ends_its_streams_as_unavailable() {
    let agents = ServerAndClient::start(PORT);
    let etcd = EtcdClient::of(&agents.client).await;
    let lease = LeaseId { id: etcd.grant(600).await.expect("a lease") };
    let (mut renewals, mut renewed) = etcd.0.open(KEEP_ALIVE).await.expect("a call");
    renewals.send(&lease).expect("sent");
    renewed.next::<LeaseResponse>().await.expect("renewed");
    agents.client.signal(libc::SIGTERM);
    refused(patiently("the end", renewed.next_bytes()).await, 14, "etcdserver: server stopped");
}

async fn id_and_term(server: &Muster) -> (u64, u64) {
    wait_until_ready(server);
    let etcd = EtcdClient::of(server).await;
    etcd.put("a", "1").await.expect("written");

    let header = etcd.status().await.header.expect("a header");
    (header.cluster_id, header.raft_term)
}

#[tokio::test]
async fn the_term_never_falls_while_the_id_of_the_cluster_stays() {
    let start = || {
        let port = |_, server: Muster| server.argument("-etcd-port=2379");
        Cluster::start_as(1, Network::new(), port)
    };
    let mut old = start();
    let data = old.dir.path().join("s1");
    let image = data.with_extension("image");
    let server = &mut old.servers[0];
    id_and_term(server).await;
    server.kill();
    assert!(
        Command::new("cp").arg("-a").arg(&data).arg(&image).status().expect("cp runs").success()
    );

    server.start();
    id_and_term(server).await;
    server.kill();
    server.start();
    let (id, term) = id_and_term(server).await;
    let archive = server.get("/v1/snapshot").body;

    let new = start();
    new.servers[0].put("/v1/snapshot", archive);
    let (new_id, new_term) = id_and_term(&new.servers[0]).await;
    assert!(new_id != id || new_term >= term, "a new cluster: {term}, then {new_term}");

    server.kill();
    fs::remove_dir_all(&data).expect("removed");
    fs::rename(image, data).expect("moved");
    server.start();
    let (restored_id, restored_term) = id_and_term(server).await;
    assert!(restored_id == id && restored_term >= term, "an image: {term}, then {restored_term}");
}

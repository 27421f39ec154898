//! Keys that etcd's clients share with Consul's API, and the limits of requests.

use etcd::messages::request_op::Request;
use etcd::messages::{PutRequest, PutResponse, RangeRequest, RequestOp, TxnRequest};
use prost::Message as _;
use serde_json::json;
use support::process::cli;
use support::{Muster, Network, eventually, http, thread};

use super::client::{EtcdClient, PORT, PUT, RANGE, bytes, get, put, refused};
use crate::harness::{DevAgent, PortClient, wait_until_ready};

#[tokio::test]
async fn both_apis_see_the_same_keys() {
    let dev = DevAgent::start(PORT);
    let etcd = EtcdClient::of(&dev).await;
    let header = etcd.range(&get("app/a")).await.expect("a read").header.expect("a header");
    assert!(header.revision > 0 && header.cluster_id > 0 && header.raft_term > 0, "{header:?}");
    assert_ne!(header.member_id, 0);

    let first = etcd.put("app/a", "1").await.expect("written");
    let flag = format!("-http-addr={}", dev.address());
    assert_eq!(cli(&["kv", "get", &flag, "app/a"]).1, "1\n");
    assert_eq!(dev.json("/v1/kv/app/a")[0]["ModifyIndex"], first);

    let (address, path) = (dev.address(), format!("/v1/kv/app/a?raw&index={first}"));
    let waiting = thread(move || http(&address, "GET", &path, b"").expect("an answer").text());
    etcd.put("app/a", "2").await.expect("written");
    assert_eq!(waiting.join().expect("it ends"), "2");

    // Consul's API detaches a key from its lease, and does not write an equal value again.
    let leased = PutRequest { lease: etcd.grant(600).await.expect("a lease"), ..put("app/a", "3") };
    etcd.0.call::<PutResponse>(PUT, &leased).await.expect("written");
    dev.put("/v1/kv/app/a", "4");
    dev.put("/v1/kv/app/a", "4");
    let row = etcd.range(&get("app/a")).await.expect("a read").kvs.remove(0);
    assert_eq!((row.value, row.version, row.lease, row.create_revision), (bytes("4"), 4, 0, first));
    let past = etcd.range(&RangeRequest { revision: first, ..get("app/a") }).await;
    assert_eq!(past.expect("a read").kvs[0].value, "1");
    assert_eq!(etcd.status().await.db_size, 6);
}

#[tokio::test]
async fn each_listener_has_its_namespace() {
    let listeners = r#"etcd { listeners = [{ port = 2479, namespace = "k8s" }] }"#;
    let dev = DevAgent::start(&format!("{PORT}\n{listeners}"));
    let (plain, apart) = (EtcdClient::of(&dev).await, EtcdClient::on_port(&dev, 2479).await);
    refused(apart.put("a", "apart").await, 9, "k8s");
    dev.put("/v1/namespace", json!({"Name": "k8s"}).to_string());
    plain.put("a", "plain").await.expect("written");
    apart.put("a", "apart").await.expect("written");
    assert_eq!(plain.get("a").await, Ok(Some(bytes("plain"))));
    assert_eq!(dev.get("/v1/kv/a?raw&ns=k8s").text(), "apart");
    let url = format!("http://{}:2479", dev.ip);
    assert_eq!(apart.members().await.members[0].client_ur_ls, [url]);
}

#[tokio::test]
async fn bad_requests_get_errors_and_change_nothing() {
    let dev = DevAgent::start(PORT);
    let etcd = EtcdClient::of(&dev).await;
    let revision = etcd.put("large", &"x".repeat(1_572_664)).await.expect("below the limit");
    refused(etcd.put("a", &"x".repeat(1_572_864)).await, 3, "etcdserver: request is too large");
    refused(etcd.put("a", &"x".repeat(3_000_000)).await, 8, "received message larger than max");
    refused(etcd.put(&"k".repeat(70_000), "").await, 3, "etcdserver: request is too large");
    refused(etcd.range(&RangeRequest { sort_order: 7, ..get("a") }).await, 3, "invalid sort");
    refused(etcd.0.call_bytes(PUT, b"\x0a\x7fcut").await, 13, "error unmarshalling request");
    refused(etcd.0.call_bytes("/etcdserverpb.KV/New", b"").await, 12, "unknown method New for");
    refused(etcd.0.call_bytes("/new.Service/Get", b"").await, 12, "unknown service new.Service");

    let txn = |success: Vec<Request>| TxnRequest {
        success: success.into_iter().map(|one| RequestOp { request: Some(one) }).collect(),
        ..TxnRequest::default()
    };
    let puts = |count: usize| -> Vec<Request> {
        (0..count).map(|n| Request::RequestPut(put(&n.to_string(), ""))).collect()
    };
    let nested = |depth: usize| {
        (0..depth).fold(txn(puts(1)), |inner, _| txn(vec![Request::RequestTxn(inner)]))
    };
    for (request, code, part) in [
        (txn(puts(129)), 3, "too many operations"),
        (nested(40), 3, "too many operations"),
        (nested(60), 13, "error unmarshalling request"),
    ] {
        let result = etcd.0.call_bytes("/etcdserverpb.KV/Txn", &request.encode_to_vec()).await;
        refused(result, code, part);
    }

    let (mut sender, mut receiver) = etcd.0.open(RANGE).await.expect("a call");
    sender.send_raw(bytes("\0\0\0\0\x09cut")).and_then(|()| sender.finish()).expect("sent");
    refused(receiver.next_bytes().await, 13, "unexpected EOF");
    assert_eq!(etcd.status().await.header.expect("a header").revision, revision);

    for (method, command) in [
        ("Cluster/MemberAdd", "muster join"),
        ("Cluster/MemberRemove", "muster operator raft remove-peer"),
        ("Maintenance/Snapshot", "muster snapshot save"),
        ("Maintenance/MoveLeader", "muster operator raft transfer-leader"),
    ] {
        refused(etcd.0.call_bytes(&format!("/etcdserverpb.{method}"), b"").await, 9, command);
    }
}

#[tokio::test]
async fn a_full_disk_is_the_alarm_nospace() {
    let (dir, network) = (tempfile::tempdir().expect("a directory"), Network::new());
    let settings = format!("-hcl={PORT}\nlimits {{ disk_reserve = 1000000000000000 }}");
    let arguments = ["-server", "-bootstrap-expect=1", &settings];
    let server = Muster::member(dir.path(), &network, 1, "s1", &arguments);
    wait_until_ready(&server);
    let web = PortClient::of(&server, 2379);
    eventually("the alarm", || match web.get("/health").json() {
        health if health["reason"] == "ALARM NOSPACE" => Ok(()),
        health => Err(health.to_string()),
    });
    web.ok("GET", "/health?exclude=NOSPACE", "");
    assert_eq!(web.ok("POST", "/v3/maintenance/alarm", "").json()["alarms"][0]["alarm"], "NOSPACE");
    let etcd = EtcdClient::of(&server).await;
    refused(etcd.put("a", "1").await, 8, "etcdserver: mvcc: database space exceeded");
    assert_eq!(etcd.get("a").await, Ok(None));
    web.ok("POST", "/v3/kv/deleterange", r#"{"key": "YQ=="}"#);
}

//! Tests which responses the agent gives if it cannot reach any server, also after a restart.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use cluster::fake::until_closed;
use model::catalog::overview::FullNode;
use model::catalog::summary::CatalogSummary;
use model::query::QueryOutcome;
use model::rpc::{Body, Consistency, Instance, Op, Request, RpcError, RpcResult};

use super::families::{node, service};
use super::fixture::{RawResponse, TestServer, config, open_with, reply};
use crate::config::Config;

/// One request for each kind of data about services and nodes.
const DISCOVERY: [&str; 17] = [
    "/v1/catalog/datacenters",
    "/v1/catalog/nodes",
    "/v1/catalog/services",
    "/v1/catalog/services?filter=ServiceName+==+web",
    "/v1/catalog/service/web",
    "/v1/catalog/node/foo",
    "/v1/catalog/node-services/foo",
    "/v1/health/node/foo",
    "/v1/health/checks/web",
    "/v1/health/state/any",
    "/v1/health/service/web?passing",
    "/v1/health/service/web?near=_agent&stale",
    "/v1/internal/ui/services",
    "/v1/internal/ui/health-summary",
    "/v1/internal/ui/nodes",
    "/v1/internal/ui/node/foo",
    "/v1/query/q/execute",
];

fn answer(request: &Request) -> RpcResult {
    let instance = || Instance { node: node(), service: service("web-1"), checks: Vec::new() };
    let nodes = vec![FullNode { node: node(), services: vec![service("web-1")], checks: vec![] }];
    reply(match request.op.unordered() {
        Op::Datacenters => Body::Names(vec!["dc1".into()]),
        Op::Nodes { .. } => Body::Nodes(vec![node()]),
        Op::Services { .. } => Body::Services(vec![("web".into(), Vec::new())]),
        Op::AllInstances { .. } | Op::ServiceNodes { .. } | Op::HealthService { .. } => {
            Body::Instances([instance()].into())
        }
        Op::NodeServices { .. } => Body::Node(Some((node(), vec![service("web-1")]))),
        Op::HealthNode { .. } | Op::HealthChecks { .. } | Op::HealthState { .. } => {
            Body::Checks(Vec::new())
        }
        Op::FullNodes { .. } => Body::FullNodes(nodes),
        Op::CatalogSummary(scope) => {
            Body::CatalogSummary(Box::new(CatalogSummary::of(&nodes, scope, &|_| true)))
        }
        Op::PreparedQueryExecute(_) => Body::PreparedQueryOutcome(Box::new(QueryOutcome {
            service: "web".into(),
            instances: vec![instance()],
            dns_ttl: "".into(),
            datacenter: "dc1".into(),
            peer: "".into(),
            failovers: 0,
            protected: false,
        })),
        Op::KvGet { .. } => Body::KvEntry(None),
        op => panic!("unexpected operation: {op:?}"),
    })
}

/// Starts a client agent with this data directory. `up` says whether its servers respond.
async fn start(folder: &Path, up: &Arc<AtomicBool>) -> TestServer {
    let config = Config { server: false, data_dir: Some(folder.to_owned()), ..config() };
    let responding = Arc::clone(up);
    open_with(config, vec![], move |request| match responding.load(Ordering::SeqCst) {
        true => answer(request),
        false => Err(RpcError::NoServers),
    })
    .await
}

fn is_last_known(response: &RawResponse) -> bool {
    response.header("x-muster-source") == Some("last-known-good")
}

/// Repeats a request until it is answered from the last known data.
async fn until_last_known(server: &TestServer, path: &str) {
    while !is_last_known(&server.get(path).await) {
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

async fn expect_last_known(server: &TestServer, bodies: &[String]) {
    until_last_known(server, DISCOVERY[0]).await;
    for (path, body) in DISCOVERY.iter().zip(bodies) {
        let seen = server.get(path).await;
        assert_eq!((seen.status, is_last_known(&seen)), (200, true), "{path}");
        let age = seen.header("age").and_then(|age| age.parse::<u64>().ok());
        assert!(age.is_some_and(|age| age < 60), "{path}: {age:?}");
        if path.ends_with("datacenters") {
            assert_eq!(seen.text(), *body);
            continue;
        }
        for (header, value) in [
            ("x-consul-knownleader", "false"),
            ("x-consul-index", "42"),
            ("x-consul-effective-consistency", "stale"),
        ] {
            assert_eq!(seen.header(header), Some(value), "{path}");
        }
        // Do not compare the bodies of prepared queries. They also contain the values of these
        // headers, so they differ from the earlier response.
        if !path.starts_with("/v1/query") {
            assert_eq!(seen.text(), *body, "{path}");
        }
    }
    for path in [
        "/v1/health/service/other",
        "/v1/health/service/web?consistent",
        "/v1/health/service/web?max_stale=1us",
        "/v1/kv/a",
    ] {
        let seen = server.get(path).await;
        assert_eq!((seen.status, &*seen.text()), (500, "No known Consul servers"), "{path}");
        assert!(!is_last_known(&seen));
    }
    assert_eq!(server.put("/v1/kv/a", "b").await.status, 500);
}

#[tokio::test]
async fn discovery_is_answered_from_the_last_known_data() {
    let folder = tempfile::tempdir().expect("a folder");
    let up = Arc::new(AtomicBool::new(true));
    let server = start(folder.path(), &up).await;
    let mut bodies = Vec::new();
    for path in DISCOVERY {
        let seen = server.get(path).await;
        assert_eq!((seen.status, is_last_known(&seen)), (200, false), "{path}: {}", seen.text());
        assert_eq!(seen.header("age"), None);
        bodies.push(seen.text());
    }
    assert_eq!(server.get("/v1/health/service/web?cached").await.header("x-cache"), Some("MISS"));
    up.store(false, Ordering::SeqCst);
    server.servers.set_link(false, false);
    expect_last_known(&server, &bodies).await;
    // The cache notices later that it cannot reach the servers.
    until_last_known(&server, "/v1/health/service/web?cached").await;
    let cached = server.get("/v1/health/service/web?cached").await;
    assert_eq!((cached.header("x-cache"), is_last_known(&cached)), (Some("HIT"), true));
    assert_eq!(cached.header("x-consul-knownleader"), Some("false"));
    server.tasks.stop_and_wait(Duration::from_secs(10)).await;
    drop(server);
    until_closed(folder.path()).await;

    let server = start(folder.path(), &up).await;
    server.servers.set_link(false, false);
    expect_last_known(&server, &bodies).await;
    up.store(true, Ordering::SeqCst);
    server.servers.set_link(true, true);
    let seen = server.get("/v1/health/service/web").await;
    assert_eq!((seen.status, is_last_known(&seen)), (200, false));
    assert_eq!(seen.header("x-consul-knownleader"), Some("true"));
}

#[tokio::test]
async fn discovery_needs_no_leader_unless_the_request_says_so() {
    let server = open_with(config(), vec![], |request| match request.consistency {
        Consistency::Stale => answer(request).map(|mut reply| {
            (reply.meta.known_leader, reply.meta.last_contact_ms) = (false, 5_000);
            reply
        }),
        _ => Err(RpcError::NoLeader),
    })
    .await;
    for path in &DISCOVERY[1..] {
        let seen = server.get(path).await;
        assert_eq!(seen.status, 200, "{path}: {}", seen.text());
        assert_eq!(seen.header("x-consul-knownleader"), Some("false"), "{path}");
        // If the client has asked for stale data, no headers mark the answer as old.
        let age = if path.contains("stale") { None } else { Some("5") };
        assert_eq!((is_last_known(&seen), seen.header("age")), (age.is_some(), age), "{path}");
    }
    for path in ["/v1/health/service/web?leader", "/v1/health/service/web?consistent", "/v1/kv/a"] {
        let seen = server.get(path).await;
        assert_eq!((seen.status, &*seen.text()), (500, "No cluster leader"), "{path}");
    }
}

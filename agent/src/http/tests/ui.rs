//! Tests of `/v1/internal/ui`.

use std::sync::Arc;

use model::SessionId;
use model::catalog::overview::{CatalogHealth, FullNode, StatusCounts};
use model::catalog::summary::CatalogSummary;
use model::connect::{ConnectReply, DefaultIntentionPolicy};
use model::row::{CheckV1, NodeV1, ServiceV1, Status};
use model::rpc::{Body, Consistency, LockHolders, LockedKey, Op, Request, RpcError, RpcResult};
use serde_json::{Value, json};

use super::fixture::{open, reply};

fn full_node(name: &str, service: &str) -> FullNode {
    let node = NodeV1 { name: name.into(), address: "10.0.0.1".into(), ..NodeV1::default() };
    let service = ServiceV1 { id: service.into(), name: service.into(), ..ServiceV1::default() };
    let check = CheckV1 {
        node: name.into(),
        id: "up".into(),
        status: Status::Passing,
        service_id: service.id.clone(),
        ..CheckV1::default()
    };
    FullNode {
        node: Arc::new(node),
        services: vec![Arc::new(service)],
        checks: vec![Arc::new(check)],
    }
}

fn script(request: &Request) -> RpcResult {
    let counts = StatusCounts { passing: 1, warning: 0, critical: 0 };
    match &request.op {
        Op::FullNodes { node: Some(name) } if **name != *"n1" => reply(Body::FullNodes(vec![])),
        Op::FullNodes { node: Some(_) } => reply(Body::FullNodes(vec![full_node("n1", "web")])),
        Op::FullNodes { node: None } => {
            reply(Body::FullNodes(vec![full_node("n1", "web"), full_node("n2", "db")]))
        }
        Op::CatalogHealth => {
            let health = CatalogHealth { nodes: counts, ..CatalogHealth::default() };
            reply(Body::CatalogHealth(Box::new(health)))
        }
        Op::LockedKeys { .. } => reply(Body::LockedKeys(vec![])),
        Op::Services { .. } => reply(Body::Services(vec![])),
        Op::ServiceNodes { .. } => reply(Body::Instances([].into())),
        Op::CatalogSummary(scope) => {
            let nodes = [full_node("n1", "web"), full_node("n2", "db")];
            reply(Body::CatalogSummary(Box::new(CatalogSummary::of(&nodes, scope, &|_| true))))
        }
        Op::Connect(_) => {
            reply(ConnectReply::Intentions([].into(), DefaultIntentionPolicy::Open).into())
        }
        Op::Filtered(read) => {
            let rows = script(&Request::new(Op::FullNodes { node: None }))?.body;
            reply(read.apply(rows).expect("a valid filter"))
        }
        op => panic!("{op:?}"),
    }
}

#[tokio::test]
async fn lists_have_the_fields_that_web_uis_read() {
    let server = open(script).await;
    let nodes: Value =
        serde_json::from_str(&server.get("/v1/internal/ui/nodes").await.text()).expect("JSON");
    assert_eq!(nodes[0]["Node"], "n1");
    assert_eq!(nodes[0]["Services"][0]["Service"], "web");
    assert_eq!(nodes[0]["Checks"][0]["Status"], "passing");
    let one: Value =
        serde_json::from_str(&server.get("/v1/internal/ui/node/n1").await.text()).expect("JSON");
    assert_eq!(one, nodes[0]);
    let services = server.get("/v1/internal/ui/services").await;
    assert_eq!(services.header("x-consul-index"), Some("42"));
    let services: Value = serde_json::from_str(&services.text()).expect("JSON");
    let names = [&services[0]["Name"], &services[1]["Name"], &services[1]["ChecksPassing"]];
    assert_eq!(names, [&json!("db"), &json!("web"), &json!(1)]);
}

#[tokio::test]
async fn filters_names_and_missing_parameters() {
    let server = open(script).await;
    let health =
        r#"{"Nodes":[{"Total":1,"Passing":1,"Warning":0,"Critical":0}],"Services":[],"Checks":[]}"#;
    let alone = r#"{"Protocol":"tcp","TransparentProxy":false,"Upstreams":[],"Downstreams":[],"FilteredByACLs":false}"#;
    for (path, status, text) in [
        ("nodes?filter=Services.Service==none", 200, "[]"),
        ("nodes?peer=other", 200, "[]"),
        ("node/", 400, "Missing node name"),
        ("node/gone", 404, ""),
        ("node/n1?peer=other", 404, ""),
        ("services?filter=Service.Service==none", 200, "[]"),
        ("catalog-overview", 200, health),
        ("exported-services?peer=other", 200, "[]"),
        ("gateway-services-nodes/", 400, "Missing gateway name"),
        ("gateway-services-nodes/gate", 200, "[]"),
        ("gateway-intentions/", 400, "Missing gateway name"),
        ("gateway-intentions/gate", 200, "[]"),
        ("service-topology/", 400, "Missing service name"),
        ("service-topology/web", 400, "Missing service kind"),
        ("service-topology/web?kind=x", 400, "Unsupported service kind \"x\""),
        ("service-topology/web?kind=", 200, alone),
        ("metrics-proxy/api", 404, "Metrics proxy is not enabled"),
    ] {
        let seen = server.get(&format!("/v1/internal/ui/{path}")).await;
        assert_eq!((seen.status, &*seen.text()), (status, text), "{path}");
    }
}

#[tokio::test]
async fn locks_are_filtered_by_their_holder_and_limited() {
    let server = open(|request| {
        let Op::LockedKeys { limit, .. } = request.op else { panic!("{:?}", request.op) };
        let keys = ["a", "b", "c"].into_iter().take(limit as usize);
        let lock = |key: &str| LockedKey {
            key: key.as_bytes().to_vec().into(),
            session: SessionId([0x11; 16]),
        };
        reply(Body::LockedKeys(keys.map(lock).collect()))
    })
    .await;
    let id = SessionId([0x11; 16]);
    for (query, holders, keys, truncated) in [
        ("", LockHolders::All, &["a", "b", "c"][..], false),
        ("?limit=3", LockHolders::All, &["a", "b", "c"], false),
        ("?limit=2&node=n1", LockHolders::Node("n1".into()), &["a", "b"], true),
        (
            "?limit=1&session=11111111-1111-1111-1111-111111111111",
            LockHolders::Session(id),
            &["a"],
            true,
        ),
    ] {
        let answer = server.get(&format!("/v1/internal/ui/locks{query}")).await;
        let answer: Value = serde_json::from_str(&answer.text()).expect("JSON");
        let locks: Vec<Value> =
            keys.iter().map(|key| json!({"Key": key, "Session": id.to_string()})).collect();
        assert_eq!(answer, json!({"Locks": locks, "Truncated": truncated}), "{query}");
        let Op::LockedKeys { holders: asked, .. } = server.asked().op else { panic!("{query}") };
        assert_eq!(asked, holders, "{query}");
    }
    for (query, text) in [
        ("session=x", "Invalid session: not a UUID"),
        ("session=x&node=n1", "Cannot specify ?session with ?node"),
        ("limit=0", r#"invalid limit "0": expected a number from 1 to 100000"#),
        ("limit=100001", r#"invalid limit "100001": expected a number from 1 to 100000"#),
        ("limit=-1", r#"invalid limit "-1": expected a number from 1 to 100000"#),
    ] {
        let answer = server.get(&format!("/v1/internal/ui/locks?{query}")).await;
        assert_eq!((answer.status, &*answer.text()), (400, text), "{query}");
    }
}

#[tokio::test]
async fn error_of_a_server_that_does_not_know_the_locks_says_to_upgrade_it() {
    let server = open(|_| Err(RpcError::Protocol("malformed".into()))).await;
    let answer = server.get("/v1/internal/ui/locks").await;
    assert_eq!(answer.status, 500);
    assert!(answer.text().ends_with("if a server runs an older release, upgrade it"));
}

#[tokio::test]
async fn stale_data_is_shown_while_there_is_no_leader() {
    let server = open(|request| match request.consistency {
        Consistency::Stale => script(request),
        _ => Err(RpcError::NoLeader),
    })
    .await;
    for path in ["nodes", "node/n1", "services", "catalog-overview", "locks"] {
        assert_eq!(server.get(&format!("/v1/internal/ui/{path}")).await.status, 200, "{path}");
    }
    let seen = server.get("/v1/internal/ui/nodes?consistent").await;
    assert_eq!(seen.status, 200, "as in Consul, even then");
}

//! Tests of `/v1/coordinate`, and of the parameter `near=`, which sorts results by distance.

use std::sync::Arc;

use model::Name;
use model::row::{CoordinateV1, NodeCoordinateV1};
use model::rpc::{
    Body, Consistency, CoordinateMap, CoordinateUpdate, Op, Request, RpcError, RpcResult,
};

use super::fixture::{config, open, open_with, reply};

const ORIGIN: &str = r#"{"Vec":[0,0,0,0,0,0,0,0],"Error":1.5,"Adjustment":0,"Height":0.00001}"#;

fn row(node: &str, segment: &str) -> NodeCoordinateV1 {
    let coordinate = CoordinateV1::default();
    NodeCoordinateV1 { node: node.into(), segment: segment.into(), coordinate }
}

fn servers(request: &Request) -> RpcResult {
    match &request.op {
        Op::Coordinates => {
            reply(Body::Coordinates(vec![Arc::new(row("n1", "")), Arc::new(row("n1", "a"))]))
        }
        Op::CoordinatesOfNode { node } if **node == *"n1" => {
            reply(Body::Coordinates(vec![Arc::new(row("n1", ""))]))
        }
        Op::CoordinatesOfNode { .. } => reply(Body::Coordinates(vec![])),
        Op::CoordinateMaps if request.consistency == Consistency::Stale => {
            let servers = vec![row("n1", "")];
            reply(Body::CoordinateMaps(vec![CoordinateMap { datacenter: "dc1".into(), servers }]))
        }
        Op::CoordinateUpdate(update) => reply(Body::Bool(&*update.row.node == "n1")),
        _ => Err(RpcError::NotReady),
    }
}

#[tokio::test]
async fn coordinates_are_shown_with_consuls_statuses() {
    let server = open(servers).await;
    let one = |segment| format!(r#"{{"Node":"n1","Segment":"{segment}","Coord":{ORIGIN}}}"#);
    let (plain, other) = (one(""), one("a"));
    for (path, status, text) in [
        ("/v1/coordinate/nodes", 200, format!("[{plain},{other}]")),
        ("/v1/coordinate/nodes?segment=a", 200, format!("[{other}]")),
        ("/v1/coordinate/nodes?segment=", 200, format!("[{plain}]")),
        ("/v1/coordinate/nodes?segment=b", 200, "[]".to_owned()),
        ("/v1/coordinate/node/n1", 200, format!("[{plain}]")),
        ("/v1/coordinate/node/n1?segment=a", 404, String::new()),
        ("/v1/coordinate/node/none", 404, String::new()),
        ("/v1/coordinate/node/", 404, String::new()),
    ] {
        let answer = server.get(path).await;
        assert_eq!((answer.status, answer.text()), (status, text), "{path}");
        assert_eq!(answer.header("x-consul-index"), Some("42"), "{path}");
    }
    let maps = server.get("/v1/coordinate/datacenters").await;
    let text = format!(r#"[{{"Datacenter":"dc1","AreaID":"WAN","Coordinates":[{plain}]}}]"#);
    assert_eq!((maps.status, maps.text()), (200, text));
    assert_eq!(maps.header("x-consul-index"), None);
}

#[tokio::test]
async fn coordinate_of_an_unknown_node_is_no_error() {
    let server = open(servers).await;
    for (node, partition) in [("n1", ""), ("none", r#","Partition":"""#)] {
        let body = format!(r#"{{"Node":"{node}","Segment":"","Coord":{ORIGIN}{partition}}}"#);
        let answer = server.put("/v1/coordinate/update", body).await;
        assert_eq!((answer.status, answer.text()), (200, String::new()));
        let update = CoordinateUpdate { row: row(node, ""), soon: true };
        assert_eq!(server.asked().op, Op::CoordinateUpdate(Box::new(update)));
    }
    for (body, status, text) in [
        (r#"{"Node":"n1","Coord":{"Vec":[1]}}"#, 500, "incompatible coordinate"),
        ("", 400, "Request decode failed: EOF"),
    ] {
        let answer = server.put("/v1/coordinate/update", body).await;
        assert_eq!((answer.status, &*answer.text()), (status, text));
    }
}

#[tokio::test]
async fn near_changes_only_the_order() {
    let server = open(|_| Err(RpcError::NotReady)).await;
    for path in [
        "/v1/catalog/nodes",
        "/v1/catalog/service/web",
        "/v1/catalog/connect/web",
        "/v1/health/service/web",
        "/v1/health/connect/web",
        "/v1/health/checks/web",
        "/v1/health/state/any",
    ] {
        server.get(path).await;
        let plain = server.asked().op;
        for (near, node) in [("n7", "n7"), ("_agent", "own")] {
            server.get(&format!("{path}?near={near}")).await;
            let to: Name = node.into();
            assert_eq!(
                server.asked().op,
                Op::Nearest { to, op: Box::new(plain.clone()) },
                "{path}"
            );
        }
        for query in ["?near=", "?near=&dc=dc1"] {
            server.get(&format!("{path}{query}")).await;
            assert_eq!(server.asked().op, plain, "{path}{query}");
        }
    }
}

#[tokio::test]
async fn coordinates_can_be_disabled() {
    let mut config = config();
    config.disable_coordinates = true;
    let server = open_with(config, vec![], servers).await;
    for (method, path) in [
        ("GET", "/v1/coordinate/datacenters"),
        ("GET", "/v1/coordinate/nodes?wait=x"),
        ("GET", "/v1/coordinate/node/n1"),
        ("PUT", "/v1/coordinate/update"),
    ] {
        let answer = server.send(method, path, "", b"").await;
        assert_eq!(
            (answer.status, &*answer.text()),
            (401, "Coordinate support disabled"),
            "{path}"
        );
    }
    assert_eq!(server.asked_count(), 0);
    server.get("/v1/catalog/nodes?near=n1").await;
    assert_eq!(server.asked().op, Op::Nodes { meta: Default::default() });
}

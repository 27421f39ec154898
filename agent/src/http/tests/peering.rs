//! Tests of `/v1/peerings`.

use model::rpc::Body;

use super::fixture::{open, reply};

#[tokio::test]
async fn list_of_peers_is_empty_and_can_be_waited_for() {
    let server = open(|_| reply(Body::ConnectRoots(None))).await;
    for (query, waits) in [("", false), ("?index=42&wait=20ms", true)] {
        let answer = server.get(&format!("/v1/peerings{query}")).await;
        assert_eq!((answer.status, &*answer.text()), (200, "[]"));
        assert_eq!(answer.header("x-consul-index"), Some("42"));
        assert_eq!(server.asked().min_index.0 > 0, waits);
    }
}

//! Tests of `/v1/snapshot`.

use model::command::Rejection;
use model::rpc::{Body, Consistency, Op, Request, RpcError, RpcResult};

use super::fixture::{open, reply};

fn script(request: &Request) -> RpcResult {
    match (&request.op, request.consistency) {
        (Op::SnapshotRestore, Consistency::Stale) => {
            Err(RpcError::Rejected(Rejection::Other("stale not allowed for restore".to_owned())))
        }
        (Op::SnapshotSave | Op::SnapshotRestore, _) => reply(Body::Done),
        _ => Err(RpcError::NotReady),
    }
}

#[tokio::test]
async fn snapshot_is_streamed_to_the_client() {
    let server = open(script).await;
    for (query, consistency) in [("", Consistency::Default), ("?stale", Consistency::Stale)] {
        let seen = server.get(&format!("/v1/snapshot{query}")).await;
        assert_eq!(seen.status, 200);
        for (name, value) in [
            ("content-type", "application/x-gzip"),
            ("x-consul-index", "42"),
            ("x-consul-knownleader", "true"),
            ("transfer-encoding", "chunked"),
        ] {
            assert_eq!(seen.header(name), Some(value), "{name}");
        }
        let parts: String =
            seen.text().split("\r\n").filter(|line| line.contains(['e', 'w'])).collect();
        assert_eq!(parts, "one,two", "{}", seen.text());
        assert_eq!(
            (server.asked().op, server.asked().consistency),
            (Op::SnapshotSave, consistency)
        );
    }
}

#[tokio::test]
async fn large_archive_is_streamed_to_the_servers() {
    let server = open(script).await;
    let archive: Vec<u8> = (0..20_u32 << 20).map(|n| (n % 251) as u8).collect();
    let seen = server.put("/v1/snapshot", &archive).await;
    assert_eq!((seen.status, &*seen.text()), (200, ""));
    assert_eq!(server.asked().op, Op::SnapshotRestore);
    assert!(server.servers.uploaded() == archive, "another body than was sent");
}

#[tokio::test]
async fn refusals_have_consuls_texts() {
    let server = open(script).await;
    for (method, query, status, text) in [
        ("PUT", "?stale", 500, "stale not allowed for restore"),
        ("PUT", "?dc=nowhere", 500, "No path to datacenter"),
        ("GET", "?dc=nowhere", 500, "No path to datacenter"),
        ("DELETE", "", 405, "method DELETE not allowed"),
    ] {
        let seen = server.send(method, &format!("/v1/snapshot{query}"), "", b"x").await;
        assert_eq!((seen.status, &*seen.text()), (status, text), "{method} {query}");
    }
    assert!(server.servers.uploaded().is_empty());
}

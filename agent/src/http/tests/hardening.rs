//! Tests with malformed requests, slow clients and floods of connections. The server must reject
//! the requests or close the connections, and continue to work.

use std::sync::Arc;
use std::time::Duration;

use model::LogIndex;
use model::row::KvV1;
use model::rpc::{Body, Op};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

use super::fixture::{TestServer, config, open, open_with, reply};

const LEADER: &str = "GET /v1/status/leader HTTP/1.1\r\nHost: x\r\n\r\n";

async fn leader_server() -> TestServer {
    open(|_| reply(Body::Address("a:1".into()))).await
}

async fn is_well(server: &TestServer) {
    let seen = server.get("/v1/status/leader").await;
    assert_eq!((seen.status, &*seen.text()), (200, "\"a:1\""));
}

fn row(key: String, value: Vec<u8>) -> Arc<KvV1> {
    Arc::new(KvV1 {
        key: key.into(),
        value: value.into(),
        flags: 0,
        lock_index: 0,
        session: None,
        version: 1,
        lease: None,
        create_index: LogIndex(1),
        modify_index: LogIndex(1),
    })
}

#[tokio::test]
async fn pipelined_requests_are_answered_in_their_order() {
    let server = open(|request| match &request.op {
        Op::KvGet { key } => {
            reply(Body::KvEntry(Some(row(String::from_utf8_lossy(key).into_owned(), key.to_vec()))))
        }
        _ => reply(Body::Done),
    })
    .await;
    let mut sent = String::new();
    for n in 0..500 {
        let last = if n == 499 { "Connection: close\r\n" } else { "" };
        sent.push_str(&format!("GET /v1/kv/k{n}?raw HTTP/1.1\r\nHost: x\r\n{last}\r\n"));
    }
    let mut stream = TcpStream::connect(server.address).await.expect("listening");
    let (mut read, mut write) = stream.split();
    let mut all = String::new();
    let (sent, read) =
        tokio::join!(write.write_all(sent.as_bytes()), read.read_to_string(&mut all));
    sent.expect("sent");
    read.expect("answered");
    let bodies: Vec<&str> = all
        .split("\r\n\r\n")
        .skip(1)
        .map(|part| part.split("HTTP/1.1").next().unwrap_or_default())
        .collect();
    let wanted: Vec<String> = (0..500).map(|n| format!("k{n}")).collect();
    assert_eq!(bodies, wanted);
}

#[tokio::test]
async fn heads_beyond_their_limits_are_refused() {
    let server = leader_server().await;
    let long = "x".repeat(80 << 10);
    let many = "A: b\r\n".repeat(300);
    for (head, statuses) in [
        (format!("GET /v1/status/leader?{long} HTTP/1.1\r\nHost: x\r\n\r\n"), &[414, 431][..]),
        (format!("GET /v1/status/leader HTTP/1.1\r\nHost: x\r\nA: {long}\r\n\r\n"), &[431]),
        (format!("GET /v1/status/leader HTTP/1.1\r\nHost: x\r\n{many}\r\n"), &[431]),
        ("GET  /v1 HTTP/9.9\r\n\r\n".to_owned(), &[400]),
        ("\0\0\0\0\0\0\r\n\r\n".to_owned(), &[400]),
        ("GET / HTTP/1.1\r\nHost: x\r\nContent-Length: 1, 2\r\n\r\n".to_owned(), &[400]),
        (
            "PUT /v1/kv/a HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n\r\nzz\r\n"
                .to_owned(),
            &[400],
        ),
    ] {
        let mut stream = TcpStream::connect(server.address).await.expect("listening");
        // Ignore an error, because the server may respond and close the connection before it has
        // received everything.
        let _ = stream.write_all(head.as_bytes()).await;
        let mut all = Vec::new();
        let _ = stream.read_to_end(&mut all).await;
        let text = String::from_utf8_lossy(&all);
        let status = text.get(9..12).and_then(|status| status.parse().ok()).unwrap_or(0);
        let named = head.get(..40).unwrap_or(&head);
        assert!(statuses.contains(&status) || all.is_empty(), "{named}: {text}");
    }
    is_well(&server).await;
}

#[tokio::test]
async fn flood_of_connections_is_limited_and_ends_without_a_trace() {
    let mut config = config();
    config.http_access.connections_max = 50;
    let server = open_with(config, vec![], |_| reply(Body::Address("a:1".into()))).await;
    let mut held = Vec::new();
    for _ in 0..50 {
        let mut stream = TcpStream::connect(server.address).await.expect("listening");
        stream.write_all(LEADER.as_bytes()).await.expect("sent");
        assert_eq!(stream.read_u8().await.expect("answered"), b'H');
        held.push(stream);
    }
    for _ in 0..600 {
        let Ok(mut stream) = TcpStream::connect(server.address).await else { continue };
        let _ = stream.write_all(LEADER.as_bytes()).await;
        held.push(stream);
    }
    // Some of the refused clients get a response that gives the reason.
    let mut told = 0;
    for mut stream in held.drain(50..) {
        let mut all = String::new();
        let _ = stream.read_to_string(&mut all).await;
        assert!(all.is_empty() || all.starts_with("HTTP/1.1 429 "), "{all}");
        told += usize::from(all.contains("Retry-After: 1\r\n") && all.contains("its limit"));
    }
    assert!(told > 0);
    drop(held);
    loop {
        let mut stream = TcpStream::connect(server.address).await.expect("listening");
        stream.write_all(LEADER.as_bytes()).await.expect("sent");
        let mut head = [0; 12];
        if stream.read_exact(&mut head).await.is_ok() && &head == b"HTTP/1.1 200" {
            break;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn slow_clients_are_disconnected_and_do_not_delay_others() {
    let server = leader_server().await;
    let mut slow = Vec::new();
    for _ in 0..90 {
        let mut stream = TcpStream::connect(server.address).await.expect("listening");
        stream.write_all(b"GET /v1/status/leader HTTP/1.1\r\nHost: x\r\n").await.expect("sent");
        slow.push(stream);
    }
    is_well(&server).await;
    // Send one header per second. Each header arrives fast enough, but the whole head takes too
    // long.
    for second in 0..30 {
        tokio::time::sleep(Duration::from_secs(1)).await;
        for stream in &mut slow {
            let _ = stream.write_all(format!("X-{second}: y\r\n").as_bytes()).await;
        }
    }
    for mut stream in slow {
        let mut all = Vec::new();
        let _ = stream.read_to_end(&mut all).await;
        assert!(all.is_empty(), "{}", String::from_utf8_lossy(&all));
    }
    is_well(&server).await;
}

#[tokio::test]
async fn unread_body_is_not_taken_for_a_request() {
    let server = leader_server().await;
    let mut stream = TcpStream::connect(server.address).await.expect("listening");
    // The body of the first request looks like a request.
    let body = LEADER;
    let first = format!(
        "PUT /v1/status/leader HTTP/1.1\r\nHost: x\r\nContent-Length: {}\r\n\r\n{body}",
        body.len()
    );
    let second = LEADER.replace("\r\n\r\n", "\r\nConnection: close\r\n\r\n");
    stream.write_all(format!("{first}{second}").as_bytes()).await.expect("sent");
    let mut all = String::new();
    // The connection may be reset, because the server drops unread bytes.
    let _ = stream.read_to_string(&mut all).await;
    assert!(all.starts_with("HTTP/1.1 405 "), "{all}");
    assert!(all.matches("HTTP/1.1 200 ").count() <= 1, "{all}");
}

#[tokio::test]
async fn characters_that_people_type_into_urls_are_accepted() {
    let server = open(|request| match &request.op {
        Op::KvGet { key } => reply(Body::KvEntry(Some(row("k".into(), key.to_vec())))),
        _ => reply(Body::Nodes(vec![])),
    })
    .await;
    for (path, key) in [
        ("/v1/kv/<a>?raw", "<a>"),
        ("/v1/kv/\"a\"?raw", "\"a\""),
        ("/v1/kv/a#b?raw", "a#b"),
        ("/v1/kv/{a|b}^`\\?raw", "{a|b}^`\\"),
        ("/v1/kv/é?raw", "é"),
    ] {
        assert_eq!(server.get(path).await.text(), key, "{path}");
    }
    let seen = server.get("/v1/catalog/nodes?filter=Node==\"<x>\"").await;
    assert_eq!((seen.status, &*seen.text()), (200, "[]"));
}

#[tokio::test]
async fn endpoints_can_be_blocked_and_writes_restricted() {
    let mut config = config();
    config.http_access.block_endpoints = vec!["/v1/session".to_owned(), "/v1/kv/secret".to_owned()];
    config.http_access.allow_write_from = vec!["192.0.2.0/24".parse().expect("a network")];
    let server = open_with(config, vec![], |request| match request.op {
        Op::KvGet { .. } => reply(Body::KvEntry(None)),
        _ => reply(Body::Sessions(vec![])),
    })
    .await;
    const BLOCKED: &str = "Endpoint is blocked by agent configuration";
    for (method, path, status, text) in [
        ("GET", "/v1/session/list", 403, BLOCKED),
        ("GET", "/v1/kv/secret/a", 403, BLOCKED),
        ("GET", "/v1/%6bv/secret", 403, BLOCKED),
        ("POST", "/v1/session/list", 403, BLOCKED),
        ("GET", "/v1/session/list?a=%", 500, ""),
        ("GET", "/v1/kv/a", 404, ""),
        ("PUT", "/v1/kv/a", 403, "Access is restricted"),
        ("DELETE", "/v1/kv/a", 403, "Access is restricted"),
        ("GET", "/v1/catalog/lease/keepalive/x", 403, "Access is restricted"),
        ("POST", "/v1/kv/a", 405, "method POST not allowed"),
        ("OPTIONS", "/v1/kv/a", 200, ""),
    ] {
        let seen = server.send(method, path, "", b"").await;
        assert_eq!((seen.status, &*seen.text()), (status, text), "{method} {path}");
    }
}

#[tokio::test]
async fn large_list_is_encoded_while_it_is_sent() {
    let rows: Vec<_> = (0..3_000).map(|n| row(format!("k{n}"), vec![b'v'; 2_000])).collect();
    let whole = model::api::kv::entries(&rows, &"default".into());
    let few = rows[..3].to_vec();
    let server = open(move |request| match &request.op {
        Op::KvList { prefix } if prefix.is_empty() => reply(Body::KvEntries(rows.clone())),
        _ => reply(Body::KvEntries(few.clone())),
    })
    .await;
    let seen = server.get("/v1/kv/?recurse").await;
    assert_eq!(seen.header("transfer-encoding"), Some("chunked"));
    assert_eq!(seen.header("content-type"), Some("application/json"));
    assert_eq!(seen.header("x-consul-index"), Some("42"));
    let (mut rest, mut body) = (&seen.body[..], Vec::new());
    loop {
        let end = rest.windows(2).position(|two| two == b"\r\n").expect("a length");
        let length = std::str::from_utf8(&rest[..end]).expect("text");
        let length = usize::from_str_radix(length, 16).expect("hexadecimal");
        assert!(length <= 1 << 20, "a part of {length} bytes");
        if length == 0 {
            break;
        }
        body.extend_from_slice(&rest[end + 2..end + 2 + length]);
        rest = &rest[end + 4 + length..];
    }
    assert!(body == whole, "{} bytes, not {}", body.len(), whole.len());
    let seen = server.get("/v1/kv/x?recurse").await;
    assert_eq!(seen.header("transfer-encoding"), None);
}

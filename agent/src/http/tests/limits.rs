use std::time::Duration;

use listener::{Listener, SocketFile};
use model::rpc::{Body, Consistency, Op};
use proptest::prelude::*;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

use super::fixture::{config, open, open_on, open_with, reply};
use crate::config::{Config, HttpListen};

#[tokio::test]
async fn bodies_above_the_limit_are_rejected() {
    let server = open(|_| reply(Body::Bool(true))).await;
    assert_eq!(server.put("/v1/kv/a", vec![b'x'; 1_000]).await.text(), "true");
    let seen = server.put("/v1/kv/a", vec![b'x'; 1_001]).await;
    assert_eq!(seen.status, 413);
    assert!(
        seen.text().starts_with("Request body(1001 bytes) too large, max size: 1000 bytes. See "),
        "{}",
        seen.text()
    );
    let mut chunked = b"PUT /v1/kv/a HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\
        Transfer-Encoding: chunked\r\n\r\n"
        .to_vec();
    for _ in 0..20 {
        chunked.extend_from_slice(b"64\r\n");
        chunked.extend_from_slice(&[b'x'; 100]);
        chunked.extend_from_slice(b"\r\n");
    }
    chunked.extend_from_slice(b"0\r\n\r\n");
    assert_eq!(server.raw(&chunked).await.status, 413);
    // A client that waits for `100 Continue` gets the error before it sends the body.
    let asking = b"PUT /v1/kv/a HTTP/1.1\r\nHost: x\r\nExpect: 100-continue\r\n\
        Content-Length: 99999999\r\n\r\n";
    assert_eq!(server.raw(asking).await.status, 413);
    assert_eq!(server.asked_count(), 1);
}

#[tokio::test]
async fn size_of_a_request_head_is_limited() {
    // Set the limit to 1 MiB, which is also the default.
    let config = Config { http_max_header_bytes: 1 << 20, ..config() };
    let server = open_with(config, vec![], |_| reply(Body::Address("a:1".into()))).await;
    let leader = "/v1/status/leader?";
    let padded = |bytes: usize| format!("{leader}{}", "a".repeat(bytes - leader.len()));
    let params = |count| format!("{leader}{}", vec!["a"; count].join("&"));
    // The count includes the three headers that every request has.
    let headers = |count: usize| "X: y\r\n".repeat(count - 3);
    for (target, headers, status) in [
        (padded(65_534), String::new(), 200),
        (padded(65_535), String::new(), 414),
        (params(1_024), String::new(), 200),
        (params(1_025), String::new(), 500),
        (leader.to_owned(), headers(100), 200),
        (leader.to_owned(), headers(101), 431),
    ] {
        let seen = server.send("GET", &target, &headers, b"").await;
        assert_eq!(seen.status, status, "{} bytes, {} of headers", target.len(), headers.len());
    }
}

#[tokio::test]
async fn connections_of_one_client_are_limited() {
    let mut config = config();
    config.reloadable.http_max_conns_per_client = 1;
    let server = open_with(config, vec![], |_| reply(Body::Address("a:1".into()))).await;
    let mut first = TcpStream::connect(server.address).await.expect("listening");
    first.write_all(b"GET /v1/status/leader HTTP/1.1\r\nHost: x\r\n\r\n").await.expect("sent");
    let mut byte = [0; 1];
    first.read_exact(&mut byte).await.expect("answered");
    let seen = server.get("/v1/status/leader").await;
    assert_eq!(seen.status, 429);
    assert!(seen.text().starts_with("Your IP is issuing too many concurrent connections"));
    drop(first);
    // The server takes a moment to notice that the first connection has ended.
    while server.get("/v1/status/leader").await.status != 200 {
        tokio::task::yield_now().await;
    }
}

#[tokio::test]
async fn waiters_leave_connections_for_other_requests() {
    let mut config = config();
    config.reloadable.http_max_conns_per_client = 32;
    let server = open_with(config, vec![], |_| reply(Body::Nodes(vec![]))).await;
    let request =
        |query: &str| format!("GET /v1/catalog/nodes?{query} HTTP/1.1\r\nHost: x\r\n\r\n");

    let mut waiters = Vec::new();
    for number in 0..30 {
        // The queries differ, so that they share no read.
        let waiting = request(&format!("index=42&n={number}"));
        let mut stream = TcpStream::connect(server.address).await.expect("listening");
        stream.write_all(waiting.as_bytes()).await.expect("sent");
        waiters.push(stream);
    }
    server.servers.waiting().wait_for(|n| *n == waiters.len()).await.expect("parked");

    let one_more = request("index=42");
    let refused = tokio::time::timeout(Duration::from_secs(60), server.raw(one_more.as_bytes()));
    assert_eq!(refused.await.expect("answered and closed").status, 429);
    assert_eq!(server.get("/v1/catalog/nodes?index=0").await.status, 200);
}

#[tokio::test]
async fn disconnect_cancels_a_blocking_read() {
    // The second line break ends the request, so what follows it belongs to a further one.
    for header in
        ["", "Connection: close\r\n", "\r\n", "\r\nGET /v1/status/leader HTTP/1.1\r\nHost: x\r\n"]
    {
        let server = open(|_| reply(Body::Nodes(vec![]))).await;
        let mut stream = TcpStream::connect(server.address).await.expect("listening");
        let request = format!("GET /v1/catalog/nodes?index=42 HTTP/1.1\r\nHost: x\r\n{header}\r\n");
        stream.write_all(request.as_bytes()).await.expect("sent");
        server.servers.waiting().wait_for(|n| *n == 1).await.expect("parked");
        assert_eq!(*server.servers.cancelled().borrow(), 0);
        drop(stream);
        server.servers.cancelled().wait_for(|n| *n == 1).await.expect("cancelled");
    }
}

#[tokio::test]
async fn stopping_agent_ends_blocking_reads() {
    let server = open(|_| reply(Body::Nodes(vec![]))).await;
    let mut stream = TcpStream::connect(server.address).await.expect("listening");
    stream
        .write_all(b"GET /v1/catalog/nodes?index=42 HTTP/1.1\r\nHost: x\r\n\r\n")
        .await
        .expect("sent");
    server.servers.waiting().wait_for(|n| *n == 1).await.expect("parked");
    let stopped = server.tasks.stop_and_wait(Duration::from_secs(10)).await;
    assert_eq!(stopped.unfinished, []);
    let mut all = String::new();
    stream.read_to_string(&mut all).await.expect("closed");
    assert!(all.starts_with("HTTP/1.1 500 ") && all.ends_with("No cluster leader"), "{all}");
    assert!(all.contains("\r\nConnection: close\r\n"), "{all}");
}

#[tokio::test(start_paused = true)]
async fn incomplete_request_head_times_out() {
    let server = open(|_| reply(Body::Address("a:1".into()))).await;
    for bytes in [&b"G"[..], b"GET /v1/status/leader HT"] {
        let mut stream = TcpStream::connect(server.address).await.expect("listening");
        stream.write_all(bytes).await.expect("sent");
        let mut all = Vec::new();
        let before = tokio::time::Instant::now();
        let _ = stream.read_to_end(&mut all).await;
        assert!(before.elapsed() >= Duration::from_secs(9), "{bytes:?}");
        assert!(before.elapsed() < Duration::from_secs(60), "{bytes:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn connection_may_be_idle_between_requests() {
    let server = open(|_| reply(Body::Address("a:1".into()))).await;
    let mut stream = TcpStream::connect(server.address).await.expect("listening");
    for _ in 0..3 {
        stream.write_all(b"GET /v1/status/leader HTTP/1.1\r\nHost: x\r\n\r\n").await.expect("sent");
        let mut seen = Vec::new();
        while !seen.ends_with(b"\"a:1\"") {
            seen.push(stream.read_u8().await.expect("still open"));
        }
        tokio::time::sleep(Duration::from_secs(120)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn missing_body_times_out() {
    let server = open(|_| reply(Body::Bool(true))).await;
    let mut stream = TcpStream::connect(server.address).await.expect("listening");
    stream
        .write_all(b"PUT /v1/kv/a HTTP/1.1\r\nHost: x\r\nContent-Length: 9\r\n\r\nabc")
        .await
        .expect("sent");
    let mut all = String::new();
    stream.read_to_string(&mut all).await.expect("closed");
    assert!(all.starts_with("HTTP/1.1 408 "), "{all}");
    assert_eq!(server.asked_count(), 0);
}

#[tokio::test(start_paused = true)]
async fn client_that_does_not_read_the_response_is_disconnected() {
    const BYTES: usize = 32 << 20;
    let server = open(|_| {
        reply(Body::KvEntry(Some(std::sync::Arc::new(model::row::KvV1 {
            key: bytes::Bytes::from_static(b"a"),
            value: vec![b'x'; BYTES].into(),
            flags: 0,
            lock_index: 0,
            session: None,
            version: 1,
            lease: None,
            create_index: model::LogIndex(1),
            modify_index: model::LogIndex(1),
        }))))
    })
    .await;
    let mut stream = TcpStream::connect(server.address).await.expect("listening");
    stream.write_all(b"GET /v1/kv/a?raw HTTP/1.1\r\nHost: x\r\n\r\n").await.expect("sent");
    tokio::time::sleep(Duration::from_secs(120)).await;
    let mut all = Vec::new();
    let _ = stream.read_to_end(&mut all).await;
    assert!(!all.is_empty() && all.len() < BYTES, "{} bytes", all.len());
}

#[tokio::test]
async fn unix_socket_is_served_and_a_leftover_one_replaced() {
    let dir = tempfile::tempdir().expect("a directory");
    let path = dir.path().join("http.sock");
    let listen = HttpListen::Unix(path.clone());
    drop(Listener::bind(&listen, SocketFile::default()).await.expect("new"));
    let again =
        Listener::bind(&listen, SocketFile::default()).await.expect("left over from a crash");
    assert!(Listener::bind(&listen, SocketFile::default()).await.is_err(), "somebody listens");
    let nowhere = ([127, 0, 0, 1], 0).into();
    let file = SocketFile { user: None, group: None, mode: Some(0o620) };
    let other = dir.path().join("own.sock");
    let _own = Listener::bind(&HttpListen::Unix(other.clone()), file).await.expect("bound");
    use std::os::unix::fs::PermissionsExt as _;
    let mode = std::fs::metadata(&other).expect("there").permissions().mode();
    assert_eq!(mode & 0o777, 0o620, "{mode:o}");
    let server =
        open_on(vec![again], nowhere, config(), vec![], |_| reply(Body::Address("a:1".into())));
    let mut stream = tokio::net::UnixStream::connect(&path).await.expect("listening");
    stream
        .write_all(b"GET /v1/status/leader HTTP/1.1\r\nHost: any\r\nConnection: close\r\n\r\n")
        .await
        .expect("sent");
    let mut all = String::new();
    stream.read_to_string(&mut all).await.expect("answered");
    assert!(all.starts_with("HTTP/1.1 200 ") && all.ends_with("\"a:1\""), "{all}");
    server.tasks.stop_and_wait(Duration::from_secs(10)).await;
    std::fs::remove_file(&path).expect("there");
    std::fs::write(&path, "a file").expect("written");
    assert!(
        Listener::bind(&listen, SocketFile::default()).await.is_err(),
        "a file is not replaced"
    );
}

#[tokio::test]
async fn http2_works_without_upgrade() {
    let server = open(|_| reply(Body::Address("a:1".into()))).await;
    let stream = TcpStream::connect(server.address).await.expect("listening");
    let io = hyper_util::rt::TokioIo::new(stream);
    let executor = hyper_util::rt::TokioExecutor::new();
    let (mut send, connection) =
        hyper::client::conn::http2::handshake(executor, io).await.expect("HTTP/2");
    let driver = async {
        let _ = connection.await;
    };
    let ask = async {
        let request = http::Request::get("http://x/v1/status/leader")
            .body(http_body_util::Empty::<bytes::Bytes>::new())
            .expect("valid");
        let response = send.send_request(request).await.expect("answered");
        assert_eq!(response.status(), 200);
        let body = http_body_util::BodyExt::collect(response.into_body()).await.expect("body");
        assert_eq!(body.to_bytes(), "\"a:1\"");
    };
    tokio::select! {
        () = ask => {}
        () = driver => panic!("the connection ended early"),
    }
}

#[tokio::test]
async fn http2_settings_limit_the_number_of_streams() {
    let server = open(|_| reply(Body::Address("a:1".into()))).await;
    let mut stream = TcpStream::connect(server.address).await.expect("listening");
    // Both sides of an HTTP/2 connection first send their settings (RFC 9113 §3.4). The client's
    // settings are empty.
    let preface = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0";
    stream.write_all(preface).await.expect("sent");
    let mut head = [0; 9];
    stream.read_exact(&mut head).await.expect("a frame");
    assert_eq!(head[3], 4, "SETTINGS");
    let mut settings = vec![0; usize::from(head[2])];
    stream.read_exact(&mut settings).await.expect("its settings");
    let streams = settings.chunks(6).find(|setting| setting[..2] == [0, 3]);
    assert_eq!(streams.map(|setting| &setting[2..]), Some(&16_384_u32.to_be_bytes()[..]));
}

#[tokio::test]
async fn discovery_max_stale_applies_only_to_catalog_and_health() {
    let mut config = config();
    config.discovery_max_stale = Duration::from_secs(1);
    let server = open_with(config, vec![], |request| match request.op {
        Op::KvGet { .. } => reply(Body::KvEntry(None)),
        _ => reply(Body::Nodes(vec![])),
    })
    .await;
    for (path, consistency) in [
        ("/v1/catalog/nodes", Consistency::Stale),
        ("/v1/catalog/nodes?leader", Consistency::Default),
        ("/v1/catalog/nodes?consistent", Consistency::Consistent),
        ("/v1/kv/a", Consistency::Default),
    ] {
        server.get(path).await;
        assert_eq!(server.asked().consistency, consistency, "{path}");
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    /// Whatever the path, query and body are, the server answers and does not panic.
    #[test]
    fn nothing_sent_makes_it_panic(
        path in "/v1/(kv|catalog/service|health/service|session/info|catalog/register)/[!-~]{0,20}",
        query in "[!-~]{0,30}",
        body in proptest::collection::vec(any::<u8>(), 0..60),
        method in prop_oneof![Just("GET"), Just("PUT"), Just("DELETE")],
    ) {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()
            .expect("a runtime");
        runtime.block_on(async {
            let server = open(|_| reply(Body::Done)).await;
            let seen = server.send(method, &format!("{path}?{query}"), "", &body).await;
            assert!((200..600).contains(&seen.status));
        });
    }

    #[test]
    fn no_body_makes_the_decoders_panic(body in proptest::collection::vec(any::<u8>(), 0..80)) {
        if let Ok(value) = model::api::input::first_value(&body) {
            let _ = model::api::registration::register(&value);
            let _ = model::api::registration::deregister(&value);
            let _ = model::api::kv::new_session(Some(&value), "n");
        }
    }
}

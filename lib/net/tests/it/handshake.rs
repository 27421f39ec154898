//! Tests of the handshake: which connections are accepted, and how all others are rejected.

use std::time::Duration;

use bytes::Bytes;
use net::{Channel, HandshakeRefusal, Limits, NetError, NodeRole};
use rt::Tasks;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

use crate::fake::{LONG, Server, echo, identity, pool, pool_as, streams};

#[tokio::test]
async fn a_refusal_says_why() {
    let server = Server::start(echo()).await;
    let tasks = Tasks::new();
    let mut foreign = identity(2, NodeRole::Server);
    foreign.datacenter = "dc2".into();
    let cases = [
        (foreign, Channel::Snapshot, HandshakeRefusal::Datacenter { theirs: "dc1".into() }),
        (
            identity(3, NodeRole::Client),
            Channel::RaftControl,
            HandshakeRefusal::Role { role: NodeRole::Client, channel: Channel::RaftControl },
        ),
    ];
    for (us, channel, wanted) in cases {
        let pool = pool_as(us, Limits::default(), &tasks);
        // The second call fails without a new connection, because the pool remembers that the peer
        // rejected the handshake.
        for _ in 0..2 {
            match pool.call(server.address, channel, 1, Bytes::new(), LONG).await {
                Err(NetError::Refused { reason, .. }) => assert_eq!(reason, wanted),
                other => panic!("{other:?}"),
            }
        }
    }
}

/// Returns the first bytes that a pool sends: its part of the handshake.
async fn introduction() -> Vec<u8> {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
    let address = listener.local_addr().expect("bound");
    let tasks = Tasks::new();
    let call = pool(&tasks).call(address, Channel::Rpc, 1, Bytes::new(), LONG);
    let reading = async {
        let (mut socket, _) = listener.accept().await.expect("a connection");
        let mut head = [0; 8];
        socket.read_exact(&mut head).await.expect("a head");
        let mut body = vec![0; usize::from(u16::from_be_bytes([head[6], head[7]]))];
        socket.read_exact(&mut body).await.expect("a body");
        [&head[..], &body].concat()
    };
    tokio::select! {
        answer = call => panic!("answered: {answer:?}"),
        bytes = reading => bytes,
    }
}

/// Sends bytes, closes this side's direction of the connection, and returns everything that the
/// server sends.
async fn exchange(server: &Server, bytes: &[u8]) -> Vec<u8> {
    let mut socket = TcpStream::connect(server.address).await.expect("connected");
    socket.write_all(bytes).await.expect("sent");
    socket.shutdown().await.expect("half closed");
    rest(socket).await
}

/// Sends bytes without closing this side's direction of the connection. Returns everything that the
/// server sends until it closes the connection.
async fn provoke(server: &Server, bytes: &[u8]) -> Vec<u8> {
    let mut socket = TcpStream::connect(server.address).await.expect("connected");
    socket.write_all(bytes).await.expect("sent");
    rest(socket).await
}

async fn rest(mut socket: TcpStream) -> Vec<u8> {
    let mut answer = Vec::new();
    // The server may also end the connection with a reset.
    let _ = tokio::time::timeout(LONG, socket.read_to_end(&mut answer)).await.expect("closed");
    answer
}

#[tokio::test]
async fn other_protocols_and_other_versions_get_a_reason() {
    let server = Server::start(echo()).await;
    let good = introduction().await;
    assert_eq!(good[..6], *b"MSTR\x02\x02");
    let accepted = exchange(&server, &good).await;
    assert!(!accepted.is_empty());
    for bytes in [&b"GET / HTTP/1.1\r\n\r\n"[..], b"\x00"] {
        assert!(provoke(&server, bytes).await.starts_with(b"HTTP/1.0 400"), "{bytes:?}");
    }
    assert_eq!(provoke(&server, b"MSTX\x01\x01\x00\x00").await, b"");
    let changed = |at: usize, to: u8| {
        let mut bytes = good.clone();
        bytes[at] = to;
        bytes
    };
    // Invalid handshakes: a version that is too new, one that is too old, a truncated body, and a
    // body that is too long.
    let mut newer = changed(4, 3);
    newer[5] = 4;
    for bytes in [newer, changed(5, 1), changed(7, 5), changed(6, 0xff), changed(8, 99)] {
        let refused = provoke(&server, &bytes).await;
        assert!(!refused.is_empty() && refused != accepted, "{bytes:?}");
    }
    assert!(
        pool(&Tasks::new()).call(server.address, Channel::Rpc, 1, Bytes::new(), LONG).await.is_ok()
    );
}

#[tokio::test]
async fn a_silent_connection_is_closed() {
    let limits = Limits { handshake_timeout: Duration::from_millis(50), ..Limits::default() };
    let server = Server::with(echo(), limits).await;
    let mut socket = TcpStream::connect(server.address).await.expect("connected");
    let read = tokio::time::timeout(LONG, socket.read_u8()).await.expect("closed");
    assert!(read.is_err());
}

#[tokio::test]
async fn invalid_frames_after_the_handshake_close_the_connection() {
    let server = Server::start(echo()).await;
    let good = introduction().await;
    let accepted = exchange(&server, &good).await;
    let call = b"\0\0\0\x0d\x01\0\0\0\x01\0\x01\0\0\0\x09hi";
    let answer = exchange(&server, &[&good[..], call].concat()).await;
    assert_eq!(answer[accepted.len()..], *b"\0\0\0\x07\x02\0\0\0\x01hi");
    let frames: [&[u8]; 5] = [
        b"\xff\xff\xff\xff",
        b"\0\0\0\x01\x01",
        b"\0\0\0\x05\x63\0\0\0\x01",
        b"\0\0\0\x05\x02\0\0\0\x01",
        b"\0\0\0\x06\x04\0\0\0\x01\0",
    ];
    for frame in frames {
        let answer = provoke(&server, &[&good[..], frame].concat()).await;
        assert_eq!(answer, accepted, "{frame:?}");
    }
}

#[tokio::test]
async fn a_peer_that_breaks_the_rules_of_streams_is_closed() {
    let limits = Limits { stream_window_bytes: 100, ..Limits::default() };
    let server = Server::with(streams(|_, _| Box::pin(std::future::pending())), limits).await;
    let good = introduction().await;
    let accepted = exchange(&server, &good).await;
    let open = &b"\0\0\0\x0b\x05\0\0\0\x01\0\x01\0\0\xff\xff"[..];
    let data = &b"\0\0\0\x05\x06\0\0\0\x01"[..];
    let cases: [&[&[u8]]; 2] = [
        // The second frame opens a stream with an id that is already in use.
        &[&good, open, open],
        // Two empty messages use up the flow-control window, and the third message exceeds it.
        &[&good, open, data, data, data],
    ];
    for case in cases {
        assert_eq!(provoke(&server, &case.concat()).await, accepted, "{case:?}");
    }
    // Frames that grant credit, contain data or end a stream may arrive after the stream is over.
    // The server ignores them.
    let late =
        b"\0\0\0\x09\x08\0\0\0\x07\0\0\0\x01\0\0\0\x05\x06\0\0\0\x07\0\0\0\x05\x07\0\0\0\x07";
    let call = b"\0\0\0\x0d\x01\0\0\0\x01\0\x01\0\0\0\x09hi";
    let answer = exchange(&server, &[&good[..], late, call].concat()).await;
    assert_eq!(answer[accepted.len()..], *b"\0\0\0\x07\x02\0\0\0\x01hi");
}

#[tokio::test]
async fn a_server_with_another_protocol_is_an_error() {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
    let address = listener.local_addr().expect("bound");
    let tasks = Tasks::new();
    let call = pool(&tasks).call(address, Channel::Rpc, 1, Bytes::new(), LONG);
    let (failed, ()) = tokio::join!(call, async {
        let (mut socket, _) = listener.accept().await.expect("a connection");
        socket.write_all(b"HTTP/1.1 400 Bad Request\r\n\r\n").await.expect("sent");
    });
    assert!(matches!(failed, Err(NetError::Connect { .. })), "{failed:?}");
}

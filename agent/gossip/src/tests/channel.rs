//! Frames between two real sockets, encrypted and plain.

use std::io;
use std::time::Duration;

use model::gossip::keyring::GossipKey;
use tokio::io::AsyncWriteExt as _;
use tokio::net::{TcpListener, TcpStream};

use crate::config::PoolSecurity;
use crate::io::channel::{HandshakeParams, PeerStream};
use crate::io::stream::{IoStepResult, dial};
use crate::keyring::handshake::{EncryptionSettings, HandshakeError, RECORD_MAX};
use crate::wire::exchange::{HelloRefusal, RefusalKind};

fn params(keys: &[u8], verify: bool) -> HandshakeParams {
    let security = PoolSecurity {
        keys: keys.iter().map(|n| GossipKey::new(&[*n; 24]).expect("24 bytes")).collect(),
        verify_incoming: verify,
        verify_outgoing: verify,
        ..PoolSecurity::default()
    };
    let terms = EncryptionSettings::new(&security);
    HandshakeParams { terms, nonce: [keys.len() as u8; 16], source: [0; 4].into() }
}

/// Performs the handshake between two nodes, and returns both results.
async fn meet(
    dialer: &HandshakeParams,
    other: &HandshakeParams,
) -> (io::Result<PeerStream>, io::Result<PeerStream>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("bound");
    let to = listener.local_addr().expect("an address");
    let accept = async {
        let (stream, _) = listener.accept().await?;
        PeerStream::accept(stream, other).await
    };
    let connect = async {
        let mut channel = PeerStream::connect(to, dialer).await?;
        // An unencrypted stream has no handshake, so the other side recognises it by its first
        // frame.
        channel.write_frame(b"hello").await?;
        Ok(channel)
    };
    tokio::join!(connect, accept)
}

#[tokio::test]
async fn frames_of_every_size_come_through_both_ways() {
    for params in [params(&[1], true), params(&[], true)] {
        let (dialer, other) = meet(&params, &params).await;
        let (mut dialer, mut other) = (dialer.expect("connected"), other.expect("accepted"));
        assert_eq!(dialer.is_sealed(), !params.terms.ring.is_empty());
        assert_eq!(other.read_frame(5).await.expect("a frame"), b"hello");
        for size in [0, 1, RECORD_MAX - 5, RECORD_MAX - 4, RECORD_MAX - 3, RECORD_MAX * 3 + 7] {
            let body: Vec<u8> = (0..size).map(|i| i as u8).collect();
            let (sent, got) = tokio::join!(dialer.write_frame(&body), other.read_frame(size));
            assert!(sent.is_ok() && got.expect("a frame") == body, "{size}");
            let (sent, got) = tokio::join!(other.write_frame(&body), dialer.read_frame(size));
            assert!(sent.is_ok() && got.expect("a frame") == body, "{size} back");
        }
        dialer.write_frame(b"too long").await.expect("sent");
        let error = other.read_frame(7).await.expect_err("one byte more than allowed");
        assert_eq!(error.to_string(), "frame is too long");
        drop(dialer);
        assert!(other.read_frame(7).await.is_err(), "cut off");
    }
}

#[tokio::test]
async fn both_sides_learn_that_their_keys_differ() {
    let why = |result: io::Result<PeerStream>| {
        let error = result.expect_err("no session");
        *error
            .get_ref()
            .and_then(|inner| inner.downcast_ref::<HandshakeError>())
            .expect("the reason")
    };
    for (dialer, other, wanted) in [
        (params(&[1], true), params(&[2], true), HandshakeError::WrongKey),
        (params(&[1], true), params(&[], true), HandshakeError::OneSided),
    ] {
        let (dialer, other) = meet(&dialer, &other).await;
        assert_eq!((why(dialer), why(other)), (wanted, wanted));
    }
}

#[tokio::test]
async fn a_plain_stream_is_taken_only_while_that_is_allowed() {
    let (dialer, other) = meet(&params(&[], true), &params(&[1], false)).await;
    assert!(dialer.is_ok() && !other.expect("taken").is_sealed());
    let (dialer, other) = {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("bound");
        let to = listener.local_addr().expect("an address");
        let accept = async {
            let (stream, _): (TcpStream, _) = listener.accept().await?;
            PeerStream::accept(stream, &params(&[1], true)).await
        };
        let connect = async {
            let mut channel = PeerStream::connect(to, &params(&[], true)).await?;
            channel.write_frame(b"hello").await?;
            channel.read_frame(1_000).await
        };
        tokio::join!(connect, accept)
    };
    let refusal = HelloRefusal::decode(&dialer.expect("a refusal")).expect("readable");
    assert_eq!(refusal.kind, RefusalKind::WrongKey);
    assert!(refusal.text.starts_with("wrong gossip key") && other.is_err());
}

#[tokio::test]
async fn an_http_server_is_recognised_although_it_closes_before_all_is_sent() {
    // No socket buffers this much, so sending fails.
    let large = 32 << 20;
    for (hello, state) in [(large, 1), (1, large)] {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("bound");
        let to = listener.local_addr().expect("an address");
        let refusing = async {
            let (mut stream, _) = listener.accept().await.expect("a connection");
            stream.readable().await.expect("the first bytes");
            stream.write_all(b"HTTP/1.1 400 Bad Request\r\n\r\n").await.expect("sent");
        };
        let limit = Duration::from_secs(60);
        let dialing = dial(1, to, vec![0; hello], vec![0; state], params(&[], true), limit);
        let (IoStepResult::Dialed { answer, .. }, ()) = tokio::join!(dialing, refusing) else {
            panic!("the result of another step");
        };
        assert_eq!(answer, Err(HandshakeError::Foreign.to_string()));
    }
}

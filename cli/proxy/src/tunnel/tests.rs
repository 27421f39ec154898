//! Tests of tunnels and handshakes, over real sockets.

use std::net::IpAddr;
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, Mutex};

use model::connect::TrustedRoots;
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, IsCa, KeyPair, SanType};
use rt::Clock;
use rustls::HandshakeKind;
use rustls::client::Resumption;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, DuplexStream, duplex};
use tokio::net::TcpListener;
use tokio_rustls::{TlsAcceptor, TlsConnector};

use super::*;
use crate::identity::MeshTls;
use crate::tickets::TicketStore;

const WEB: &str = "spiffe://t.consul/ns/default/dc/dc1/svc/web";

/// Returns settings with a new root, and a leaf that has these URIs.
fn settings(uris: &[&str]) -> MeshTls {
    let mut root = CertificateParams::default();
    root.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let root =
        CertifiedIssuer::self_signed(root, KeyPair::generate().expect("a key")).expect("a root");
    let (mut leaf, key) = (CertificateParams::default(), KeyPair::generate().expect("a key"));
    let name = |uri: &&str| SanType::URI((*uri).try_into().expect("ASCII"));
    leaf.subject_alt_names = uris.iter().map(name).collect();
    let leaf = leaf.signed_by(&key, &root).expect("a leaf");
    let roots = TrustedRoots { trust_domain: "t.consul".into(), roots: vec![root.pem().into()] };
    let mut tls = MeshTls::new(&roots, &leaf.pem(), &key.serialize_pem()).expect("usable");
    tls.client.resumption = Resumption::store(Arc::new(TicketStore::default()));
    tls
}

/// Returns the client's and the server's end of a connection.
async fn handshake(client: &MeshTls, server: &MeshTls) -> io::Result<[(TcpStream, Connection); 2]> {
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let socket = TcpStream::connect(listener.local_addr()?).await?;
    let name = IpAddr::from([0_u8; 4]).into();
    let (client, server) = tokio::try_join!(
        TlsConnector::from(Arc::new(client.client.clone())).connect(name, socket),
        TlsAcceptor::from(Arc::clone(&server.server)).accept(listener.accept().await?.0),
    )?;
    let (client, server) = (client.into_inner(), server.into_inner());
    Ok([(client.0, client.1.into()), (server.0, server.1.into())])
}

/// Returns a tunnel, and the program's end of it. That end is slow, because its buffer is small.
fn tunnel((socket, tls): (TcpStream, Connection)) -> (Tunnel, DuplexStream) {
    let (near, far) = duplex(5_000);
    (Tunnel::new(socket, tls, Box::new(near)), far)
}

#[tokio::test]
async fn bytes_and_the_end_of_each_direction_arrive_and_the_session_is_resumed() {
    let tls = settings(&[WEB]);
    for (kind, length) in [(HandshakeKind::Full, 3_000_000_u32), (HandshakeKind::Resumed, 0)] {
        let ends = handshake(&tls, &tls).await.expect("a handshake");
        for (_, end) in &ends {
            assert_eq!(end.handshake_kind(), Some(kind));
            let peer = tls.peer(end.peer_certificates(), &Clock::system()).expect("a service");
            assert_eq!(peer.to_string(), WEB);
            let far_future = Clock::with_wall(Arc::new(AtomicU64::new(1 << 60)));
            let late = tls.peer(end.peer_certificates(), &far_future);
            assert_eq!(late, Err("its certificate has expired".to_owned()));
        }
        let [(outbound, mut client), (inbound, mut service)] = ends.map(tunnel);
        let sent: Vec<u8> = (0..length).map(|at| (at % 251) as u8).collect();
        let mut received = Vec::new();
        let calling = async {
            client.write_all(&sent).await?;
            client.shutdown().await?;
            client.read_to_end(&mut received).await
        };
        // The service answers only after the end of the request.
        let serving = async {
            let mut request = Vec::new();
            service.read_to_end(&mut request).await?;
            service.write_all(&request).await?;
            service.shutdown().await
        };
        let results = Mutex::new(Vec::new());
        let on_result = |is_ok| rt::lock(&results).push(is_ok);
        let (called, served, (), ()) =
            tokio::join!(calling, serving, outbound.run(&on_result), inbound.run(&|_| {}));
        assert!(called.is_ok() && served.is_ok() && received == sent, "{called:?} {served:?}");
        assert_eq!(*rt::lock(&results), [true]);
    }
}

#[tokio::test]
async fn connection_that_breaks_before_an_answer_is_a_failure() {
    let tls = settings(&[WEB]);
    for junk in [&b""[..], b"this is no record of TLS"] {
        let [near, (mut socket, _)] = handshake(&tls, &tls).await.expect("a handshake");
        socket.write_all(junk).await.expect("written");
        let _open = (!junk.is_empty()).then_some(socket);
        let ((outbound, mut client), results) = (tunnel(near), Mutex::new(Vec::new()));
        outbound.run(&|is_ok| rt::lock(&results).push(is_ok)).await;
        assert_eq!(*rt::lock(&results), [false]);
        assert_eq!(client.read(&mut [0]).await.expect("the end"), 0);
    }
}

#[tokio::test]
async fn only_a_half_closed_connection_ends_when_it_is_idle() {
    let tls = settings(&[WEB]);
    let [near, _far] = handshake(&tls, &tls).await.expect("a handshake");
    let (outbound, mut client) = tunnel(near);
    tokio::time::pause();
    let mut running = std::pin::pin!(outbound.run(&|_| {}));
    assert!(tokio::time::timeout(HALF_CLOSED_MAX * 10, &mut running).await.is_err());
    client.shutdown().await.expect("closed");
    assert!(tokio::time::timeout(HALF_CLOSED_MAX * 10, running).await.is_ok());
}

#[tokio::test]
async fn peer_needs_our_root_and_one_uri_of_a_service_in_our_trust_domain() {
    let error = handshake(&settings(&[WEB]), &settings(&[WEB])).await.err();
    assert!(error.is_some_and(|error| tls::find_error(&error).is_some()));

    let agent = settings(&["spiffe://t.consul/agent/client/dc/dc1/id/n"]);
    assert!(handshake(&agent, &agent).await.is_err(), "an agent's certificate serves no tunnel");

    for (uris, wanted) in [
        (&[][..], "its certificate must have exactly one URI"),
        (&[WEB, WEB], "its certificate must have exactly one URI"),
        (&["spiffe://t.consul/agent/server/dc/dc1"], "is not a valid Service identifier"),
        (&["spiffe://u.consul/ns/default/dc/dc1/svc/web"], "is not in the trust domain t.consul"),
    ] {
        let tls = settings(uris);
        let [_, (_, server)] = handshake(&tls, &tls).await.expect("a handshake");
        let error = tls.peer(server.peer_certificates(), &Clock::system()).expect_err("refused");
        assert!(error.ends_with(wanted), "{error}");
    }
}

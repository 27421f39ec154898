//! Tests what a peer without a certificate may do on a server that requires certificates and issues
//! them.

use model::NodeId;
use support::certificates::Authority;
use tls::{RpcTls, Settings};
use tokio::io::AsyncWriteExt as _;
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::TlsConnector;

use super::*;
use crate::handshake::{self, PROTOCOL_CERTIFICATE, PROTOCOL_TLS};
use crate::{Channel, Identity, NodeRole, PeerPolicy};

/// Opens a connection for `channel`, with `protocol` as its first byte and without a certificate.
/// Returns the results of the server and of the client.
async fn open_as_newcomer(
    server: &RpcTls,
    agent: &RpcTls,
    role: NodeRole,
    protocol: u8,
    channel: Channel,
) -> (Result<Channel, HandshakeError>, Result<(), HandshakeError>) {
    let identity = |role| Identity {
        node_id: NodeId([1; 16]),
        role,
        datacenter: "dc1".to_owned(),
        state_version: model::command::STATE_VERSION,
    };
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let address = listener.local_addr().expect("bound");
    let accepting = async {
        let (socket, source) = listener.accept().await?;
        let us = &identity(NodeRole::Server);
        let policy = &PeerPolicy::default();
        let rules = AcceptRules { us, lineage: None, tls: server, policy, source: source.ip() };
        let (hello, _, connection) = accept(socket, rules).await?;
        drop(connection);
        Ok(hello.channel)
    };
    let opening = async {
        let mut socket = TcpStream::connect(address).await?;
        socket.write_u8(protocol).await?;
        let (config, name) = agent.newcomer_connector("dc1").expect("it requests a certificate");
        let mut stream = TlsConnector::from(config).connect(name, socket).await?;
        handshake::open(&mut stream, &identity(role), channel).await.map(drop)
    };
    tokio::join!(accepting, opening)
}

#[tokio::test]
async fn peers_without_a_certificate_can_only_request_one() {
    let dir = tempfile::tempdir().expect("a directory");
    let authority = Authority::new(dir.path(), "ca");
    let own = authority.issue("server.dc1.consul");
    let trusting = Settings { ca_file: Some(authority.file.clone()), ..Settings::default() };
    let load = |settings: &Settings| RpcTls::load(settings, "consul").expect("valid");
    let strict = Settings {
        cert_file: Some(own.certificate),
        key_file: Some(own.key),
        verify_incoming: true,
        issues_certificates: true,
        ..trusting.clone()
    };
    let agent =
        load(&Settings { requests_certificate: true, verify_server_hostname: true, ..trusting });
    let issuing = load(&strict);
    let closed = load(&Settings { issues_certificates: false, ..strict });
    for (server, role, protocol, channel, accepted) in [
        (&issuing, NodeRole::Client, PROTOCOL_CERTIFICATE, Channel::Certificate, true),
        (&issuing, NodeRole::Client, PROTOCOL_CERTIFICATE, Channel::Rpc, false),
        (&issuing, NodeRole::Server, PROTOCOL_CERTIFICATE, Channel::Rpc, false),
        (&issuing, NodeRole::Server, PROTOCOL_CERTIFICATE, Channel::RaftLog, false),
        (&issuing, NodeRole::Client, PROTOCOL_TLS, Channel::Certificate, false),
        (&issuing, NodeRole::Client, PROTOCOL_TLS, Channel::Rpc, false),
        (&closed, NodeRole::Client, PROTOCOL_CERTIFICATE, Channel::Certificate, false),
    ] {
        let (at_server, at_agent) = open_as_newcomer(server, &agent, role, protocol, channel).await;
        assert_eq!(at_server.is_ok(), accepted, "{role:?} {protocol} {channel:?}: {at_server:?}");
        assert_eq!(at_agent.is_ok(), accepted, "{role:?} {protocol} {channel:?}: {at_agent:?}");
    }
}

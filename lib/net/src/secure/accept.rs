//! Starts a connection as the accepting side, and decides whether the peer may connect.

use std::net::IpAddr;
use std::sync::Arc;

use rt::net::{PortKind, TcpStream};
use tls::RpcTls;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio_rustls::TlsAcceptor;
use tokio_rustls::rustls::ServerConfig;
use tokio_rustls::rustls::pki_types::CertificateDer;

use super::{explained, explained_by_key, key_proof, wrong_key};
use crate::connection::{Connection, Transport};
use crate::handshake::{
    self, HandshakeError, Hello, HelloResponse, PROTOCOL_CERTIFICATE, PROTOCOL_KEY, PROTOCOL_PLAIN,
    PROTOCOL_TLS, WRONG_VERSION,
};
use crate::old_members::is_too_old;
use crate::policy::PeerProof;
use crate::{Channel, HandshakeRefusal, Identity, LineageV1, NodeRole, PeerPolicy};

/// The fatal alert `access_denied` (RFC 8446 §6). A server without a certificate or a key sends it to a
/// client that starts TLS, so that the client's TLS handshake fails.
const ACCESS_DENIED: [u8; 7] = [21, 3, 3, 0, 2, 2, 49];

const NO_CERTIFICATE: &str =
    "it uses TLS, but this server has no certificate; set cert_file and key_file";

/// What decides about one connection.
pub(crate) struct AcceptRules<'a> {
    pub(crate) us: &'a Identity,
    pub(crate) lineage: Option<LineageV1>,
    pub(crate) tls: &'a RpcTls,
    pub(crate) policy: &'a PeerPolicy,
    /// The address of the peer.
    pub(crate) source: IpAddr,
}

/// What a peer has shown so far.
struct PeerEvidence {
    /// The first byte of the connection.
    protocol: u8,
    /// Its certificate with the chain, if this server has asked for one.
    certificates: Vec<CertificateDer<'static>>,
    key: Option<PeerProof>,
}

/// Reads the introduction of the peer, checks it and responds.
pub(crate) async fn accept(
    socket: TcpStream,
    rules: AcceptRules<'_>,
) -> Result<(Hello, PeerProof, Connection), HandshakeError> {
    let mut socket = Transport::Socket(Some(socket));
    let protocol = socket.read_u8().await?;

    let mut stream = start_outer_tls(socket, protocol, rules.tls).await?;
    let mut evidence = PeerEvidence { protocol, certificates: stream.shown().to_vec(), key: None };
    let mut next = match stream {
        Transport::Socket(_) => protocol,
        Transport::Tls(_) => stream.read_u8().await.map_err(|cause| explained(cause.into()))?,
    };

    // The second round is for a peer that was asked for its key.
    let mut was_asked = false;
    loop {
        if next == PROTOCOL_KEY {
            let keys = rules.policy.keys();
            let started = start_tls(stream, keys.acceptor(), wrong_key()).await;
            stream = started.map_err(explained_by_key)?;
            evidence.key = Some(key_proof(&keys, &stream)?);
            next = stream.read_u8().await?;
        }
        if next != PROTOCOL_PLAIN {
            rt::wrong_port::respond(&mut stream, "the RPC of Muster's agents").await;
            return Err(HandshakeError::Protocol(next));
        }

        let mut proof = PeerProof::Lasting;
        let admitted = async {
            let hello = handshake::read_hello(&mut stream).await?;
            proof = rules.admit(&hello, &evidence)?;
            Ok(hello)
        };
        match admitted.await {
            Err(HandshakeError::Refused(HandshakeRefusal::KeyRequired)) if !was_asked => {}
            admitted => {
                let hello = handshake::respond(&mut stream, rules.us, rules.lineage, admitted);
                return Ok((hello.await?, proof, stream.into_connection()?));
            }
        }

        was_asked = true;
        handshake::send(&mut stream, &HelloResponse::Refused(HandshakeRefusal::KeyRequired))
            .await?;
        next = stream.read_u8().await.map_err(|_| HandshakeRefusal::KeyRequired)?;
    }
}

impl AcceptRules<'_> {
    fn admit(&self, hello: &Hello, evidence: &PeerEvidence) -> Result<PeerProof, HandshakeError> {
        let Self { policy, source, .. } = *self;
        policy.check_machine(source).map_err(HandshakeRefusal::PublicSource)?;
        self.check_certificate(hello, evidence)?;
        if is_too_old(hello.state_version) {
            return Err(WRONG_VERSION.into());
        }

        if let Some(key) = &evidence.key {
            return Ok(key.clone());
        }
        if !evidence.certificates.is_empty() {
            return Ok(PeerProof::Lasting);
        }

        if policy.requires_key() {
            return Err(HandshakeRefusal::KeyRequired.into());
        }
        if !policy.sources.admits(source) {
            let text = policy.sources.refusal(source, PortKind::Cluster);
            return Err(HandshakeRefusal::PublicSource(text).into());
        }
        Ok(PeerProof::Lasting)
    }

    /// Checks whether the peer's certificate, or the lack of one, allows its role and its channel. A
    /// gossip key does not count here, because client agents have it too.
    fn check_certificate(
        &self,
        hello: &Hello,
        evidence: &PeerEvidence,
    ) -> Result<(), HandshakeRefusal> {
        let Hello { role, channel, ref datacenter, .. } = *hello;
        let shown = &evidence.certificates;
        let may_be_server =
            || !self.tls.is_agent(shown) && self.tls.may_be_server(shown.first(), datacenter);

        match evidence.protocol {
            PROTOCOL_TLS if role == NodeRole::Client || may_be_server() => Ok(()),
            PROTOCOL_TLS => {
                Err(HandshakeRefusal::ServerCertificate { name: self.tls.server_name(datacenter) })
            }
            // The client has shown no certificate, so it may only request one.
            PROTOCOL_CERTIFICATE if channel == Channel::Certificate => Ok(()),
            PROTOCOL_CERTIFICATE => Err(HandshakeRefusal::Role { role, channel }),
            _ if self.tls.rejects_plain() => Err(HandshakeRefusal::TlsRequired),
            _ => Ok(()),
        }
    }
}

/// Starts TLS with this server's certificate, if the first byte asks for it.
async fn start_outer_tls(
    socket: Transport,
    protocol: u8,
    tls: &RpcTls,
) -> Result<Transport, HandshakeError> {
    let config = match protocol {
        PROTOCOL_TLS => tls.acceptor(),
        // Its client explains a closed connection.
        PROTOCOL_CERTIFICATE => {
            Some(tls.newcomer_acceptor().ok_or(HandshakeError::Protocol(protocol))?)
        }
        _ => return Ok(socket),
    };
    let missing = HandshakeError::Tls(NO_CERTIFICATE.to_owned());
    start_tls(socket, config.cloned(), missing).await.map_err(explained)
}

/// Performs a TLS handshake. Without a configuration, refuses the client and returns `missing`.
async fn start_tls(
    mut below: Transport,
    config: Option<Arc<ServerConfig>>,
    missing: HandshakeError,
) -> Result<Transport, HandshakeError> {
    let Some(config) = config else {
        below.write_all(&ACCESS_DENIED).await?;
        handshake::finish(&mut below).await;
        return Err(missing);
    };

    match TlsAcceptor::from(config).accept(below).into_fallible().await {
        Ok(stream) => Ok(Transport::Tls(Box::new(stream.into()))),
        Err((cause, mut below)) => {
            // The TLS library has already sent an alert, which tells the peer why TLS failed.
            handshake::finish(&mut below).await;
            Err(cause.into())
        }
    }
}

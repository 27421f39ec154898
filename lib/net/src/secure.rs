//! Starts a connection as either side: first TLS if the settings ask for it, then the handshake in
//! the module `handshake`. The caller must limit the total time.

use std::io;
use std::sync::Arc;

use rt::net::TcpStream;
use tls::RpcTls;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio_rustls::rustls::ServerConfig;
use tokio_rustls::rustls::pki_types::CertificateDer;
use tokio_rustls::{TlsAcceptor, TlsConnector};

use crate::connection::{Connection, DetachableSocket};
use crate::handshake::{
    self, AcceptedHandshake, HandshakeError, Hello, PROTOCOL_CERTIFICATE, PROTOCOL_PLAIN,
    PROTOCOL_TLS, WRONG_VERSION,
};
use crate::{Channel, HandshakeRefusal, Identity, LineageV1, NodeRole, OldMembers};

/// The fatal alert `access_denied` (RFC 8446 §6). If a client starts TLS, a server without a
/// certificate sends this alert, so that the client's TLS handshake fails.
const NO_CERTIFICATE: [u8; 7] = [21, 3, 3, 0, 2, 2, 49];

/// Error text for a connection that ends before TLS is established.
const CLOSED: &str = "the server closed the connection when TLS started";

/// Error text for a connection of [`Channel::Certificate`] that ends before TLS is established.
const ISSUES_NONE: &str = "the server closed the connection; perhaps it issues no certificates, \
                           because its setting auto_encrypt.allow_tls is off";
/// Error text for connections that must wait until this agent has its certificate.
const NO_CERTIFICATE_YET: &str = "no server has issued a certificate to this agent yet \
                                  (auto_encrypt); the agent's log says why";

/// Introduces this process to the accepting side of a connection, which must be a server of
/// `datacenter`.
pub(crate) async fn open(
    mut socket: TcpStream,
    us: &Identity,
    channel: Channel,
    datacenter: &str,
    tls: &RpcTls,
) -> Result<(AcceptedHandshake, Connection), HandshakeError> {
    let (connector, protocol, closed) = match channel {
        Channel::Certificate => {
            (tls.newcomer_connector(datacenter), PROTOCOL_CERTIFICATE, ISSUES_NONE)
        }
        _ if tls.lacks_certificate() => {
            let cause = io::Error::new(io::ErrorKind::NotConnected, NO_CERTIFICATE_YET);
            return Err(HandshakeError::Io(cause));
        }
        _ => (tls.connector(datacenter), PROTOCOL_TLS, CLOSED),
    };
    let Some((config, name)) = connector else {
        let accepted = handshake::open(&mut socket, us, channel).await?;
        return Ok((accepted, Connection::Plain(socket)));
    };
    // Use a box, so that the tasks of connections without TLS stay small.
    Box::pin(async move {
        socket.write_u8(protocol).await?;
        let connecting = TlsConnector::from(config).connect(name, DetachableSocket(Some(socket)));
        let mut stream = connecting.await.map_err(|cause| match cause.kind() {
            // Do not report this as a failure of TLS, because the server may just have stopped.
            kind @ (io::ErrorKind::UnexpectedEof | io::ErrorKind::ConnectionReset) => {
                HandshakeError::Io(io::Error::new(kind, closed))
            }
            _ => failure(cause),
        })?;
        // In TLS 1.3, the server checks our certificate only after our side has completed the TLS
        // handshake. So an alert may arrive instead of the response to our introduction.
        let accepted = handshake::open(&mut stream, us, channel).await.map_err(explained)?;
        Ok((accepted, Connection::Tls(Box::new(stream.into()))))
    })
    .await
}

/// Reads the introduction of the peer, checks it and responds.
pub(crate) async fn accept(
    mut socket: TcpStream,
    us: &Identity,
    lineage: Option<LineageV1>,
    tls: &RpcTls,
    old_members: &OldMembers,
) -> Result<(Hello, Connection), HandshakeError> {
    let check_release = |hello: &Hello| match old_members.contains(
        hello.node_id,
        hello.role,
        hello.state_version,
    ) {
        true => Err(WRONG_VERSION),
        false => Ok(()),
    };

    match socket.read_u8().await? {
        PROTOCOL_PLAIN => {
            let admit = |hello: &Hello| match tls.rejects_plain() {
                true => Err(HandshakeRefusal::TlsRequired),
                false => check_release(hello),
            };
            let hello = handshake::accept_rest(&mut socket, us, lineage, admit).await?;
            Ok((hello, Connection::Plain(socket)))
        }
        PROTOCOL_TLS => match tls.acceptor() {
            Some(config) => {
                let admit = |hello: &Hello, shown: &[CertificateDer<'_>]| {
                    admit(hello, shown, tls).and_then(|()| check_release(hello))
                };
                Box::pin(accept_tls(socket, us, lineage, Arc::clone(config), admit)).await
            }
            None => {
                socket.write_all(&NO_CERTIFICATE).await?;
                handshake::finish(&mut socket).await;
                Err(HandshakeError::Tls(
                    "it uses TLS, but this server has no certificate; set cert_file and key_file"
                        .to_owned(),
                ))
            }
        },
        PROTOCOL_CERTIFICATE if let Some(config) = tls.newcomer_acceptor() => {
            // The client has shown no certificate, so it may only request one.
            let admit = |hello: &Hello, _: &[CertificateDer<'_>]| match hello.channel {
                Channel::Certificate => check_release(hello),
                channel => Err(HandshakeRefusal::Role { role: hello.role, channel }),
            };
            Box::pin(accept_tls(socket, us, lineage, Arc::clone(config), admit)).await
        }
        // Its client explains a closed connection.
        PROTOCOL_CERTIFICATE => Err(HandshakeError::Protocol(PROTOCOL_CERTIFICATE)),
        other => {
            rt::wrong_port::respond(&mut socket, "the RPC of Muster's agents").await;
            Err(HandshakeError::Protocol(other))
        }
    }
}

/// Checks whether the peer's certificate allows the role that the peer claims. `shown` contains the
/// certificates that the peer has sent; empty if it has none.
fn admit(
    hello: &Hello,
    shown: &[CertificateDer<'_>],
    tls: &RpcTls,
) -> Result<(), HandshakeRefusal> {
    let datacenter = &hello.datacenter;
    let may_be_server = || !tls.is_agent(shown) && tls.may_be_server(shown.first(), datacenter);
    match hello.role == NodeRole::Client || may_be_server() {
        true => Ok(()),
        false => Err(HandshakeRefusal::ServerCertificate { name: tls.server_name(datacenter) }),
    }
}

async fn accept_tls(
    socket: TcpStream,
    us: &Identity,
    lineage: Option<LineageV1>,
    config: Arc<ServerConfig>,
    admit: impl FnOnce(&Hello, &[CertificateDer<'static>]) -> Result<(), HandshakeRefusal>,
) -> Result<(Hello, Connection), HandshakeError> {
    let accepting = TlsAcceptor::from(config).accept(DetachableSocket(Some(socket)));
    let mut stream = match accepting.into_fallible().await {
        Ok(stream) => stream,
        Err((cause, mut socket)) => {
            // The TLS library has already sent an alert, which tells the peer why TLS failed.
            handshake::finish(&mut socket).await;
            return Err(failure(cause));
        }
    };
    let shown = stream.get_ref().1.peer_certificates().unwrap_or_default().to_vec();
    let hello = handshake::accept(&mut stream, us, lineage, |hello| admit(hello, &shown))
        .await
        .map_err(explained)?;
    Ok((hello, Connection::Tls(Box::new(stream.into()))))
}

/// Converts an I/O error of a connection with TLS. Explains it if TLS is the cause.
fn failure(cause: io::Error) -> HandshakeError {
    match tls::explain(&cause) {
        Some(text) => HandshakeError::Tls(text),
        None => HandshakeError::Io(cause),
    }
}

fn explained(error: HandshakeError) -> HandshakeError {
    match error {
        HandshakeError::Io(cause) => failure(cause),
        other => other,
    }
}

#[cfg(test)]
mod tests;

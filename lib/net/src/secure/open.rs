//! Starts a connection as the connecting side.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use rt::net::TcpStream;
use tls::RpcTls;
use tokio::io::AsyncWriteExt as _;
use tokio_rustls::TlsConnector;
use tokio_rustls::rustls::ClientConfig;
use tokio_rustls::rustls::pki_types::ServerName;

use super::{explained, explained_by_key, key_proof};
use crate::connection::{Connection, Transport};
use crate::handshake::{
    self, AcceptedHandshake, HandshakeError, PROTOCOL_CERTIFICATE, PROTOCOL_KEY, PROTOCOL_TLS,
};
use crate::policy::PeerProof;
use crate::{Channel, HandshakeRefusal, Identity, PeerPolicy};

/// Error text for a connection that ends before TLS is established.
const CLOSED: &str = "the server closed the connection when TLS started";

/// Error text for a connection of [`Channel::Certificate`] that ends before TLS is established.
const ISSUES_NONE: &str = "the server closed the connection; perhaps it issues no certificates, \
                           because its setting auto_encrypt.allow_tls is off";
/// Error text for connections that must wait until this agent has its certificate.
const NO_CERTIFICATE_YET: &str = "no server has issued a certificate to this agent yet \
                                  (auto_encrypt); the agent's log says why";

/// The server to which a connection is opened.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ServerTarget<'a> {
    pub(crate) address: SocketAddr,
    pub(crate) channel: Channel,
    /// The datacenter to which the server must belong.
    pub(crate) datacenter: &'a str,
}

/// A connection that a server has accepted.
pub(crate) struct OpenedConnection {
    pub(crate) accepted: AcceptedHandshake,
    pub(crate) proof: PeerProof,
    pub(crate) connection: Connection,
}

/// Introduces this process to a server. It uses certificates if `tls` asks for them, and otherwise the
/// gossip key if there is one. A failure never leads to an attempt with less protection.
pub(crate) async fn open(
    socket: TcpStream,
    us: &Identity,
    target: ServerTarget<'_>,
    tls: &RpcTls,
    policy: &PeerPolicy,
) -> Result<OpenedConnection, HandshakeError> {
    let (connector, protocol) = match target.channel {
        Channel::Certificate => (tls.newcomer_connector(target.datacenter), PROTOCOL_CERTIFICATE),
        _ if tls.lacks_certificate() => {
            return Err(io::Error::new(io::ErrorKind::NotConnected, NO_CERTIFICATE_YET).into());
        }
        _ => (tls.connector(target.datacenter), PROTOCOL_TLS),
    };

    let socket = Transport::Socket(Some(socket));
    let mut stream = match connector {
        Some(connector) => start_tls(socket, protocol, connector).await.map_err(explained)?,
        None if policy.requires_key_of_servers() => {
            return open_with_key(socket, us, target.channel, policy).await;
        }
        None => socket,
    };

    // In TLS 1.3, the server checks our certificate only after our side has completed the TLS
    // handshake. So an alert may arrive instead of the response to our introduction.
    match handshake::open(&mut stream, us, target.channel).await {
        Ok(accepted) => {
            let connection = stream.into_connection()?;
            Ok(OpenedConnection { accepted, proof: PeerProof::Lasting, connection })
        }
        Err(HandshakeError::Refused(HandshakeRefusal::KeyRequired)) => {
            open_with_key(stream, us, target.channel, policy).await
        }
        Err(error) => Err(explained(error)),
    }
}

async fn open_with_key(
    below: Transport,
    us: &Identity,
    channel: Channel,
    policy: &PeerPolicy,
) -> Result<OpenedConnection, HandshakeError> {
    let keys = policy.keys();
    let connector = keys.connector().ok_or(HandshakeRefusal::KeyRequired)?;

    let mut stream = start_tls(below, PROTOCOL_KEY, connector).await.map_err(explained_by_key)?;
    let proof = key_proof(&keys, &stream)?;

    let accepted = handshake::open(&mut stream, us, channel).await.map_err(explained_by_key)?;
    Ok(OpenedConnection { accepted, proof, connection: stream.into_connection()? })
}

async fn start_tls(
    mut below: Transport,
    protocol: u8,
    (config, name): (Arc<ClientConfig>, ServerName<'static>),
) -> Result<Transport, HandshakeError> {
    below.write_u8(protocol).await?;

    let closed = if protocol == PROTOCOL_CERTIFICATE { ISSUES_NONE } else { CLOSED };
    match TlsConnector::from(config).connect(name, below).await {
        Ok(stream) => Ok(Transport::Tls(Box::new(stream.into()))),
        Err(cause) => Err(match cause.kind() {
            // Do not report this as a failure of TLS, because the server may just have stopped.
            kind @ (io::ErrorKind::UnexpectedEof | io::ErrorKind::ConnectionReset) => {
                io::Error::new(kind, closed).into()
            }
            _ => cause.into(),
        }),
    }
}

//! The errors of calls, streams and handshakes.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use model::rpc::RpcError;
use serde::{Deserialize, Serialize};

use crate::handshake::HandshakeError;
use crate::{Channel, NodeRole};

/// Why a call or stream failed.
#[derive(Debug, Clone, thiserror::Error)]
pub enum NetError {
    /// The connection could not be opened, so nothing was sent.
    #[error("cannot connect to {address}: {cause}")]
    Connect {
        /// The address of the peer.
        address: SocketAddr,
        /// The error of the operating system.
        cause: Arc<io::Error>,
    },
    /// The peer rejected the handshake, so nothing was sent.
    #[error("{address} refused the connection: {reason}")]
    Refused {
        /// The address of the peer.
        address: SocketAddr,
        /// The reason that the peer gave.
        reason: HandshakeRefusal,
    },
    /// The connection broke after the request was sent. The request may or may not have been
    /// processed.
    #[error("the connection to {0} broke before the answer arrived")]
    Closed(SocketAddr),
    /// The timeout expired before the answer arrived. The request may or may not have been
    /// processed.
    #[error("{0} did not answer in time")]
    Timeout(SocketAddr),
    /// The request or answer is too large for a frame, so nothing was sent.
    #[error("a message of {found} bytes exceeds the limit of {limit} bytes")]
    TooLarge {
        /// Size of the message in bytes.
        found: usize,
        /// Maximum size in bytes.
        limit: usize,
    },
    /// This process is stopping, so it sent nothing.
    #[error("this process is stopping")]
    Stopping,
    /// The peer's handler returned this error. Handlers in this process also return their errors as
    /// this variant.
    #[error("{0}")]
    Remote(RpcError),
}

impl NetError {
    /// Returns the error with which a handler answers if a method is unknown on this channel.
    pub fn unknown_method(channel: Channel, method: u16) -> Self {
        Self::Remote(RpcError::Protocol(format!(
            "method {method} is unknown on a connection for {channel}"
        )))
    }

    /// Whether the connection failed because of the TLS settings or certificate of either side.
    pub(crate) fn is_tls(&self) -> bool {
        match self {
            Self::Refused { reason, .. } => reason.is_tls(),
            Self::Connect { cause, .. } => {
                let cause = cause.get_ref().and_then(|cause| cause.downcast_ref());
                matches!(cause, Some(HandshakeError::Tls(_)))
            }
            _ => false,
        }
    }
}

impl From<RpcError> for NetError {
    fn from(error: RpcError) -> Self {
        Self::Remote(error)
    }
}

impl From<NetError> for RpcError {
    fn from(error: NetError) -> Self {
        match error {
            NetError::Remote(error) => error,
            NetError::Stopping => RpcError::Leaving,
            NetError::Refused { ref reason, .. } if reason.is_tls() => {
                RpcError::Broken(error.to_string())
            }
            NetError::Refused { .. } | NetError::TooLarge { .. } => {
                RpcError::Protocol(error.to_string())
            }
            NetError::Connect { .. } | NetError::Closed(_) | NetError::Timeout(_) => {
                RpcError::Broken(error.to_string())
            }
        }
    }
}

/// Why a handshake was rejected. The reason is sent to the peer, so new variants may only be added
/// at the end.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum HandshakeRefusal {
    /// The two sides have no protocol version in common, or the release of one is too old.
    #[error("the server supports only protocol versions {min} to {max}; upgrade the older side")]
    Version {
        /// Lowest version that the rejecting side supports.
        min: u8,
        /// Highest version that the rejecting side supports.
        max: u8,
    },
    /// The rejecting side belongs to another datacenter.
    #[error("the server is in datacenter \"{theirs}\"; check `datacenter` and the join addresses")]
    Datacenter {
        /// Datacenter of the rejecting side.
        theirs: String,
    },
    /// The rejecting side belongs to another cluster.
    #[error("the server belongs to another cluster (label \"{theirs}\")")]
    Label {
        /// Label of the rejecting side.
        theirs: String,
    },
    /// Only servers may open this channel.
    #[error("a {role} may not open a connection for {channel}")]
    Role {
        /// The role that the peer claimed.
        role: NodeRole,
        /// The channel that the peer requested. A channel is the purpose of a connection.
        channel: Channel,
    },
    /// The peer's introduction could not be decoded.
    #[error("the server cannot decode the handshake; check that both sides run Muster")]
    Malformed,
    /// The rejecting side accepts only connections with TLS.
    #[error(
        "the server accepts only TLS, because it has verify_incoming; set verify_outgoing on the \
         connecting node"
    )]
    TlsRequired,
    /// The peer claims to be a server, but its certificate lacks the name of a server.
    #[error("the connecting server needs a certificate for the name {name}")]
    ServerCertificate {
        /// The name that the certificate must have.
        name: String,
    },
    /// The peer has shown neither a certificate nor a gossip key. The connection stays open, so that
    /// a peer with a key can prove it.
    #[error("the server accepts only nodes that have its gossip key; set `encrypt`")]
    KeyRequired,
    /// Nothing protects the port, and the peer has an address that it does not admit. The text names the remedies.
    #[error("{0}")]
    PublicSource(String),
}

impl HandshakeRefusal {
    /// Whether the connection was rejected because of TLS. Another server may still accept it,
    /// because clusters are switched to TLS one node at a time.
    pub(crate) fn is_tls(&self) -> bool {
        matches!(self, Self::TlsRequired | Self::ServerCertificate { .. } | Self::KeyRequired)
    }
}

//! The handshake at the start of a connection: protocol, versions and identities.
//!
//! The connecting side sends `protocol (u8) magic (3 bytes) min (u8) max (u8) length (u16)` and an
//! encoded [`Hello`]. The accepting side answers with `length (u16)` and an encoded [`HelloResponse`].
//! The version numbers come first, because everything after them may differ between versions.

use std::io;
use std::time::Duration;

use model::{NodeId, wire};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::time::timeout;

use crate::{Channel, HandshakeRefusal, Identity, LineageV1, NodeRole};

/// First byte of an unencrypted connection.
pub(crate) const PROTOCOL_PLAIN: u8 = b'M';
/// First byte of a connection with TLS. The TLS handshake follows, and then the encrypted data,
/// which begins with [`PROTOCOL_PLAIN`].
pub(crate) const PROTOCOL_TLS: u8 = b'T';

const MAGIC: [u8; 3] = *b"STR";
/// First byte of a connection with TLS for [`Channel::Certificate`], on which the client shows no
/// certificate. The bytes that follow are the same as after [`PROTOCOL_TLS`].
pub(crate) const PROTOCOL_CERTIFICATE: u8 = b'C';
/// First byte of TLS with the key pairs of the gossip keys. The bytes that follow are the same as
/// after [`PROTOCOL_TLS`].
pub(crate) const PROTOCOL_KEY: u8 = b'K';
/// Version of the protocol. A new operation does not need a new one.
const VERSION: u8 = 2;
/// The refusal of a peer whose protocol or release is too old or too new.
pub(crate) const WRONG_VERSION: HandshakeRefusal =
    HandshakeRefusal::Version { min: VERSION, max: VERSION };
/// Maximum size of a [`Hello`] or [`HelloResponse`] in bytes. Both are much smaller, because names of
/// datacenters have at most 64 bytes.
const BODY_BYTES_MAX: usize = 1_024;
/// How long to wait until a rejected peer has closed its side.
const FINISH_TIME: Duration = Duration::from_secs(1);

/// First message of the connecting side.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Hello {
    pub(crate) node_id: NodeId,
    pub(crate) role: NodeRole,
    pub(crate) channel: Channel,
    pub(crate) datacenter: String,
    pub(crate) state_version: u32,
    /// Label of the cluster. It distinguishes clusters whose datacenters have the same name. Always
    /// empty, because there is no setting for the label yet.
    pub(crate) label: String,
}

/// Response of the accepting side. New variants may only be added at the end, which keeps the
/// encoding compatible.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum HelloResponse {
    Accepted {
        version: u8,
        node_id: NodeId,
        role: NodeRole,
        state_version: u32,
    },
    Refused(HandshakeRefusal),
    /// Takes the place of `Accepted` if the server has a lineage id.
    AcceptedWithLineage {
        node_id: NodeId,
        state_version: u32,
        lineage: LineageV1,
    },
}

#[derive(Debug, thiserror::Error)]
pub(crate) enum HandshakeError {
    #[error("{0}")]
    Io(#[from] io::Error),
    #[error("the connection starts with byte {0:#04x}, which is not a known protocol")]
    Protocol(u8),
    #[error("the other side does not use Muster's RPC protocol")]
    Garbage,
    /// TLS could not be established. Contains the reason, as a sentence in which "it" is the peer.
    #[error("TLS failed: {0}")]
    Tls(String),
    #[error("{0}")]
    Refused(#[from] HandshakeRefusal),
}

/// Result of a successful handshake for the connecting side, taken from the [`HelloResponse`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct AcceptedHandshake {
    pub(crate) node_id: NodeId,
    pub(crate) state_version: u32,
    pub(crate) lineage: Option<LineageV1>,
}

/// Sends our [`Hello`] and reads the other side's [`HelloResponse`]. There is no time limit here, so the
/// caller must set one.
pub(crate) async fn open(
    socket: &mut (impl AsyncRead + AsyncWrite + Unpin),
    us: &Identity,
    channel: Channel,
) -> Result<AcceptedHandshake, HandshakeError> {
    let hello = Hello {
        node_id: us.node_id,
        role: us.role,
        channel,
        datacenter: us.datacenter.clone(),
        state_version: us.state_version,
        label: String::new(),
    };
    let mut bytes = vec![PROTOCOL_PLAIN];
    bytes.extend(MAGIC);
    bytes.extend([VERSION, VERSION]);
    put(&mut bytes, &hello);
    socket.write_all(&bytes).await?;
    socket.flush().await?;
    match get(socket).await? {
        Some(HelloResponse::Accepted { version: VERSION, node_id, state_version, .. }) => {
            Ok(AcceptedHandshake { node_id, state_version, lineage: None })
        }
        Some(HelloResponse::AcceptedWithLineage { node_id, state_version, lineage }) => {
            Ok(AcceptedHandshake { node_id, state_version, lineage: Some(lineage) })
        }
        Some(HelloResponse::Refused(refusal)) => Err(HandshakeError::Refused(refusal)),
        _ => Err(HandshakeError::Garbage),
    }
}

/// Reads the peer's [`Hello`], checks it and sends the [`HelloResponse`], on a connection that needs no
/// protection. There is no time limit here, so the caller must set one.
#[cfg(any(test, fuzzing, feature = "sim"))]
pub(crate) async fn accept(
    socket: &mut (impl AsyncRead + AsyncWrite + Unpin),
    us: &Identity,
    lineage: Option<LineageV1>,
) -> Result<Hello, HandshakeError> {
    let hello = match socket.read_u8().await? {
        PROTOCOL_PLAIN => read_hello(socket).await,
        other => Err(HandshakeError::Protocol(other)),
    };
    respond(socket, us, lineage, hello).await
}

/// Reads the peer's [`Hello`], after its first byte was read.
pub(crate) async fn read_hello(
    socket: &mut (impl AsyncRead + Unpin),
) -> Result<Hello, HandshakeError> {
    let mut head = [0; 5];
    socket.read_exact(&mut head).await?;
    let [magic @ .., min, max] = head;
    if magic != MAGIC {
        return Err(HandshakeError::Garbage);
    }
    if !(min..=max).contains(&VERSION) {
        return Err(WRONG_VERSION.into());
    }

    get(socket).await?.ok_or(HandshakeRefusal::Malformed.into())
}

/// Accepts or refuses a peer. `admitted` is the result of the caller's checks. A peer gets no response
/// if that is an error other than a refusal.
pub(crate) async fn respond(
    socket: &mut (impl AsyncRead + AsyncWrite + Unpin),
    us: &Identity,
    lineage: Option<LineageV1>,
    admitted: Result<Hello, HandshakeError>,
) -> Result<Hello, HandshakeError> {
    let judged = match admitted {
        Ok(hello) => judge(us, &hello).map(|()| hello),
        Err(HandshakeError::Refused(refusal)) => Err(refusal),
        Err(other) => return Err(other),
    };

    let Identity { node_id, role, state_version, .. } = *us;
    let verdict = match (&judged, lineage) {
        (Ok(_), Some(lineage)) => {
            HelloResponse::AcceptedWithLineage { node_id, state_version, lineage }
        }
        (Ok(_), _) => HelloResponse::Accepted { version: VERSION, node_id, role, state_version },
        (Err(refusal), _) => HelloResponse::Refused(refusal.clone()),
    };
    send(socket, &verdict).await?;

    if judged.is_err() {
        finish(socket).await;
    }
    Ok(judged?)
}

/// Sends the response to a [`Hello`].
pub(crate) async fn send(
    socket: &mut (impl AsyncWrite + Unpin),
    response: &HelloResponse,
) -> io::Result<()> {
    let mut bytes = Vec::new();
    put(&mut bytes, response);
    socket.write_all(&bytes).await?;
    socket.flush().await
}

/// Ends a connection whose handshake has failed. Reads the remaining bytes until the peer closes
/// its side. Closing a socket with unread bytes would reset the connection, and the peer would not
/// receive our last message.
pub(crate) async fn finish(socket: &mut (impl AsyncRead + AsyncWrite + Unpin)) {
    let finishing = async {
        socket.shutdown().await?;
        let mut rest = [0; BODY_BYTES_MAX];
        while socket.read(&mut rest).await? > 0 {}
        io::Result::Ok(())
    };
    // Ignore whether this failed or took too long. The caller reports why the handshake has failed.
    let _ = timeout(FINISH_TIME, finishing).await;
}

/// Checks whether the peer may connect to us.
fn judge(us: &Identity, hello: &Hello) -> Result<(), HandshakeRefusal> {
    // Allow servers of other datacenters, because they forward requests to this datacenter.
    let forwards = hello.role == NodeRole::Server && hello.channel == Channel::Rpc;
    if hello.datacenter != us.datacenter && !forwards {
        return Err(HandshakeRefusal::Datacenter { theirs: us.datacenter.clone() });
    }
    if !hello.label.is_empty() {
        return Err(HandshakeRefusal::Label { theirs: String::new() });
    }
    if hello.role == NodeRole::Client && !hello.channel.is_for_requests() {
        return Err(HandshakeRefusal::Role { role: hello.role, channel: hello.channel });
    }
    Ok(())
}

fn put<T: Serialize>(to: &mut Vec<u8>, value: &T) {
    let body = wire::encode(wire::WireKind::Handshake, value);
    let length = u16::try_from(body.len()).expect("our own names are short");
    to.extend(length.to_be_bytes());
    to.extend(body);
}

/// Reads a message. Returns `None` if the bytes are not a valid message.
async fn get<T: DeserializeOwned>(socket: &mut (impl AsyncRead + Unpin)) -> io::Result<Option<T>> {
    let length = usize::from(socket.read_u16().await?);
    if length > BODY_BYTES_MAX {
        return Ok(None);
    }
    let mut body = vec![0; length];
    socket.read_exact(&mut body).await?;
    Ok(wire::decode(wire::WireKind::Handshake, &body, BODY_BYTES_MAX).ok())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn us() -> Identity {
        Identity {
            node_id: NodeId([1; 16]),
            role: NodeRole::Server,
            datacenter: "dc1".into(),
            state_version: 3,
        }
    }

    #[test]
    fn peers_are_admitted_by_role_datacenter_and_label() {
        let hello = |role, channel, datacenter: &str, label: &str| Hello {
            node_id: NodeId([2; 16]),
            role,
            channel,
            datacenter: datacenter.into(),
            state_version: 4,
            label: label.into(),
        };
        let cases = [
            (hello(NodeRole::Client, Channel::Rpc, "dc1", ""), Ok(())),
            (hello(NodeRole::Server, Channel::Snapshot, "dc1", ""), Ok(())),
            (hello(NodeRole::Server, Channel::Rpc, "dc2", ""), Ok(())),
            (
                hello(NodeRole::Server, Channel::RaftControl, "dc2", ""),
                Err(HandshakeRefusal::Datacenter { theirs: "dc1".into() }),
            ),
            (
                hello(NodeRole::Client, Channel::Rpc, "dc2", ""),
                Err(HandshakeRefusal::Datacenter { theirs: "dc1".into() }),
            ),
            (
                hello(NodeRole::Client, Channel::RaftLog, "dc1", ""),
                Err(HandshakeRefusal::Role { role: NodeRole::Client, channel: Channel::RaftLog }),
            ),
            (
                hello(NodeRole::Client, Channel::Rpc, "dc1", "blue"),
                Err(HandshakeRefusal::Label { theirs: String::new() }),
            ),
        ];
        for (hello, verdict) in cases {
            assert_eq!(judge(&us(), &hello), verdict, "{hello:?}");
        }
    }
}

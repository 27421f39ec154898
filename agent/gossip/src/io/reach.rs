//! Contacts a single member through a socket of its own, not through the UDP socket of the pool.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;

use model::NodeId;
use rt::net::UdpSocket;
use tokio::time::timeout;

use crate::failure::stream_ping::PING_MAX;
use crate::io::channel::{HandshakeParams, PeerStream};
use crate::io::stream::{IoStepFuture, IoStepResult};

/// How long to wait for the system of a member to refuse a datagram or accept a connection. That takes
/// one round-trip time.
const KNOCK_TIME: Duration = Duration::from_millis(500);

/// Tests whether a member's port is closed, by sending an empty datagram. The datagram needs a
/// separate, connected socket: the system reports refusals only on connected sockets, and the
/// pool's own socket is not connected. Both have the address `source`, so firewalls treat them alike.
pub(crate) fn knock(node: NodeId, source: IpAddr, to: SocketAddr) -> IoStepFuture {
    Box::pin(async move {
        match timeout(KNOCK_TIME, knocked(source, to)).await {
            Ok(Err(error)) if error.kind() == io::ErrorKind::ConnectionRefused => {
                IoStepResult::Refused(node)
            }
            _ => IoStepResult::Done,
        }
    })
}

/// Sends the empty datagram, and returns when the system reports an error. The member does not
/// answer it, because members send only to our gossip address.
async fn knocked(source: IpAddr, to: SocketAddr) -> io::Result<()> {
    let source = match to {
        _ if source.is_ipv4() == to.is_ipv4() => source,
        SocketAddr::V4(_) => Ipv4Addr::UNSPECIFIED.into(),
        SocketAddr::V6(_) => Ipv6Addr::UNSPECIFIED.into(),
    };
    let socket = UdpSocket::bind(SocketAddr::new(source, 0)).await?;
    socket.connect(to).await?;
    socket.send(&[]).await?;
    rt::os::answer_or_refusal(socket.recv(&mut [0; 1]).await)
}

/// Tests whether a member's port accepts connections.
pub(crate) fn stream_knock(node: NodeId, source: IpAddr, to: SocketAddr) -> IoStepFuture {
    Box::pin(async move {
        match timeout(KNOCK_TIME, rt::net::connect_from(source, to)).await {
            Ok(Ok(_)) => IoStepResult::Listening(node),
            _ => IoStepResult::Done,
        }
    })
}

/// Sends a ping to a member over TCP, and reads the answer.
pub(crate) fn ping(
    node: NodeId,
    to: SocketAddr,
    frame: Vec<u8>,
    params: HandshakeParams,
    limit: Duration,
) -> IoStepFuture {
    Box::pin(async move {
        let answer = timeout(limit, async {
            let mut stream = PeerStream::connect(to, &params).await?;
            stream.write_frame(&frame).await?;
            stream.read_frame(PING_MAX).await
        });
        match answer.await {
            Ok(Ok(pong)) => IoStepResult::Pong { node, pong },
            _ => IoStepResult::Done,
        }
    })
}

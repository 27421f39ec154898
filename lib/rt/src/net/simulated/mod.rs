//! The traits that a simulated network implements (feature `sim`).

pub mod sockets;

use std::fmt::Debug;
use std::io;
use std::net::SocketAddr;
use std::task::{Context, Poll};

use futures_util::future::BoxFuture;

use super::{KeepAlive, ReceivedDatagram};

/// A simulated network, as one process sees it. Dropping a socket closes it.
pub trait ProcessNetwork: Debug + Send + Sync {
    /// Opens a TCP connection.
    fn connect(&self, to: SocketAddr) -> BoxFuture<'static, io::Result<Box<dyn SimStream>>>;

    /// Opens a TCP port. Accepted connections inherit `keepalive`.
    fn listen(
        &self,
        address: SocketAddr,
        keepalive: Option<KeepAlive>,
    ) -> io::Result<Box<dyn SimListener>>;

    /// Opens a UDP port.
    fn bind(&self, address: SocketAddr) -> io::Result<Box<dyn SimUdpSocket>>;
}

/// One end of a simulated TCP connection.
pub trait SimStream: Debug + Send + Sync {
    /// Returns the address of this end.
    fn address(&self) -> SocketAddr;

    /// Copies received bytes into `buffer`, and returns their number: 0 at the end of the stream.
    /// With `keep`, the next read returns the same bytes.
    fn poll_read(
        &self,
        context: &mut Context<'_>,
        buffer: &mut [u8],
        keep: bool,
    ) -> Poll<io::Result<usize>>;

    /// Sends bytes. The send buffer has no limit.
    fn write(&self, bytes: &[u8]) -> io::Result<()>;

    /// Sends the end of the stream.
    fn shutdown(&self);

    /// Sets how this end notices that the other host is gone.
    fn keep_alive(&self, keepalive: KeepAlive);
}

/// A simulated TCP port.
pub trait SimListener: Debug + Send + Sync {
    /// Returns the bound address.
    fn address(&self) -> SocketAddr;

    /// Returns the next connection, with the address of its other end.
    fn poll_accept(&self, context: &mut Context<'_>) -> Poll<(Box<dyn SimStream>, SocketAddr)>;
}

/// A simulated UDP port.
pub trait SimUdpSocket: Debug + Send + Sync {
    /// Makes the socket report it when a datagram has met a closed port.
    fn report_refusals(&self);

    /// Sends a datagram.
    fn send_to(&self, bytes: &[u8], to: SocketAddr);

    /// Is ready when [`SimUdpSocket::try_receive`] has a result.
    fn poll_readable(&self, context: &mut Context<'_>) -> Poll<()>;

    /// Receives a datagram, or fails with [`io::ErrorKind::WouldBlock`] if none waits.
    fn try_receive(&self, buffer: &mut [u8]) -> io::Result<ReceivedDatagram>;
}

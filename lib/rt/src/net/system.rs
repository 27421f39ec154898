//! The sockets of the operating system.

use std::io;
use std::net::SocketAddr;
pub use std::net::{
    TcpListener as DetachedListener, TcpStream as DetachedStream, UdpSocket as DetachedUdpSocket,
};

use socket2::SockRef;
pub use tokio::net::{TcpListener, TcpStream, UdpSocket};

pub use super::source::{connect_from, is_own_address};
use super::{KeepAlive, ReceivedDatagram};
use crate::os::{self, set_keepalive};

/// Opens a TCP port at which `backlog` connections can wait to be accepted. The kernel lowers this
/// number to `net.core.somaxconn`. Accepted connections inherit `keepalive`.
pub async fn listen(
    address: SocketAddr,
    backlog: i32,
    keepalive: Option<KeepAlive>,
) -> io::Result<TcpListener> {
    attach(listen_detached(address)?, backlog, keepalive)
}

/// Like [`listen`], for this port on all IPv6 addresses and on no IPv4 address.
pub fn listen_ipv6_only(
    port: u16,
    backlog: i32,
    keepalive: Option<KeepAlive>,
) -> io::Result<TcpListener> {
    attach(listen_ipv6_only_detached(port)?, backlog, keepalive)
}

fn attach(
    listener: DetachedListener,
    backlog: i32,
    keepalive: Option<KeepAlive>,
) -> io::Result<TcpListener> {
    let listener = TcpListener::from_std(listener)?;
    let socket = SockRef::from(&listener);
    socket.listen(backlog)?;
    keepalive.map_or(Ok(()), |keepalive| set_keepalive(&socket, keepalive))?;
    Ok(listener)
}

/// Opens a TCP port that belongs to no runtime yet.
pub fn listen_detached(address: SocketAddr) -> io::Result<DetachedListener> {
    let listener = os::bind_tcp(address)?;
    listener.set_nonblocking(true)?;
    Ok(listener)
}

/// Like [`listen_detached`], for this port on all IPv6 addresses and on no IPv4 address.
pub fn listen_ipv6_only_detached(port: u16) -> io::Result<DetachedListener> {
    let listener = os::bind_tcp_ipv6_only(port)?;
    listener.set_nonblocking(true)?;
    Ok(listener)
}

/// Opens a UDP port that belongs to no runtime yet, with a receive buffer of up to `buffer` bytes.
pub fn bind_detached(address: SocketAddr, buffer: usize) -> io::Result<DetachedUdpSocket> {
    let socket = os::bind_udp(address)?;
    socket.set_nonblocking(true)?;
    // The kernel may limit the buffer to a smaller size, which is fine.
    let _ = SockRef::from(&socket).set_recv_buffer_size(buffer);
    Ok(socket)
}

/// Opens a TCP connection to learn whether a program listens on the port. From Linux 5.8, only a reset
/// gives [`io::ErrorKind::ConnectionRefused`], and a firewall's rejection by ICMP does not.
pub async fn connect_for_probe(address: SocketAddr) -> io::Result<TcpStream> {
    os::connect_for_probe(address).await
}

/// Lets the system close the connection if the other host is gone.
pub fn keep_alive(stream: &TcpStream, keepalive: KeepAlive) -> io::Result<()> {
    set_keepalive(&SockRef::from(stream), keepalive)
}

/// Asks the kernel to note when each datagram of this socket arrives.
pub fn ask_for_arrival_times(socket: &UdpSocket) -> io::Result<()> {
    os::ask_for_arrival_times(socket)
}

/// Receives a datagram, or fails with [`io::ErrorKind::WouldBlock`] if none waits. Bytes beyond the
/// buffer's length are cut off.
pub fn try_receive(socket: &UdpSocket, buffer: &mut [u8]) -> io::Result<ReceivedDatagram> {
    os::try_receive(socket, buffer)
}

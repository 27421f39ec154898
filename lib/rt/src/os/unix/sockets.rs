//! Options of TCP and UDP sockets.

use std::io;
use std::net::{Ipv6Addr, SocketAddr, TcpListener};
use std::os::fd::AsFd as _;

use socket2::{Domain, SockRef, Socket, TcpKeepalive, Type};
use tokio::io::Interest;
use tokio::net::UdpSocket;

use super::arrival;
use crate::net::{KeepAlive, ReceivedDatagram};

/// Opens a TCP port, even if connections of the previous process are still in TIME_WAIT. Fails if
/// another socket listens on it. The address `::` includes IPv4.
pub fn bind_tcp(address: SocketAddr) -> io::Result<TcpListener> {
    TcpListener::bind(address)
}

/// Like [`bind_tcp`] for the address `::`, but without IPv4.
pub(crate) fn bind_tcp_ipv6_only(port: u16) -> io::Result<TcpListener> {
    let socket = Socket::new(Domain::IPV6, Type::STREAM, None)?;
    socket.set_only_v6(true)?;
    socket.set_reuse_address(true)?;

    socket.bind(&SocketAddr::from((Ipv6Addr::UNSPECIFIED, port)).into())?;
    socket.listen(libc::SOMAXCONN)?;
    Ok(socket.into())
}

/// Opens a UDP port. The address `::` includes IPv4.
pub fn bind_udp(address: SocketAddr) -> io::Result<std::net::UdpSocket> {
    std::net::UdpSocket::bind(address)
}

/// Interprets the result of receiving from a connected UDP socket. An answer of any length is a
/// success, and a closed port is [`io::ErrorKind::ConnectionRefused`].
pub fn answer_or_refusal(received: io::Result<usize>) -> io::Result<()> {
    received.map(drop)
}

pub(crate) fn set_keepalive(socket: &SockRef<'_>, keepalive: KeepAlive) -> io::Result<()> {
    let mut probes =
        TcpKeepalive::new().with_time(keepalive.idle).with_interval(keepalive.interval);
    if let Some(retries) = keepalive.retries {
        probes = probes.with_retries(retries);
    }
    socket.set_tcp_keepalive(&probes)?;
    #[cfg(target_os = "linux")]
    if keepalive.silence_max.is_some() {
        socket.set_tcp_user_timeout(keepalive.silence_max)?;
    }
    Ok(())
}

pub(crate) fn ask_for_arrival_times(socket: &UdpSocket) -> io::Result<()> {
    arrival::ask_for_times(socket.as_fd())
}

pub(crate) fn try_receive(socket: &UdpSocket, buffer: &mut [u8]) -> io::Result<ReceivedDatagram> {
    socket.try_io(Interest::READABLE, || arrival::take(socket.as_fd(), buffer))
}

//! Options of TCP and UDP sockets.

use std::io;
use std::mem::MaybeUninit;
use std::net::{Ipv6Addr, SocketAddr, TcpListener};

use socket2::{Domain, MaybeUninitSlice, SockRef, Socket, TcpKeepalive, Type};
use tokio::io::Interest;
use tokio::net::UdpSocket;
use windows_sys::Win32::Networking::WinSock::WSAEMSGSIZE;

use crate::net::{KeepAlive, ReceivedDatagram};

/// Asks for the longest queue of waiting connections. It cannot be changed later.
const BACKLOG_MAX: i32 = i32::MAX;

fn bind(address: SocketAddr, kind: Type) -> io::Result<Socket> {
    let socket = Socket::new(Domain::for_address(address), kind, None)?;
    if address.is_ipv6() && address.ip().is_unspecified() {
        socket.set_only_v6(false)?;
    }
    socket.bind(&address.into())?;
    Ok(socket)
}

/// Binds this port on all IPv6 addresses, and on no IPv4 address.
pub(super) fn bind_ipv6_only(port: u16, kind: Type) -> io::Result<Socket> {
    let socket = Socket::new(Domain::IPV6, kind, None)?;
    socket.set_only_v6(true)?;
    socket.bind(&SocketAddr::from((Ipv6Addr::UNSPECIFIED, port)).into())?;
    Ok(socket)
}

/// Like [`bind_tcp`] for the address `::`, but without IPv4.
pub(crate) fn bind_tcp_ipv6_only(port: u16) -> io::Result<TcpListener> {
    let socket = bind_ipv6_only(port, Type::STREAM)?;
    socket.listen(BACKLOG_MAX)?;
    Ok(socket.into())
}

/// Opens a TCP port. It needs no `SO_REUSEADDR`, which would let two processes listen on one port.
pub fn bind_tcp(address: SocketAddr) -> io::Result<TcpListener> {
    let socket = bind(address, Type::STREAM)?;
    socket.listen(BACKLOG_MAX)?;
    Ok(socket.into())
}

/// Opens a UDP port. The address `::` includes IPv4.
pub fn bind_udp(address: SocketAddr) -> io::Result<std::net::UdpSocket> {
    bind(address, Type::DGRAM).map(Into::into)
}

/// Interprets the result of receiving from a connected UDP socket. Windows reports a long answer as
/// an error, and a closed port as a reset.
pub fn answer_or_refusal(received: io::Result<usize>) -> io::Result<()> {
    match received {
        Err(error) if error.raw_os_error() == Some(WSAEMSGSIZE) => Ok(()),
        Err(error) if error.kind() == io::ErrorKind::ConnectionReset => {
            Err(io::ErrorKind::ConnectionRefused.into())
        }
        received => received.map(drop),
    }
}

pub(crate) fn set_keepalive(socket: &SockRef<'_>, keepalive: KeepAlive) -> io::Result<()> {
    let probes = TcpKeepalive::new().with_time(keepalive.idle).with_interval(keepalive.interval);
    socket.set_tcp_keepalive(&probes)?;
    if let Some(retries) = keepalive.retries {
        // Older releases of Windows always send ten probes.
        let _ = socket.set_tcp_keepalive(&probes.with_retries(retries));
    }
    Ok(())
}

/// Does nothing, so datagrams come without the time of their arrival.
pub(crate) fn ask_for_arrival_times(_socket: &UdpSocket) -> io::Result<()> {
    Ok(())
}

pub(crate) fn try_receive(socket: &UdpSocket, buffer: &mut [u8]) -> io::Result<ReceivedDatagram> {
    socket.try_io(Interest::READABLE, || take(socket, buffer))
}

/// Receives a datagram, if there is one. Bytes beyond the buffer's length are cut off.
pub(super) fn take(socket: &UdpSocket, buffer: &mut [u8]) -> io::Result<ReceivedDatagram> {
    // SAFETY: both types have the same layout, and the system writes only initialized bytes.
    let buffer = unsafe { &mut *(std::ptr::from_mut(buffer) as *mut [MaybeUninit<u8>]) };
    let room = buffer.len();
    loop {
        // Unlike `recv_from`, this call returns the sender of a datagram that is too long.
        match SockRef::from(socket).recv_from_vectored(&mut [MaybeUninitSlice::new(buffer)]) {
            // An earlier datagram of ours has met a closed port. Unix does not report this.
            Err(error) if error.kind() == io::ErrorKind::ConnectionReset => {}
            Err(error) => return Err(error),
            Ok((length, flags, from)) => {
                let length = if flags.is_truncated() { room } else { length };
                let from = from.as_socket().ok_or(io::ErrorKind::InvalidData)?;
                return Ok(ReceivedDatagram { length, from, at: None });
            }
        }
    }
}

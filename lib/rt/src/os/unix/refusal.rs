//! Tells a closed TCP port from a firewall that rejects the connection.

use std::io;
use std::net::SocketAddr;

use tokio::net::TcpStream;

/// Opens a TCP connection. Only a reset gives [`io::ErrorKind::ConnectionRefused`].
///
/// A plain `connect` gives that error for the ICMP message "port unreachable" too, with which firewalls
/// reject connections. From version 5.8, Linux also puts this message into the socket's error queue.
#[cfg(target_os = "linux")]
pub(crate) async fn connect_for_probe(address: SocketAddr) -> io::Result<TcpStream> {
    use nix::sys::socket::{setsockopt, sockopt};
    use socket2::{Domain, SockRef, Socket, Type};

    let socket = Socket::new(Domain::for_address(address), Type::STREAM.nonblocking(), None)?;
    // Some sandboxes lack these options. Their error queue stays empty, as that of older kernels does.
    _ = match address {
        SocketAddr::V4(_) => setsockopt(&socket, sockopt::Ipv4RecvErr, &true),
        SocketAddr::V6(_) => setsockopt(&socket, sockopt::Ipv6RecvErr, &true),
    };
    if let Err(error) = socket.connect(&address.into())
        && error.raw_os_error() != Some(libc::EINPROGRESS)
    {
        return Err(error);
    }

    let stream = TcpStream::from_std(socket.into())?;
    stream.writable().await?;
    if SockRef::from(&stream).recv_with_flags(&mut [], libc::MSG_ERRQUEUE).is_ok() {
        return Err(io::ErrorKind::HostUnreachable.into());
    }
    stream.take_error()?.map_or(Ok(stream), Err)
}

/// Opens a TCP connection. macOS reports a rejection by ICMP like a reset.
#[cfg(not(target_os = "linux"))]
pub(crate) async fn connect_for_probe(address: SocketAddr) -> io::Result<TcpStream> {
    TcpStream::connect(address).await
}

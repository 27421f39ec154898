//! The sockets of the operating system.

use std::io;
use std::net::SocketAddr;
pub use std::net::{
    TcpListener as DetachedListener, TcpStream as DetachedStream, UdpSocket as DetachedUdpSocket,
};
use std::os::fd::AsFd as _;

use socket2::{SockRef, TcpKeepalive};
use tokio::io::Interest;
pub use tokio::net::{TcpListener, TcpStream, UdpSocket};

use super::{KeepAlive, ReceivedDatagram, arrival};

/// Opens a TCP port at which `backlog` connections can wait to be accepted. The kernel lowers this
/// number to `net.core.somaxconn`. Accepted connections inherit `keepalive`.
pub async fn listen(
    address: SocketAddr,
    backlog: i32,
    keepalive: Option<KeepAlive>,
) -> io::Result<TcpListener> {
    let listener = TcpListener::bind(address).await?;
    let socket = SockRef::from(&listener);
    socket.listen(backlog)?;
    keepalive.map_or(Ok(()), |keepalive| set_keepalive(&socket, keepalive))?;
    Ok(listener)
}

/// Opens a TCP port that belongs to no runtime yet.
pub fn listen_detached(address: SocketAddr) -> io::Result<DetachedListener> {
    let listener = DetachedListener::bind(address)?;
    listener.set_nonblocking(true)?;
    Ok(listener)
}

/// Opens a UDP port that belongs to no runtime yet, with a receive buffer of up to `buffer` bytes.
pub fn bind_detached(address: SocketAddr, buffer: usize) -> io::Result<DetachedUdpSocket> {
    let socket = DetachedUdpSocket::bind(address)?;
    socket.set_nonblocking(true)?;
    // The kernel may limit the buffer to a smaller size, which is fine.
    let _ = SockRef::from(&socket).set_recv_buffer_size(buffer);
    Ok(socket)
}

/// Lets the system close the connection if the other host is gone.
pub fn keep_alive(stream: &TcpStream, keepalive: KeepAlive) -> io::Result<()> {
    set_keepalive(&SockRef::from(stream), keepalive)
}

fn set_keepalive(socket: &SockRef<'_>, keepalive: KeepAlive) -> io::Result<()> {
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

/// Asks the kernel to note when each datagram of this socket arrives.
pub fn ask_for_arrival_times(socket: &UdpSocket) -> io::Result<()> {
    arrival::ask_for_times(socket.as_fd())
}

/// Receives a datagram, or fails with [`io::ErrorKind::WouldBlock`] if none waits. Bytes beyond the
/// buffer's length are cut off.
pub fn try_receive(socket: &UdpSocket, buffer: &mut [u8]) -> io::Result<ReceivedDatagram> {
    socket.try_io(Interest::READABLE, || arrival::take(socket.as_fd(), buffer))
}

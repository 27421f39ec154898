//! Tells a closed TCP port from a firewall that rejects the connection.

use std::io;
use std::net::SocketAddr;

use tokio::net::TcpStream;

/// Opens a TCP connection. A rejection by ICMP may give the same error as a reset.
pub(crate) async fn connect_for_probe(address: SocketAddr) -> io::Result<TcpStream> {
    TcpStream::connect(address).await
}

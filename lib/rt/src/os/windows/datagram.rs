//! UDP sockets of a server. A socket that is bound to the wildcard address sends each response from
//! the address of the route to the client.

use std::io;
use std::net::SocketAddr;

use socket2::Type;
use tokio::io::Interest;
use tokio::net::UdpSocket;

use super::sockets::{bind_ipv6_only, bind_udp, take, try_receive};
use crate::net::ReceivedDatagram;

/// Largest datagram that can be received, in bytes.
const PACKET_MAX: usize = 65_535;

/// A bound UDP socket.
#[derive(Debug)]
pub struct DatagramSocket(UdpSocket);

/// The address to which a response goes.
#[derive(Clone, Copy)]
pub struct DatagramAddresses {
    /// Address of the client.
    pub address: SocketAddr,
}

/// The buffer for one datagram.
pub struct DatagramBuffers(Vec<u8>);

impl Default for DatagramBuffers {
    fn default() -> Self {
        Self(vec![0; PACKET_MAX])
    }
}

impl DatagramBuffers {
    /// Returns the datagram received last, given its length.
    pub fn datagram(&self, length: usize) -> &[u8] {
        self.0.get(..length).unwrap_or_default()
    }
}

impl DatagramSocket {
    /// Binds one socket, because Windows does not distribute clients over several.
    pub fn bind(address: SocketAddr, _count: usize) -> io::Result<Vec<Self>> {
        Self::single(bind_udp(address)?)
    }

    /// Like [`DatagramSocket::bind`] for the address `::`, but without IPv4.
    pub fn bind_ipv6_only(port: u16, _count: usize) -> io::Result<Vec<Self>> {
        Self::single(bind_ipv6_only(port, Type::DGRAM)?.into())
    }

    fn single(socket: std::net::UdpSocket) -> io::Result<Vec<Self>> {
        socket.set_nonblocking(true)?;
        Ok(vec![Self(UdpSocket::from_std(socket)?)])
    }

    /// Waits for a datagram. Returns its length and its sender.
    pub async fn receive(
        &self,
        buffers: &mut DatagramBuffers,
    ) -> io::Result<(usize, DatagramAddresses)> {
        self.0.async_io(Interest::READABLE, || take(&self.0, &mut buffers.0)).await.map(parts)
    }

    /// Receives a datagram without waiting.
    pub fn try_receive(
        &self,
        buffers: &mut DatagramBuffers,
    ) -> io::Result<(usize, DatagramAddresses)> {
        try_receive(&self.0, &mut buffers.0).map(parts)
    }

    /// Sends a response.
    pub async fn send(&self, answer: &[u8], to: DatagramAddresses) -> io::Result<()> {
        self.0.send_to(answer, to.address).await.map(drop)
    }
}

fn parts(received: ReceivedDatagram) -> (usize, DatagramAddresses) {
    (received.length, DatagramAddresses { address: received.from })
}

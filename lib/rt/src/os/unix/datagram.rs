//! UDP sockets that send each response from the address that the query was sent to (RFC 2181 §4.1).
//!
//! A socket bound to a single address always sends from that address. For a socket bound to the
//! wildcard address, the kernel chooses the source address by the route to the client. This can be
//! a different address, and the client would then ignore the response.
//!
//! So a wildcard socket asks the kernel for the destination address of each query (`IP_PKTINFO`,
//! `IPV6_RECVPKTINFO`; see `ip(7)` and `ipv6(7)`), and specifies it as the source address of the
//! response.

use std::io::{self, IoSlice, IoSliceMut};
use std::net::{Ipv6Addr, SocketAddr, SocketAddrV4, SocketAddrV6, UdpSocket};
use std::os::fd::AsRawFd;

use nix::sys::socket::{
    ControlMessage, ControlMessageOwned, MsgFlags, SockaddrStorage, recvmsg, sendmsg, setsockopt,
    sockopt,
};
use socket2::{Domain, Protocol, Socket, Type};
use tokio::io::Interest;
use tokio::io::unix::AsyncFd;

/// Largest datagram that can be received, in bytes.
const PACKET_MAX: usize = 65_535;

/// A bound UDP socket.
#[derive(Debug)]
pub struct DatagramSocket {
    /// Only reports when a datagram has arrived. After each response, the system would also report
    /// that the socket can be written. Tokio's own type for UDP sockets asks for these reports, so
    /// each response would wake a thread that finds nothing to do.
    udp: AsyncFd<UdpSocket>,
    /// True if bound to the wildcard address (`0.0.0.0` or `::`).
    any_address: bool,
}

/// Address of a client, and our own address that the response must come from.
#[derive(Clone, Copy)]
pub struct DatagramAddresses {
    /// Address of the client.
    pub address: SocketAddr,
    local: LocalAddress,
}

/// The address of this machine that a query was sent to, and that its response must come from.
#[derive(Clone, Copy)]
enum LocalAddress {
    /// The only address that the socket is bound to.
    Bound,
    V4(libc::in_pktinfo),
    V6(libc::in6_pktinfo),
}

/// Buffers for one datagram and its control messages.
pub struct DatagramBuffers {
    datagram: Vec<u8>,
    control: Vec<u8>,
}

impl Default for DatagramBuffers {
    fn default() -> Self {
        // `in6_pktinfo` is the larger of the two structures; a socket receives only one of them.
        Self { datagram: vec![0; PACKET_MAX], control: nix::cmsg_space!(libc::in6_pktinfo) }
    }
}

impl DatagramBuffers {
    /// Returns the datagram received last, given its length.
    pub fn datagram(&self, length: usize) -> &[u8] {
        self.datagram.get(..length).unwrap_or_default()
    }
}

impl DatagramSocket {
    /// Binds up to `count` sockets to one address. Linux distributes clients over them
    /// (`SO_REUSEPORT`); other systems get one socket. Must be called within a Tokio runtime.
    pub fn bind(address: SocketAddr, count: usize) -> io::Result<Vec<Self>> {
        Self::bind_all(address, count, false)
    }

    /// Like [`DatagramSocket::bind`] for the address `::`, but without IPv4.
    pub fn bind_ipv6_only(port: u16, count: usize) -> io::Result<Vec<Self>> {
        Self::bind_all((Ipv6Addr::UNSPECIFIED, port).into(), count, true)
    }

    fn bind_all(address: SocketAddr, count: usize, is_ipv6_only: bool) -> io::Result<Vec<Self>> {
        let count = if cfg!(target_os = "linux") { count } else { 1 };
        let bind = |_| {
            let socket =
                Socket::new(Domain::for_address(address), Type::DGRAM, Some(Protocol::UDP))?;
            if count > 1 {
                socket.set_reuse_port(true)?;
            }
            if is_ipv6_only {
                socket.set_only_v6(true)?;
            }
            socket.set_nonblocking(true)?;
            socket.bind(&address.into())?;
            Self::new(socket.into())
        };
        (0..count).map(bind).collect()
    }

    /// Wraps a bound socket, which must be in non-blocking mode. Enables packet information if it is
    /// bound to the wildcard address. Must be called within a Tokio runtime.
    fn new(udp: UdpSocket) -> io::Result<Self> {
        let address = udp.local_addr()?;
        let any_address = address.ip().is_unspecified();
        match address {
            _ if !any_address => {}
            SocketAddr::V4(_) => setsockopt(&udp, sockopt::Ipv4PacketInfo, &true)?,
            // Also covers IPv4 clients, whose addresses arrive as IPv4-mapped IPv6 addresses.
            SocketAddr::V6(_) => setsockopt(&udp, sockopt::Ipv6RecvPacketInfo, &true)?,
        }
        Ok(Self { udp: register(udp, Interest::READABLE)?, any_address })
    }

    /// Waits for a datagram. Returns its length and its sender.
    pub async fn receive(
        &self,
        receiver: &mut DatagramBuffers,
    ) -> io::Result<(usize, DatagramAddresses)> {
        self.udp.async_io(Interest::READABLE, |udp| self.receive_from(udp, receiver)).await
    }

    /// Receives a datagram without waiting. Fails with [`io::ErrorKind::WouldBlock`] if there is
    /// none.
    pub fn try_receive(
        &self,
        receiver: &mut DatagramBuffers,
    ) -> io::Result<(usize, DatagramAddresses)> {
        self.udp.try_io(Interest::READABLE, |udp| self.receive_from(udp, receiver))
    }

    fn receive_from(
        &self,
        udp: &UdpSocket,
        receiver: &mut DatagramBuffers,
    ) -> io::Result<(usize, DatagramAddresses)> {
        match self.any_address {
            true => receive(udp, receiver),
            false => udp.recv_from(&mut receiver.datagram).map(bound),
        }
    }

    /// Sends a response.
    pub async fn send(&self, answer: &[u8], to: DatagramAddresses) -> io::Result<()> {
        match send(self.udp.get_ref(), answer, &to) {
            // The send buffer is full, which is rare.
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                self.send_when_writable(answer, to).await
            }
            sent => sent,
        }
    }

    /// Waits until the socket can be written, then sends a response.
    async fn send_when_writable(&self, answer: &[u8], to: DatagramAddresses) -> io::Result<()> {
        let udp = register(self.udp.get_ref().try_clone()?, Interest::WRITABLE)?;
        udp.async_io(Interest::WRITABLE, |udp| send(udp, answer, &to)).await
    }
}

/// Lets the runtime report when the socket can be read or written.
#[expect(deprecated, reason = "its replacement is unsafe; a UDP socket keeps its descriptor")]
fn register(udp: UdpSocket, interest: Interest) -> io::Result<AsyncFd<UdpSocket>> {
    AsyncFd::with_interest(udp, interest)
}

fn bound((length, address): (usize, SocketAddr)) -> (usize, DatagramAddresses) {
    (length, DatagramAddresses { address, local: LocalAddress::Bound })
}

/// Receives a datagram together with the address that it was sent to.
fn receive(
    socket: &UdpSocket,
    receiver: &mut DatagramBuffers,
) -> io::Result<(usize, DatagramAddresses)> {
    let mut part = [IoSliceMut::new(&mut receiver.datagram)];
    let control = Some(receiver.control.as_mut_slice());
    let message =
        recvmsg::<SockaddrStorage>(socket.as_raw_fd(), &mut part, control, MsgFlags::empty())?;
    let local = message.cmsgs()?.find_map(|message| match message {
        ControlMessageOwned::Ipv4PacketInfo(info) => Some(LocalAddress::V4(answering_v4(info))),
        ControlMessageOwned::Ipv6PacketInfo(info) => Some(LocalAddress::V6(answering_v6(info))),
        _ => None,
    });
    let address = message.address.as_ref().and_then(socket_address);
    let address = address.ok_or_else(|| io::Error::other("datagram has no sender address"))?;
    Ok((message.bytes, DatagramAddresses { address, local: local.unwrap_or(LocalAddress::Bound) }))
}

/// Sends a datagram from the local address in `to`.
fn send(socket: &UdpSocket, answer: &[u8], to: &DatagramAddresses) -> io::Result<()> {
    let local = match &to.local {
        LocalAddress::Bound => return socket.send_to(answer, to.address).map(drop),
        LocalAddress::V4(info) => ControlMessage::Ipv4PacketInfo(info),
        LocalAddress::V6(info) => ControlMessage::Ipv6PacketInfo(info),
    };
    let (part, address) = ([IoSlice::new(answer)], SockaddrStorage::from(to.address));
    sendmsg(socket.as_raw_fd(), &part, &[local], MsgFlags::empty(), Some(&address))?;
    Ok(())
}

/// Returns the packet information for sending a response. It contains our address, but no
/// interface. The response may leave through another interface than the one that received the
/// query.
fn answering_v4(info: libc::in_pktinfo) -> libc::in_pktinfo {
    // macOS reports the address only in the other field.
    let ipi_spec_dst = if cfg!(target_os = "macos") { info.ipi_addr } else { info.ipi_spec_dst };
    libc::in_pktinfo { ipi_ifindex: 0, ipi_spec_dst, ..info }
}

/// Like [`answering_v4`], but keeps the interface of a link-local address, because such an address
/// is ambiguous without its interface.
fn answering_v6(info: libc::in6_pktinfo) -> libc::in6_pktinfo {
    let link_local = Ipv6Addr::from(info.ipi6_addr.s6_addr).is_unicast_link_local();
    libc::in6_pktinfo { ipi6_ifindex: if link_local { info.ipi6_ifindex } else { 0 }, ..info }
}

fn socket_address(address: &SockaddrStorage) -> Option<SocketAddr> {
    let v4 = address.as_sockaddr_in().map(|v4| SocketAddr::V4(SocketAddrV4::from(*v4)));
    v4.or_else(|| Some(SocketAddr::V6(SocketAddrV6::from(*address.as_sockaddr_in6()?))))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn responses_are_sent_at_once_or_when_the_socket_can_be_written() {
        let bind = || {
            let udp = UdpSocket::bind("127.0.0.1:0").expect("a free port");
            udp.set_nonblocking(true).expect("settable");
            DatagramSocket::new(udp).expect("registered")
        };
        let (server, client) = (bind(), bind());
        let address = client.udp.get_ref().local_addr().expect("bound");
        let to = DatagramAddresses { address, local: LocalAddress::Bound };
        let mut receiver = DatagramBuffers::default();
        server.send(b"one", to).await.expect("sent");
        let (length, _) = client.receive(&mut receiver).await.expect("received");
        assert_eq!(receiver.datagram(length), b"one");
        server.send_when_writable(b"two", to).await.expect("sent");
        let (length, _) = client.receive(&mut receiver).await.expect("received");
        assert_eq!(receiver.datagram(length), b"two");
    }
}

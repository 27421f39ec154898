//! Binds the DNS sockets. This happens before any query is answered, so that a port in use is
//! reported at startup.

use std::io;
use std::net::SocketAddr;

use listener::with_ipv6;
use rt::os::DatagramSocket;
use socket2::SockRef;
use tokio::net::TcpListener;

use super::encrypted::EncryptedProtocol;

/// Maximum number of UDP sockets per address. The kernel distributes clients over them
/// (`SO_REUSEPORT`).
const UDP_SOCKETS_MAX: usize = 4;

/// Maximum number of TCP connections that wait to be accepted, per listener.
const BACKLOG: i32 = 1_024;

/// Maximum number of attempts to find a port that is free for both UDP and TCP. Applies if the
/// configured port is 0.
const FREE_PORT_TRIES: usize = 16;

/// Error when a DNS socket cannot be bound.
#[derive(Debug, thiserror::Error)]
#[error(
    "cannot bind DNS to {address} ({transport}): {cause}; choose another port with -dns-port \
     (-1 disables DNS) or another address with -client"
)]
pub struct BindError {
    /// Address that could not be bound.
    pub address: SocketAddr,
    /// `UDP` or `TCP`.
    pub transport: &'static str,
    /// Error from the operating system.
    pub cause: io::Error,
}

/// Bound UDP and TCP sockets that are not served yet.
pub struct DnsSockets {
    addresses: Vec<SocketAddr>,
    udp: Vec<DatagramSocket>,
    tcp: Vec<TcpListener>,
    encrypted: Vec<(EncryptedProtocol, std::net::TcpListener)>,
}

impl DnsSockets {
    /// Binds UDP and TCP on each address. Port 0 selects a port that is free for both. Must be
    /// called within a Tokio runtime.
    pub fn bind(addresses: &[SocketAddr]) -> Result<Self, BindError> {
        let mut listeners =
            Self { addresses: Vec::new(), udp: Vec::new(), tcp: Vec::new(), encrypted: Vec::new() };
        for address in addresses {
            let mut tries = if address.port() == 0 { FREE_PORT_TRIES } else { 1 };
            let (bound, udp, tcp) = loop {
                tries -= 1;
                match bind_both(*address) {
                    Ok(bound) => break bound,
                    Err(error) if tries == 0 => return Err(error),
                    Err(_) => {}
                }
            };

            listeners.addresses.push(bound);
            for (udp, tcp) in [(udp, tcp)].into_iter().chain(with_ipv6(bound, bind_both_ipv6_only))
            {
                listeners.udp.extend(udp);
                listeners.tcp.push(tcp);
            }
        }
        Ok(listeners)
    }

    /// Binds a port for DNS over TLS or HTTPS on each address. Returns the bound addresses.
    pub fn bind_encrypted(
        &mut self,
        carrier: EncryptedProtocol,
        addresses: &[SocketAddr],
    ) -> Result<Vec<SocketAddr>, BindError> {
        let mut all = Vec::new();
        for address in addresses {
            let transport = match carrier {
                EncryptedProtocol::Tls => "TLS",
                EncryptedProtocol::Https => "HTTPS",
            };
            let (bound, listener) = listen_tcp(*address).map_err(|cause| BindError {
                address: *address,
                transport,
                cause,
            })?;
            all.push(bound);
            self.encrypted.push((carrier, listener));
            self.encrypted.extend(with_ipv6(bound, listen_tcp_ipv6_only).map(|it| (carrier, it)));
        }
        Ok(all)
    }

    /// Returns the bound addresses for plain DNS, with the actual port where port 0 was given.
    pub fn addresses(&self) -> &[SocketAddr] {
        &self.addresses
    }

    pub(crate) fn into_parts(self) -> ListenerParts {
        (self.udp, self.tcp, self.encrypted)
    }
}

type ListenerParts =
    (Vec<DatagramSocket>, Vec<TcpListener>, Vec<(EncryptedProtocol, std::net::TcpListener)>);

type BoundSocket = (SocketAddr, Vec<DatagramSocket>, TcpListener);

fn bind_both(address: SocketAddr) -> Result<BoundSocket, BindError> {
    // Bind TCP first, because its port is exclusive. The UDP sockets share their port with each
    // other (`SO_REUSEPORT`), and would also share it with another process of the same user.
    let tcp = listen_tcp(address).and_then(|(bound, tcp)| Ok((bound, TcpListener::from_std(tcp)?)));
    let (bound, tcp) = tcp.map_err(|cause| BindError { address, transport: "TCP", cause })?;
    let udp = DatagramSocket::bind(bound, udp_socket_count());
    let udp = udp.map_err(|cause| BindError { address: bound, transport: "UDP", cause })?;
    Ok((bound, udp, tcp))
}

fn bind_both_ipv6_only(port: u16) -> io::Result<(Vec<DatagramSocket>, TcpListener)> {
    let tcp = TcpListener::from_std(listen_tcp_ipv6_only(port)?)?;
    Ok((DatagramSocket::bind_ipv6_only(port, udp_socket_count())?, tcp))
}

fn udp_socket_count() -> usize {
    std::thread::available_parallelism().map_or(1, std::num::NonZero::get).min(UDP_SOCKETS_MAX)
}

fn listen_tcp_ipv6_only(port: u16) -> io::Result<std::net::TcpListener> {
    let listener = rt::net::system::listen_ipv6_only_detached(port)?;
    SockRef::from(&listener).listen(BACKLOG)?;
    Ok(listener)
}

fn listen_tcp(address: SocketAddr) -> io::Result<(SocketAddr, std::net::TcpListener)> {
    let listener = rt::net::system::listen_detached(address)?;
    SockRef::from(&listener).listen(BACKLOG)?;
    Ok((listener.local_addr()?, listener))
}

//! The listeners of the HTTP server: TCP ports and Unix sockets.

use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::time::Duration;

use rt::net::{KeepAlive, TcpListener, TcpStream};
use rt::os::{self, UnixListener, UnixStream};

/// Idle time after which the operating system sends TCP keepalive probes.
///
/// A blocking query may send nothing for up to ten minutes, but firewalls and address translators
/// forget a connection after about five. Without probes, the server would also not notice that a
/// client has lost power.
const KEEPALIVE: Duration = Duration::from_secs(60);
/// Time between two keepalive probes.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(15);
/// Number of unanswered keepalive probes after which the connection is closed.
const KEEPALIVE_RETRIES: u32 = 4;

/// Number of connections that can wait to be accepted. Thousands of clients can reconnect at the same
/// moment. The kernel lowers it to `net.core.somaxconn`.
const BACKLOG: i32 = 16_384;

/// The address of an HTTP listener.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum HttpListen {
    /// A TCP address.
    Tcp(SocketAddr),
    /// Path of a Unix socket.
    Unix(PathBuf),
}

/// Owner and permissions of socket files. A value of `None` is left to the operating system.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct SocketFile {
    /// Id of the owner.
    pub user: Option<u32>,
    /// Id of the group.
    pub group: Option<u32>,
    /// Permission bits.
    pub mode: Option<u32>,
}

/// Listening for HTTP failed.
#[derive(Debug, thiserror::Error)]
pub enum BindError {
    /// A TCP address could not be bound.
    #[error(
        "cannot listen for {protocol} on {address}: {cause}; {}",
        tcp_advice(protocol, *address, cause)
    )]
    Tcp {
        /// `HTTP` or `HTTPS`.
        protocol: &'static str,
        /// Configured address.
        address: SocketAddr,
        /// Error of the operating system.
        cause: io::Error,
    },
    /// A Unix socket could not be bound.
    #[error("cannot listen for {protocol} on unix://{}: {cause}", path.display())]
    Unix {
        /// `HTTP` or `HTTPS`.
        protocol: &'static str,
        /// Path of the socket file.
        path: PathBuf,
        /// Error of the operating system.
        cause: io::Error,
    },
}

fn tcp_advice(protocol: &str, address: SocketAddr, cause: &io::Error) -> String {
    foreign_address(address, cause).unwrap_or_else(|| {
        let flag = protocol.to_lowercase();
        format!("choose another port with -{flag}-port or another address with -client")
    })
}

/// Explains a failure to bind if the address belongs to another machine, so that no other port helps.
pub fn foreign_address(address: SocketAddr, cause: &io::Error) -> Option<String> {
    (cause.kind() == io::ErrorKind::AddrNotAvailable).then(|| {
        format!(
            "{} is no address of this machine, so check -client and the setting addresses",
            address.ip()
        )
    })
}

/// A bound listener.
#[derive(Debug)]
pub struct Listener {
    socket: ListeningSocket,
    /// Whether clients use HTTPS.
    pub(crate) https: bool,
}

#[derive(Debug)]
enum ListeningSocket {
    /// The second listener takes the IPv6 connections if the first one has the address `0.0.0.0`.
    Tcp(TcpListener, Option<TcpListener>),
    Unix(UnixListener),
}

impl Listener {
    /// Binds a listener for HTTP. If a socket file exists but no process listens on it, it is left
    /// over from a crash and is replaced. The new socket file gets the owner and permissions of
    /// `file`.
    pub async fn bind(listen: &HttpListen, file: SocketFile) -> Result<Self, BindError> {
        let socket = ListeningSocket::bind(listen, file, "HTTP").await?;
        Ok(Self { socket, https: false })
    }

    /// Like [`Listener::bind`], for HTTPS.
    pub async fn bind_https(listen: &HttpListen, file: SocketFile) -> Result<Self, BindError> {
        let socket = ListeningSocket::bind(listen, file, "HTTPS").await?;
        Ok(Self { socket, https: true })
    }

    /// Binds a TCP port for another protocol than Consul's API, with or without TLS.
    pub async fn bind_tcp(address: SocketAddr, tls: bool) -> io::Result<Self> {
        Ok(Self { socket: listen_tcp(address).await?, https: tls })
    }

    /// Returns the TCP address with the actual port; `None` for a Unix socket.
    pub fn tcp_address(&self) -> Option<SocketAddr> {
        match &self.socket {
            ListeningSocket::Tcp(listener, _) => listener.local_addr().ok(),
            ListeningSocket::Unix(_) => None,
        }
    }

    /// Whether the [`HostRule`](crate::HostRule) applies: the listener has a loopback address and no TLS.
    /// Other listeners cannot know all names under which clients reach them.
    pub fn checks_host(&self) -> bool {
        !self.https && self.tcp_address().is_some_and(|it| it.ip().to_canonical().is_loopback())
    }

    /// Waits for the next connection.
    pub async fn accept(&self) -> io::Result<AcceptedConnection> {
        match &self.socket {
            ListeningSocket::Tcp(listener, ipv6) => {
                let accepted = match ipv6 {
                    None => listener.accept().await,
                    Some(ipv6) => tokio::select! {
                        accepted = listener.accept() => accepted,
                        accepted = ipv6.accept() => accepted,
                    },
                };
                accepted.map(|(stream, peer)| AcceptedConnection::Tcp(stream, peer))
            }
            ListeningSocket::Unix(listener) => {
                listener.accept().await.map(|(s, _)| AcceptedConnection::Unix(s))
            }
        }
    }
}

impl ListeningSocket {
    async fn bind(
        listen: &HttpListen,
        file: SocketFile,
        protocol: &'static str,
    ) -> Result<Self, BindError> {
        match listen {
            HttpListen::Tcp(address) => listen_tcp(*address)
                .await
                .map_err(|cause| BindError::Tcp { protocol, address: *address, cause }),
            HttpListen::Unix(path) => os::listen_unix(path, file.user, file.group, file.mode)
                .await
                .map(ListeningSocket::Unix)
                .map_err(|cause| BindError::Unix { protocol, path: path.clone(), cause }),
        }
    }
}

/// Binds a TCP port, and enables keepalive. Accepted connections inherit it from their listener.
async fn listen_tcp(address: SocketAddr) -> io::Result<ListeningSocket> {
    let keepalive = KeepAlive {
        idle: KEEPALIVE,
        interval: KEEPALIVE_INTERVAL,
        retries: Some(KEEPALIVE_RETRIES),
        silence_max: None,
    };

    let listener = rt::net::listen(address, BACKLOG, Some(keepalive)).await?;
    let listen = |port| rt::net::listen_ipv6_only(port, BACKLOG, Some(keepalive));
    let ipv6 = with_ipv6(listener.local_addr()?, listen);
    Ok(ListeningSocket::Tcp(listener, ipv6))
}

/// Calls `bind` with the port of an address that clients also reach over IPv6. As in Consul, that is
/// `0.0.0.0`. A failure is no error: the machine may have no IPv6, or another listener may have the port.
pub fn with_ipv6<T>(bound: SocketAddr, bind: impl FnOnce(u16) -> io::Result<T>) -> Option<T> {
    if bound.ip() != Ipv4Addr::UNSPECIFIED {
        return None;
    }
    let log =
        |error: &io::Error| tracing::info!(address = %bound, %error, "listening only on IPv4");
    bind(bound.port()).inspect_err(log).ok()
}

/// A connection that a client has opened.
#[derive(Debug)]
pub enum AcceptedConnection {
    /// A TCP connection, with the address of the client.
    Tcp(TcpStream, SocketAddr),
    /// A connection of a Unix socket.
    Unix(UnixStream),
}

impl AcceptedConnection {
    /// Returns the client's address; `None` if it uses a Unix socket.
    pub(crate) fn client(&self) -> Option<IpAddr> {
        match self {
            AcceptedConnection::Tcp(_, peer) => Some(peer.ip().to_canonical()),
            AcceptedConnection::Unix(_) => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use socket2::SockRef;

    use super::*;

    #[tokio::test]
    async fn accepted_connections_have_tcp_keepalive() {
        let address = SocketAddr::from(([127, 0, 0, 1], 0));
        let listener = Listener::bind(&HttpListen::Tcp(address), SocketFile::default()).await;
        let listener = listener.expect("a free port");
        let address = listener.tcp_address().expect("TCP");
        let (_client, accepted) = tokio::join!(TcpStream::connect(address), listener.accept());
        let Ok(AcceptedConnection::Tcp(stream, _)) = accepted else { panic!("no connection") };
        let socket = SockRef::from(&stream);
        assert!(socket.keepalive().expect("readable"));
        #[cfg(target_os = "linux")]
        assert_eq!(socket.tcp_keepalive_time().expect("readable"), KEEPALIVE);
    }

    #[tokio::test]
    async fn hundreds_of_clients_can_wait_to_be_accepted() {
        let listener = Listener::bind_tcp(([127, 0, 0, 1], 0).into(), false).await.expect("bound");
        let (address, mut clients) = (listener.tcp_address().expect("an address"), Vec::new());
        for _ in 0..300 {
            let client = tokio::time::timeout(Duration::from_secs(10), TcpStream::connect(address));
            clients.push(client.await.expect("connected in time").expect("connected"));
        }
    }

    #[test]
    fn another_port_is_advised_only_if_it_can_help() {
        let advice =
            |kind: io::ErrorKind| tcp_advice("HTTPS", ([10, 0, 0, 2], 8501).into(), &kind.into());
        assert!(advice(io::ErrorKind::AddrInUse).contains("another port with -https-port"));
        assert!(advice(io::ErrorKind::AddrNotAvailable).starts_with("10.0.0.2 is no address of"));
    }
}

//! The addresses that the proxy listens on and connects to.

use std::fmt;
use std::io;
use std::path::PathBuf;
use std::time::Duration;

use listener::{AcceptedConnection, BindError, HttpListen, Listener, SocketFile};
use model::text::network::HostPort;
use rt::os::UnixStream;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpStream, lookup_host};

/// A connection without TLS, to or from a program on this machine.
pub(crate) type PlainStream = Box<dyn ByteStream>;

/// A TCP connection, or one of a Unix socket.
pub(crate) trait ByteStream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> ByteStream for T {}

/// An address of a socket.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Address {
    /// An IP address or a host name, and a port.
    Tcp(String, u16),
    /// The path of a Unix socket, and the permissions that it gets if the proxy creates it.
    Unix(PathBuf, Option<u32>),
}

impl Address {
    /// Parses `host:port`, `[IPv6]:port`, `:port` or `port`. The last two mean `default_host`.
    pub fn parse(text: &str, default_host: &str) -> Result<Self, String> {
        let parts = HostPort::split(text).unwrap_or(HostPort {
            host: "",
            port: text,
            lacks_brackets: false,
        });
        let port = parts.valid_port().ok_or("it must end with a port from 1 to 65535")?;
        if parts.lacks_brackets {
            return Err("an IPv6 address needs brackets".to_owned());
        }

        let host = parts.host;
        Ok(Self::Tcp(if host.is_empty() { default_host } else { host }.to_owned(), port))
    }

    pub(crate) async fn bind(&self) -> io::Result<Listener> {
        match self {
            Self::Tcp(host, port) => {
                let address = lookup_host((host.as_str(), *port)).await?.next();
                Listener::bind_tcp(address.ok_or(io::ErrorKind::AddrNotAvailable)?, false).await
            }
            Self::Unix(path, mode) => {
                let file = SocketFile { mode: *mode, ..SocketFile::default() };
                let bound = Listener::bind(&HttpListen::Unix(path.clone()), file).await;
                bound
                    .map_err(|(BindError::Tcp { cause, .. } | BindError::Unix { cause, .. })| cause)
            }
        }
    }

    pub(crate) async fn connect(&self) -> io::Result<PlainStream> {
        Ok(match self {
            Self::Tcp(host, port) => Box::new(connect_tcp(host, *port).await?),
            Self::Unix(path, _) => Box::new(UnixStream::connect(path).await?),
        })
    }
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Tcp(host, port) if host.contains(':') => write!(f, "[{host}]:{port}"),
            Self::Tcp(host, port) => write!(f, "{host}:{port}"),
            Self::Unix(path, _) => write!(f, "unix://{}", path.display()),
        }
    }
}

pub(crate) async fn connect_tcp(host: &str, port: u16) -> io::Result<TcpStream> {
    let stream = TcpStream::connect((host, port)).await?;
    stream.set_nodelay(true)?;
    Ok(stream)
}

pub(crate) fn plain_stream(accepted: AcceptedConnection) -> PlainStream {
    match accepted {
        AcceptedConnection::Tcp(stream, _) => Box::new(stream),
        AcceptedConnection::Unix(stream) => Box::new(stream),
    }
}

/// Fails if `work` takes longer than `limit`.
pub(crate) async fn within<T>(
    limit: Duration,
    work: impl Future<Output = io::Result<T>>,
) -> io::Result<T> {
    let late = |_| Err(io::Error::new(io::ErrorKind::TimedOut, format!("no answer in {limit:?}")));
    tokio::time::timeout(limit, work).await.unwrap_or_else(late)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_are_read_in_all_notations() {
        for (text, wanted) in [
            ("80", Ok("here:80")),
            (":80", Ok("here:80")),
            ("db.example:80", Ok("db.example:80")),
            ("[::1]:80", Ok("[::1]:80")),
            ("::1:80", Err("an IPv6 address needs brackets")),
            ("db", Err("it must end with a port from 1 to 65535")),
            ("db:0", Err("it must end with a port from 1 to 65535")),
            ("db:65536", Err("it must end with a port from 1 to 65535")),
        ] {
            let parsed = Address::parse(text, "here").map(|address| address.to_string());
            assert_eq!(parsed, wanted.map(str::to_owned).map_err(str::to_owned), "{text}");
        }
    }
}

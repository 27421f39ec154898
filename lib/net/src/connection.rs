//! An open connection, with or without TLS.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll};

use rt::net::TcpStream;
#[cfg(any(test, feature = "sim"))]
use tokio::io::DuplexStream;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::runtime::Handle;
use tokio_rustls::TlsStream;
use tokio_rustls::rustls::pki_types::CertificateDer;

/// An open connection. The code that serves it is compiled separately for each variant, so support
/// for TLS does not slow down the other connections.
pub(crate) enum Connection {
    /// A connection without TLS.
    Plain(TcpStream),
    /// A connection with TLS. It is boxed, because the state of TLS is large.
    Tls(Box<TlsStream<Transport>>),
    /// A connection without a socket, between two simulated processes.
    #[cfg(any(test, feature = "sim"))]
    Memory(DuplexStream),
}

impl Connection {
    /// Returns the socket, for example to set its options.
    pub(crate) fn socket(&self) -> io::Result<&TcpStream> {
        match self {
            Self::Plain(socket) => Ok(socket),
            Self::Tls(stream) => stream.get_ref().0.socket().ok_or_else(detached),
            #[cfg(any(test, feature = "sim"))]
            Self::Memory(_) => Err(io::ErrorKind::Unsupported.into()),
        }
    }

    /// Moves the connection to another runtime. The conversions are necessary, because a tokio
    /// socket is bound to one runtime.
    pub(crate) fn move_to(self, runtime: &Handle) -> io::Result<Self> {
        let rebind = |socket: TcpStream| {
            let socket = socket.into_std()?;
            let _runtime = runtime.enter();
            TcpStream::from_std(socket)
        };
        match self {
            Self::Plain(socket) => rebind(socket).map(Self::Plain),
            Self::Tls(mut stream) => {
                let socket = stream.get_mut().0.socket_mut();
                *socket = Some(rebind(socket.take().ok_or_else(detached)?)?);
                Ok(Self::Tls(stream))
            }
            #[cfg(any(test, feature = "sim"))]
            Self::Memory(stream) => Ok(Self::Memory(stream)),
        }
    }
}

fn detached() -> io::Error {
    io::ErrorKind::NotConnected.into()
}

/// What a handshake or a TLS stream runs on. A peer that uses TLS, but shows no certificate, proves the
/// gossip key with a second TLS stream inside of the first.
pub(crate) enum Transport {
    /// [`Connection::move_to`] takes the socket out and puts another one in, because a TLS stream
    /// cannot be rebuilt around a new socket. At all other times it is `Some`.
    Socket(Option<TcpStream>),
    Tls(Box<TlsStream<Transport>>),
}

trait ByteChannel: AsyncRead + AsyncWrite + Unpin {}

impl<S: AsyncRead + AsyncWrite + Unpin> ByteChannel for S {}

impl Transport {
    /// Returns the connection, once its handshake is complete.
    pub(crate) fn into_connection(self) -> io::Result<Connection> {
        match self {
            Self::Socket(socket) => socket.map(Connection::Plain).ok_or_else(detached),
            Self::Tls(stream) => Ok(Connection::Tls(stream)),
        }
    }

    /// Returns the certificates, or the public key, that the peer has shown in the innermost TLS stream.
    pub(crate) fn shown(&self) -> &[CertificateDer<'static>] {
        match self {
            Self::Socket(_) => &[],
            Self::Tls(stream) => stream.get_ref().1.peer_certificates().unwrap_or_default(),
        }
    }

    fn socket(&self) -> Option<&TcpStream> {
        match self {
            Self::Socket(socket) => socket.as_ref(),
            Self::Tls(stream) => stream.get_ref().0.socket(),
        }
    }

    fn socket_mut(&mut self) -> &mut Option<TcpStream> {
        match self {
            Self::Socket(socket) => socket,
            Self::Tls(stream) => stream.get_mut().0.socket_mut(),
        }
    }

    fn with<T>(
        self: Pin<&mut Self>,
        act: impl FnOnce(Pin<&mut dyn ByteChannel>) -> Poll<io::Result<T>>,
    ) -> Poll<io::Result<T>> {
        match self.get_mut() {
            Self::Socket(Some(socket)) => act(Pin::new(socket)),
            Self::Socket(None) => Poll::Ready(Err(detached())),
            Self::Tls(stream) => act(Pin::new(&mut **stream)),
        }
    }
}

impl AsyncRead for Transport {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.with(|socket| socket.poll_read(context, buffer))
    }
}

impl AsyncWrite for Transport {
    fn poll_write(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.with(|socket| socket.poll_write(context, bytes))
    }

    /// Writes several TLS records, of at most 16 KiB each, with one system call.
    fn poll_write_vectored(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        parts: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.with(|socket| socket.poll_write_vectored(context, parts))
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.with(|socket| socket.poll_flush(context))
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.with(|socket| socket.poll_shutdown(context))
    }
}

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

/// An open connection. The code that serves it is compiled separately for each variant, so support
/// for TLS does not slow down the other connections.
pub(crate) enum Connection {
    /// A connection without TLS.
    Plain(TcpStream),
    /// A connection with TLS. It is boxed, because the state of TLS is large.
    Tls(Box<TlsStream<DetachableSocket>>),
    /// A connection without a socket, between two simulated processes.
    #[cfg(any(test, feature = "sim"))]
    Memory(DuplexStream),
}

impl Connection {
    /// Returns the socket, for example to set its options.
    pub(crate) fn socket(&self) -> io::Result<&TcpStream> {
        match self {
            Self::Plain(socket) => Ok(socket),
            Self::Tls(stream) => stream.get_ref().0.0.as_ref().ok_or_else(detached),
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
                let DetachableSocket(socket) = stream.get_mut().0;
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

/// The socket below a TLS stream. [`Connection::move_to`] takes the socket out and puts another one
/// in, because a TLS stream cannot be rebuilt around a new socket. At all other times it is `Some`.
pub(crate) struct DetachableSocket(pub(crate) Option<TcpStream>);

impl DetachableSocket {
    fn with<T>(
        self: Pin<&mut Self>,
        act: impl FnOnce(Pin<&mut TcpStream>) -> Poll<io::Result<T>>,
    ) -> Poll<io::Result<T>> {
        match &mut self.get_mut().0 {
            Some(socket) => act(Pin::new(socket)),
            None => Poll::Ready(Err(detached())),
        }
    }
}

impl AsyncRead for DetachableSocket {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.with(|socket| socket.poll_read(context, buffer))
    }
}

impl AsyncWrite for DetachableSocket {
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

//! Refuses Unix sockets and syslog. Their types exist, so that callers compile, but have no values.
//! Docker listens on a named pipe.

use std::io;
use std::path::Path;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::windows::named_pipe::{ClientOptions, NamedPipeClient};
use windows_sys::Win32::Foundation::ERROR_PIPE_BUSY;

use super::{is_one_of, unsupported};

/// The beginning of an address of Docker that continues with the path of a pipe.
pub const DOCKER_SCHEME: &str = "npipe://";
/// The pipe on which Docker usually listens.
pub const DOCKER_SOCKET: &str = "//./pipe/docker_engine";
/// Empty, because there is no syslog.
pub const SYSLOG_SOCKETS: &[&str] = &[];

/// Pause before the next attempt to connect to a pipe that is busy with another client.
const BUSY_PAUSE: Duration = Duration::from_millis(20);

/// Returns the error of [`check_unix_sockets`](crate::os::check_unix_sockets).
#[macro_export]
macro_rules! with_unix_socket {
    ($builder:expr, $path:expr) => {{
        let _ = $path;
        $crate::os::check_unix_sockets().map(|()| $builder)
    }};
}

fn refusal() -> io::Error {
    unsupported("Unix sockets are not supported on Windows; use an IP address and a port")
}

/// Always fails.
pub fn check_unix_sockets() -> io::Result<()> {
    Err(refusal())
}

/// Always fails.
pub async fn listen_unix(
    _path: &Path,
    _user: Option<u32>,
    _group: Option<u32>,
    _mode: Option<u32>,
) -> io::Result<UnixListener> {
    Err(refusal())
}

/// Always fails.
pub fn connect_unix_datagram(_path: &str) -> io::Result<UnixDatagram> {
    Err(refusal())
}

/// Connects to Docker at a pipe such as [`DOCKER_SOCKET`]. The caller limits the time.
pub async fn connect_docker(path: &str) -> io::Result<NamedPipeClient> {
    // Any other path would open a file, and the request would overwrite it.
    let name = path.strip_prefix("//./pipe/").filter(|name| !name.contains(".."));
    let path = format!(r"\\.\pipe\{}", name.ok_or_else(refusal)?);
    loop {
        match ClientOptions::new().open(&path) {
            Err(error) if is_one_of(&error, &[ERROR_PIPE_BUSY]) => {}
            opened => return opened,
        }
        tokio::time::sleep(BUSY_PAUSE).await;
    }
}

/// A listening Unix socket.
#[derive(Debug)]
pub enum UnixListener {}

impl UnixListener {
    /// Waits for a connection.
    pub async fn accept(&self) -> io::Result<(UnixStream, ())> {
        match *self {}
    }
}

/// A Unix socket for datagrams.
#[derive(Debug)]
pub enum UnixDatagram {}

impl UnixDatagram {
    /// Sends a datagram.
    pub async fn send(&self, _bytes: &[u8]) -> io::Result<usize> {
        match *self {}
    }
}

/// A connection of a Unix socket.
#[derive(Debug)]
pub struct UnixStream(!);

impl UnixStream {
    /// Always fails.
    pub async fn connect(_path: impl AsRef<Path>) -> io::Result<Self> {
        Err(refusal())
    }
}

impl AsyncRead for UnixStream {
    fn poll_read(
        self: Pin<&mut Self>,
        _: &mut Context<'_>,
        _: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        match self.0 {}
    }
}

impl AsyncWrite for UnixStream {
    fn poll_write(self: Pin<&mut Self>, _: &mut Context<'_>, _: &[u8]) -> Poll<io::Result<usize>> {
        match self.0 {}
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.0 {}
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.0 {}
    }
}

/// A connection to the syslog daemon.
#[derive(Debug)]
pub enum SyslogSocket {}

impl SyslogSocket {
    /// Always fails.
    pub fn connect(_path: &Path, _send_max: Duration) -> io::Result<Self> {
        Err(refusal())
    }

    /// Sends one message.
    pub fn send(&mut self, _message: &str) -> io::Result<()> {
        match *self {}
    }
}

//! Sockets that have a path in the file system.

use std::fs::{self, Permissions};
use std::io::{self, Write as _};
use std::os::unix::fs::{FileTypeExt as _, PermissionsExt as _, chown};
use std::os::unix::net as blocking;
use std::path::Path;
use std::time::Duration;

pub use tokio::net::{UnixDatagram, UnixListener, UnixStream};

/// The beginning of an address of Docker that continues with a path.
pub const DOCKER_SCHEME: &str = "unix://";
/// The path at which Docker usually listens.
pub const DOCKER_SOCKET: &str = "/var/run/docker.sock";
/// Sockets on which syslog daemons listen. Empty if the system has no syslog.
pub const SYSLOG_SOCKETS: &[&str] = &["/dev/log", "/var/run/syslog", "/var/run/log"];

/// Lets a `ClientBuilder` of reqwest connect to a Unix socket, and returns it in an `io::Result`.
/// This is a macro, so that this crate does not depend on reqwest.
#[macro_export]
macro_rules! with_unix_socket {
    ($builder:expr, $path:expr) => {
        ::std::io::Result::Ok($builder.unix_socket($path))
    };
}

/// Fails if this system has no Unix sockets. The error says what to use instead.
pub fn check_unix_sockets() -> io::Result<()> {
    Ok(())
}

/// Listens on a Unix socket, whose file gets this owner, group and mode. If a socket file exists but
/// no process listens on it, it is left over from a crash and is replaced.
pub async fn listen_unix(
    path: &Path,
    user: Option<u32>,
    group: Option<u32>,
    mode: Option<u32>,
) -> io::Result<UnixListener> {
    let listener = bind_path(path).await?;
    let path = path.to_owned();
    let own = move || {
        if user.is_some() || group.is_some() {
            chown(&path, user, group)?;
        }
        mode.map_or(Ok(()), |mode| fs::set_permissions(&path, Permissions::from_mode(mode)))
    };
    tokio::task::spawn_blocking(own).await.map_err(io::Error::other)??;
    Ok(listener)
}

async fn bind_path(path: &Path) -> io::Result<UnixListener> {
    match UnixListener::bind(path) {
        Err(error) if error.kind() == io::ErrorKind::AddrInUse => {
            let is_socket = tokio::fs::symlink_metadata(path).await?.file_type().is_socket();
            if !is_socket || UnixStream::connect(path).await.is_ok() {
                return Err(error);
            }
            tokio::fs::remove_file(path).await?;
            UnixListener::bind(path)
        }
        bound => bound,
    }
}

/// Returns a socket that sends datagrams to this path.
pub fn connect_unix_datagram(path: &str) -> io::Result<UnixDatagram> {
    let socket = UnixDatagram::unbound()?;
    socket.connect(path)?;
    Ok(socket)
}

/// Connects to Docker at a path such as [`DOCKER_SOCKET`].
pub async fn connect_docker(path: &str) -> io::Result<UnixStream> {
    UnixStream::connect(path).await
}

/// A connection to the syslog daemon, of the type that the daemon has chosen. Its methods block the
/// thread.
#[derive(Debug)]
pub enum SyslogSocket {
    /// Each message is a datagram.
    Datagram(blocking::UnixDatagram),
    /// A line break ends each message (RFC 6587 §3.4.2).
    Stream(blocking::UnixStream),
}

impl SyslogSocket {
    /// Connects to the daemon. `send_max` is the longest time that a message waits for it.
    pub fn connect(path: &Path, send_max: Duration) -> io::Result<Self> {
        let socket = blocking::UnixDatagram::unbound()?;
        if socket.connect(path).is_ok() {
            socket.set_write_timeout(Some(send_max))?;
            return Ok(Self::Datagram(socket));
        }
        let socket = blocking::UnixStream::connect(path)?;
        socket.set_write_timeout(Some(send_max))?;
        Ok(Self::Stream(socket))
    }

    /// Sends one message.
    pub fn send(&mut self, message: &str) -> io::Result<()> {
        match self {
            Self::Datagram(socket) => socket.send(message.as_bytes()).map(drop),
            Self::Stream(socket) => socket.write_all(format!("{message}\n").as_bytes()),
        }
    }
}

//! Sets the options of sockets.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use rt::net::{KeepAlive, TcpListener, TcpStream};

/// Number of connections that can wait to be accepted. All agents of a server that dies move to the
/// others at the same moment. The kernel lowers it to `net.core.somaxconn`.
const BACKLOG: i32 = 16_384;

/// Opens the RPC port.
pub async fn listen(address: SocketAddr) -> io::Result<TcpListener> {
    rt::net::listen(address, BACKLOG, None).await
}

/// Disables Nagle's algorithm, and lets the system close the connection if the other host
/// acknowledges nothing for `silence_max`.
///
/// On a busy connection, the TCP user timeout detects such a host. On an idle connection, keepalive
/// probes detect it. The first probe is sent after the connection has been idle for `keepalive`.
pub(crate) fn prepare(
    socket: &TcpStream,
    silence_max: Duration,
    keepalive: Duration,
) -> io::Result<()> {
    socket.set_nodelay(true)?;
    let (interval, silence_max) = (Duration::from_secs(1), Some(silence_max));
    rt::net::keep_alive(socket, KeepAlive { idle: keepalive, interval, retries: None, silence_max })
}

#[cfg(test)]
mod tests {
    use socket2::SockRef;

    use super::*;

    #[tokio::test]
    async fn a_silent_host_is_noticed_by_the_system() {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        let address = listener.local_addr().expect("bound");
        let socket = TcpStream::connect(address).await.expect("connected");
        prepare(&socket, Duration::from_secs(6), Duration::from_secs(3)).expect("settable");
        assert!(socket.nodelay().expect("readable"));
        let socket = SockRef::from(&socket);
        assert!(socket.keepalive().expect("readable"));
        #[cfg(target_os = "linux")]
        {
            let timeout = socket.tcp_user_timeout().expect("readable");
            assert_eq!(timeout, Some(Duration::from_secs(6)));
            assert_eq!(socket.tcp_keepalive_time().expect("readable"), Duration::from_secs(3));
        }
    }
}

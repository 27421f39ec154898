//! Accepts connections at the addresses of all instances. Their programs still run when they lose the
//! registry. If their ports refused connections, Muster would take them for crashed.

use std::io;
use std::net::Ipv4Addr;

use tokio::net::TcpSocket;
use tokio::task::JoinSet;

/// Number of connections that can wait to be accepted.
const BACKLOG: u32 = 4_096;

/// Opens one port on all loopback addresses, and returns it. A new task of `tasks` keeps it open.
pub(super) fn open(tasks: &mut JoinSet<()>) -> io::Result<u16> {
    let socket = TcpSocket::new_v4()?;
    // A socket for each address would need more files than a process can open.
    socket.bind_device(Some(b"lo"))?;
    socket.bind((Ipv4Addr::UNSPECIFIED, 0).into())?;

    let listener = socket.listen(BACKLOG)?;
    let port = listener.local_addr()?.port();
    tasks.spawn(async move { while listener.accept().await.is_ok() {} });
    Ok(port)
}

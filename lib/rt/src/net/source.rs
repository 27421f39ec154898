//! Opens connections to other members from this node's own address.
//!
//! A machine with several addresses would otherwise use whichever the routing table names, and
//! firewalls and `serf_lan_allowed_cidrs` know only the address to which the node is bound.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};
use std::pin::pin;
use std::time::Duration;

use tokio::net::{TcpSocket, TcpStream};
use tokio::time::timeout;

/// Time for which only the wanted source address is tried. It is well below the 250 ms after which an
/// agent looks for a detour.
const HEAD_START: Duration = Duration::from_millis(100);

/// Connects from the address `source`, unless that is a wildcard. If it cannot reach the target, the
/// system chooses the address.
pub async fn connect_from(source: IpAddr, to: SocketAddr) -> io::Result<TcpStream> {
    let is_usable = !source.is_unspecified() && source.is_ipv4() == to.is_ipv4();
    if !is_usable || default_source(to).is_ok_and(|default| default == source) {
        return TcpStream::connect(to).await;
    }

    let mut bound = pin!(connect_bound(source, to));
    match timeout(HEAD_START, &mut bound).await {
        Ok(Ok(stream)) => return Ok(stream),
        Ok(Err(_)) => return TcpStream::connect(to).await,
        Err(_) => {}
    }

    // The way may be slow, or drop the packets of either address.
    let mut unbound = pin!(TcpStream::connect(to));
    tokio::select! {
        biased;
        first = &mut bound => if first.is_ok() { first } else { unbound.await },
        first = &mut unbound => if first.is_ok() { first } else { bound.await },
    }
}

async fn connect_bound(source: IpAddr, to: SocketAddr) -> io::Result<TcpStream> {
    let socket = if to.is_ipv4() { TcpSocket::new_v4()? } else { TcpSocket::new_v6()? };
    socket.bind(SocketAddr::new(source, 0))?;
    socket.connect(to).await
}

/// Returns whether a connection to `to` would come from that very address, because it is one of this machine.
pub fn is_own_address(to: SocketAddr) -> bool {
    default_source(to).is_ok_and(|source| source == to.ip())
}

/// Returns the address from which the system would connect to `to`. Sends no packet.
fn default_source(to: SocketAddr) -> io::Result<IpAddr> {
    let any: IpAddr =
        if to.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
    let socket = UdpSocket::bind((any, 0))?;
    socket.connect(to)?;
    Ok(socket.local_addr()?.ip())
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpListener;

    use super::*;

    #[tokio::test]
    async fn a_connection_starts_from_the_source_unless_that_cannot_be_used() {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        let to = listener.local_addr().expect("bound");

        // The last source is no address of this machine.
        for (source, wanted) in [
            ("127.0.0.7", "127.0.0.7"),
            ("0.0.0.0", "127.0.0.1"),
            ("::1", "127.0.0.1"),
            ("192.0.2.1", "127.0.0.1"),
        ] {
            let stream = connect_from(source.parse().expect("an address"), to).await;
            let found = stream.expect("connected").local_addr().expect("bound").ip();
            assert_eq!(found.to_string(), wanted, "{source}");
        }
    }
}

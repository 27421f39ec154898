//! The connection to a system that gets the metrics.

use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr, ToSocketAddrs as _};
use std::time::Duration;

use rt::Clock;
use rt::os::{self, UnixDatagram};
use tokio::io::AsyncWriteExt as _;
use tokio::net::{TcpStream, UdpSocket};
use tokio::time::{Instant, timeout};

use super::{Destination, Protocol, line};
use crate::telemetry::store::MetricUpdate;

/// Maximum time for connecting, and also for sending one batch of updates.
const SEND_MAX: Duration = Duration::from_secs(5);

/// Pause after a failed attempt to connect.
const RETRY_AFTER: Duration = Duration::from_secs(5);

/// Time after which the name of a UDP receiver is looked up again. The sender of a datagram does
/// not notice that the receiver has moved.
const LOOK_UP_AFTER: Duration = Duration::from_secs(300);

/// The connection to a system. It is opened when there is something to send.
pub(super) struct PushConnection {
    destination: Destination,
    clock: Clock,
    /// The open socket, and when it was opened.
    open: Option<(Socket, Instant)>,
    /// The other addresses of the receiver's name. The last one is next.
    untried: Vec<SocketAddr>,
    /// When to look the name up again after a failure.
    retry_at: Option<Instant>,
}

enum Socket {
    Udp(UdpSocket),
    Unix(UnixDatagram),
    Tcp(TcpStream),
}

impl PushConnection {
    pub(super) fn new(destination: Destination, clock: Clock) -> Self {
        Self { destination, clock, open: None, untried: Vec::new(), retry_at: None }
    }

    /// Sends these updates to the first address that takes them. After an error, a later call begins with
    /// the first address again.
    pub(super) async fn send(&mut self, updates: &[MetricUpdate]) -> io::Result<()> {
        let packets = line::packets(updates, &self.destination.protocol);
        let now = self.clock.now();
        let has_moved = |(socket, since): &mut (Socket, Instant)| {
            matches!(socket, Socket::Udp(_)) && now.duration_since(*since) > LOOK_UP_AFTER
        };
        if self.open.take_if(has_moved).is_some() {
            self.untried.clear();
        }

        loop {
            let sent = self.send_to_current(&packets, now).await;
            if sent.is_ok() || self.untried.is_empty() {
                return sent;
            }
        }
    }

    async fn send_to_current(&mut self, packets: &[String], now: Instant) -> io::Result<()> {
        let (mut socket, since) = match self.open.take() {
            Some(open) => open,
            None => (self.connect(now).await?, now),
        };
        timeout(SEND_MAX, socket.send(packets)).await.map_err(|_| io::ErrorKind::TimedOut)??;
        self.open = Some((socket, since));
        Ok(())
    }

    async fn connect(&mut self, now: Instant) -> io::Result<Socket> {
        if self.retry_at.is_some_and(|at| now < at) {
            return Err(io::ErrorKind::NotConnected.into());
        }
        let connected = self.connect_to_next().await;
        self.retry_at = (connected.is_err() && self.untried.is_empty()).then(|| now + RETRY_AFTER);
        connected
    }

    async fn connect_to_next(&mut self) -> io::Result<Socket> {
        if let Some(path) = self.destination.address.strip_prefix("unix://") {
            return os::connect_unix_datagram(path).map(Socket::Unix);
        }
        if self.untried.is_empty() {
            let name = self.destination.address.clone();
            // Wait for the lookup without a time limit. Otherwise, the next attempt would start another
            // lookup while this one still runs.
            let found = rt::on_thread("metrics lookup", move || name.to_socket_addrs()).await??;
            self.untried = found.collect();
            self.untried.reverse();
        }

        let address = self.untried.pop().ok_or(io::ErrorKind::HostUnreachable)?;
        match self.destination.protocol {
            Protocol::Statsd | Protocol::Dogstatsd(_) => {
                let any: SocketAddr = match address {
                    SocketAddr::V4(_) => (Ipv4Addr::UNSPECIFIED, 0).into(),
                    SocketAddr::V6(_) => (Ipv6Addr::UNSPECIFIED, 0).into(),
                };
                let socket = UdpSocket::bind(any).await?;
                socket.connect(address).await?;
                Ok(Socket::Udp(socket))
            }
            Protocol::Statsite => {
                let connecting = timeout(SEND_MAX, TcpStream::connect(address)).await;
                Ok(Socket::Tcp(connecting.map_err(|_| io::ErrorKind::TimedOut)??))
            }
        }
    }
}

impl Socket {
    async fn send(&mut self, packets: &[String]) -> io::Result<()> {
        match self {
            Socket::Udp(socket) => {
                for packet in packets {
                    socket.send(packet.as_bytes()).await?;
                }
                // A closed port on this machine has refused the last datagram by now.
                socket.take_error()?.map_or(Ok(()), Err)
            }
            Socket::Unix(socket) => {
                for packet in packets {
                    socket.send(packet.as_bytes()).await?;
                }
                Ok(())
            }
            Socket::Tcp(stream) => stream.write_all(packets.concat().as_bytes()).await,
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::AsyncReadExt as _;
    use tokio::net::TcpListener;

    use super::*;
    use crate::telemetry::store::MetricValue;

    const LINE: &[u8] = b"a:1|c\n";

    /// Sends one line to a name that has a refusing address before this one.
    async fn send_past_a_refusal(protocol: Protocol, receiver: SocketAddr) {
        let refusing = SocketAddr::new(Ipv4Addr::new(127, 0, 0, 2).into(), receiver.port());
        let destination = Destination { protocol, address: String::new() };
        let mut connection = PushConnection::new(destination, Clock::system());
        connection.untried = vec![receiver, refusing];

        let update =
            MetricUpdate { name: "a".into(), labels: Vec::new(), value: MetricValue::Count(1) };
        connection.send(&[update]).await.expect("the second address takes it");
    }

    #[tokio::test]
    async fn metrics_reach_the_second_address_of_a_name() {
        let socket = UdpSocket::bind("127.0.0.1:0").await.expect("a socket");
        send_past_a_refusal(Protocol::Statsd, socket.local_addr().expect("bound")).await;
        let mut datagram = [0; LINE.len()];
        timeout(SEND_MAX, socket.recv(&mut datagram)).await.expect("soon").expect("received");
        assert_eq!(datagram, LINE);

        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a socket");
        send_past_a_refusal(Protocol::Statsite, listener.local_addr().expect("bound")).await;
        let mut text = Vec::new();
        listener.accept().await.expect("a client").0.read_to_end(&mut text).await.expect("read");
        assert_eq!(text, LINE);
    }
}

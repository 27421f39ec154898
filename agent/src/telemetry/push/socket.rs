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
    /// When to connect again after a failure.
    retry_at: Option<Instant>,
}

enum Socket {
    Udp(UdpSocket),
    Unix(UnixDatagram),
    Tcp(TcpStream),
}

impl PushConnection {
    pub(super) fn new(destination: Destination, clock: Clock) -> Self {
        Self { destination, clock, open: None, retry_at: None }
    }

    /// Sends these updates. After an error, the next call connects again.
    pub(super) async fn send(&mut self, updates: &[MetricUpdate]) -> io::Result<()> {
        let packets = line::packets(updates, &self.destination.protocol);
        let now = self.clock.now();
        let moved = |(socket, since): &(Socket, Instant)| {
            matches!(socket, Socket::Udp(_)) && now.duration_since(*since) > LOOK_UP_AFTER
        };
        let mut socket = match self.open.take_if(|open| !moved(open)) {
            Some((socket, since)) => (socket, since),
            None => (self.connect(now).await?, now),
        };
        let sending = async {
            match &mut socket.0 {
                Socket::Udp(socket) => {
                    for packet in &packets {
                        socket.send(packet.as_bytes()).await?;
                    }
                }
                Socket::Unix(socket) => {
                    for packet in &packets {
                        socket.send(packet.as_bytes()).await?;
                    }
                }
                Socket::Tcp(stream) => stream.write_all(packets.concat().as_bytes()).await?,
            }
            io::Result::Ok(())
        };
        timeout(SEND_MAX, sending).await.map_err(|_| io::ErrorKind::TimedOut)??;
        self.open = Some(socket);
        Ok(())
    }

    async fn connect(&mut self, now: Instant) -> io::Result<Socket> {
        if self.retry_at.is_some_and(|at| now < at) {
            return Err(io::ErrorKind::NotConnected.into());
        }
        let connected = self.try_connect().await;
        self.retry_at = connected.is_err().then(|| now + RETRY_AFTER);
        connected
    }

    async fn try_connect(&self) -> io::Result<Socket> {
        if let Some(path) = self.destination.address.strip_prefix("unix://") {
            return os::connect_unix_datagram(path).map(Socket::Unix);
        }
        let name = self.destination.address.clone();
        // Wait for the lookup without a time limit. Otherwise, the next attempt would start another
        // lookup while this one still runs.
        let found = rt::on_thread("metrics lookup", move || {
            name.to_socket_addrs().map(|mut addresses| addresses.next())
        });
        let address = found.await??.ok_or(io::ErrorKind::HostUnreachable)?;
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

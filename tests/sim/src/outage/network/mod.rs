//! A simulated IP network below the sockets of [`rt::net`]: machines, firewalls, TCP and UDP.
//!
//! One task delivers all packets in the order of their times. The kernel of a frozen process still
//! accepts connections and data, a killed process closes its sockets, and a machine that is off is
//! silent.

mod firewall;
mod tcp;
mod udp;

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::net::{IpAddr, SocketAddr};
use std::pin::pin;
use std::sync::{Arc, Mutex, MutexGuard};
use std::task::{Poll, Waker};
use std::time::Duration;
use std::{fmt, io};

use model::backend::BoxFuture;
use rt::Rng;
use rt::net::KeepAlive;
use rt::net::simulated::{ProcessNetwork, SimListener, SimStream, SimUdpSocket};
use tokio::time::{Instant, sleep};

pub(super) use self::firewall::Firewall;
use self::tcp::{TcpEnd, TcpPort};
use self::udp::{Datagram, UdpPort};

/// Longest time that a packet travels, in milliseconds. The shortest is 1.
const LATENCY_MAX_MS: u64 = 3;
/// The ports that the system gives to sockets without a port of their own.
const FREE_PORTS: std::ops::Range<u64> = 32_768..61_000;

/// The network of a run. Clones refer to the same network.
#[derive(Clone)]
pub(super) struct Network(Arc<Mutex<NetworkState>>);

struct NetworkState {
    rng: Rng,
    firewall: Firewall,
    last_id: u64,
    /// What happens next, by its time and then by the order in which it was scheduled.
    events: BTreeMap<(Instant, u64), NetworkEvent>,
    delivery: Option<Waker>,
    tcp_ends: BTreeMap<u64, TcpEnd>,
    tcp_ports: BTreeMap<SocketAddr, TcpPort>,
    udp_ports: BTreeMap<SocketAddr, UdpPort>,
}

enum NetworkEvent {
    /// The unsent bytes of this end of a connection reach the other end, unless they are lost.
    Transmit(u64),
    /// The keepalive timer of this end is due.
    Probe(u64),
    Arrival(Datagram),
}

impl Network {
    pub(super) fn new(rng: Rng) -> Self {
        Self(Arc::new(Mutex::new(NetworkState {
            rng,
            firewall: Firewall::default(),
            last_id: 0,
            events: BTreeMap::new(),
            delivery: None,
            tcp_ends: BTreeMap::new(),
            tcp_ports: BTreeMap::new(),
            udp_ports: BTreeMap::new(),
        })))
    }

    fn state(&self) -> MutexGuard<'_, NetworkState> {
        rt::lock(&self.0)
    }

    /// Changes which packets are lost.
    pub(super) fn change_firewall(&self, change: impl FnOnce(&mut Firewall)) {
        change(&mut self.state().firewall);
    }

    /// Returns the interface of a new process on the machine with this address.
    pub(super) fn interface(&self, name: &str, ip: IpAddr, wall: Duration) -> Interface {
        let (process, name) = (self.state().new_id(), name.into());
        Interface { network: self.clone(), process, name, ip, started: (Instant::now(), wall) }
    }

    /// Returns the number of sockets and packets so far. It differs as soon as two runs do.
    pub(super) fn activity(&self) -> u64 {
        self.state().last_id
    }

    /// Delivers packets, and never returns.
    pub(super) async fn run(self) {
        let mut timer = pin!(sleep(Duration::ZERO));
        poll_fn(|context| {
            let mut state = self.state();
            state.delivery = None;
            while let Some(next) = state.events.first_entry() {
                let (due, _) = *next.key();
                if due > Instant::now() {
                    timer.as_mut().reset(due);
                    if timer.as_mut().poll(context).is_pending() {
                        break;
                    }
                }
                match next.remove() {
                    NetworkEvent::Transmit(id) => state.transmit(id),
                    NetworkEvent::Probe(id) => state.probe(id),
                    NetworkEvent::Arrival(datagram) => state.deliver(datagram),
                }
            }
            state.delivery = Some(context.waker().clone());
            Poll::Pending
        })
        .await
    }
}

impl NetworkState {
    fn new_id(&mut self) -> u64 {
        self.last_id += 1;
        self.last_id
    }

    fn latency(&self) -> Duration {
        Duration::from_millis(1 + self.rng.below(LATENCY_MAX_MS))
    }

    fn schedule(&mut self, after: Duration, event: NetworkEvent) {
        let key = (Instant::now() + after, self.new_id());
        if self.events.first_key_value().is_none_or(|(first, _)| key < *first) {
            wake(&mut self.delivery);
        }
        self.events.insert(key, event);
    }

    fn free_address(&mut self, ip: IpAddr) -> SocketAddr {
        loop {
            let port = FREE_PORTS.start + self.new_id() % (FREE_PORTS.end - FREE_PORTS.start);
            let address = SocketAddr::new(ip, port as u16);
            if !self.udp_ports.contains_key(&address) {
                return address;
            }
        }
    }
}

fn wake(waker: &mut Option<Waker>) {
    if let Some(waker) = waker.take() {
        waker.wake();
    }
}

/// The network as one process sees it.
#[derive(Clone)]
pub(super) struct Interface {
    network: Network,
    process: u64,
    name: Arc<str>,
    ip: IpAddr,
    /// When the process has started, and the wall time of its machine then.
    started: (Instant, Duration),
}

impl Interface {
    /// Closes all sockets of the process, as the kernel does when the process ends. If the machine is
    /// off, the other ends learn nothing.
    pub(super) fn close_all(&self) {
        let mut state = self.network.state();
        state.udp_ports.retain(|_, port| port.process != self.process);
        state.close_tcp_of(self.process, self.ip);
    }

    fn own_address(&self, wanted: SocketAddr) -> SocketAddr {
        match wanted.port() {
            0 => self.network.state().free_address(self.ip),
            port => SocketAddr::new(self.ip, port),
        }
    }
}

/// Shows the name of the process, with which the trace labels its log.
impl fmt::Debug for Interface {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.name)
    }
}

impl ProcessNetwork for Interface {
    fn connect(&self, to: SocketAddr) -> BoxFuture<'static, io::Result<Box<dyn SimStream>>> {
        Box::pin(tcp::connect(self.clone(), to))
    }

    fn listen(
        &self,
        address: SocketAddr,
        keepalive: Option<KeepAlive>,
    ) -> io::Result<Box<dyn SimListener>> {
        tcp::listen(self, self.own_address(address), keepalive)
    }

    fn bind(&self, address: SocketAddr) -> io::Result<Box<dyn SimUdpSocket>> {
        udp::bind(self, self.own_address(address))
    }
}

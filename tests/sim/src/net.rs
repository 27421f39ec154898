//! The simulated network between servers. Each message is delayed separately, so a later call can
//! overtake an earlier one.
//!
//! Some messages are lost or duplicated, links are cut in one or both directions, and connections
//! break. As with TCP, a stream keeps its order and can lose only its end. A [`LinkFault`] holds up
//! the log while heartbeats pass.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use futures_util::{StreamExt as _, stream};
use model::NodeId;
use model::backend::{BoxFuture, ByteStream};
use model::rpc::RpcError;
use net::{Channel, Handler, NetError, NodeRole, Peer, method};
use rt::{Rng, Tasks};
use server::sim::RaftTransport;
use tokio::sync::{mpsc, oneshot};
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use crate::trace::Trace;

/// Maximum number of messages in transit in one direction of a stream.
const WINDOW: usize = 4;
/// Maximum time until a stream breaks after its link was cut.
const STALL_MAX: Duration = Duration::from_millis(1_500);
/// Maximum time until an attempt to connect fails if the link is cut.
const CONNECT_MAX: Duration = Duration::from_millis(1_000);
/// Size of the largest message that passes [`LinkFault::LargeLost`].
pub(crate) const PACKET_BYTES_MAX: usize = 1_400;
/// Interval at which a message that a [`LinkFault`] holds up tries again.
const RESEND_EVERY: Duration = Duration::from_millis(10);
/// Time for which messages pass in each period of [`LinkFault::Delayed`], in milliseconds.
const BURST_MS: u64 = 50;

/// A fault of the links to one server that does not affect small calls, such as heartbeats.
#[derive(Debug, Clone, Copy)]
pub(crate) enum LinkFault {
    /// Each stream has this bandwidth.
    Narrow { bytes_per_s: u64 },
    /// Streams arrive in one burst for each period, so a message is up to one period late.
    Delayed { period_ms: u64 },
    /// Large packets to and from the server are lost, as with a wrong MTU. A stream stalls from its first
    /// large message until the repair, and large calls and responses never arrive.
    LargeLost,
}

impl LinkFault {
    /// Draws a bandwidth below what the clients write.
    pub(crate) fn narrow(rng: &Rng) -> Self {
        Self::Narrow { bytes_per_s: 1_000 + rng.below(5_000) }
    }

    /// Draws a delay, which may be too short for a follower to pass its readers on.
    pub(crate) fn delayed(rng: &Rng) -> Self {
        Self::Delayed { period_ms: 500 + rng.below(4_000) }
    }

    /// Returns whether a stream's message of `size` bytes must still wait.
    fn holds_up(self, size: usize, sent_us: u64, now_us: u64) -> bool {
        match self {
            Self::Narrow { bytes_per_s } => {
                now_us - sent_us < size as u64 * 1_000_000 / bytes_per_s
            }
            Self::Delayed { period_ms } => (now_us / 1_000) % period_ms >= BURST_MS,
            Self::LargeLost => size > PACKET_BYTES_MAX,
        }
    }
}

/// Loss, duplication and delay of messages.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Weather {
    /// Number of lost messages out of 1,000.
    pub(crate) lost: u64,
    /// Number of duplicated messages out of 1,000.
    pub(crate) twice: u64,
    /// Minimum and maximum delay of a message, in microseconds.
    pub(crate) delay_us: (u64, u64),
}

impl Weather {
    pub(crate) const FAIR: Weather = Weather { lost: 0, twice: 0, delay_us: (100, 1_500) };
}

struct Attached {
    handler: Arc<dyn Handler>,
    up: CancellationToken,
}

struct Inner {
    servers: BTreeMap<u8, Attached>,
    /// Links that are cut in one direction. Each is a pair of sender and receiver.
    cut: BTreeSet<(u8, u8)>,
    /// For each pair of servers, a token whose cancellation breaks all connections between them.
    pairs: BTreeMap<(u8, u8), CancellationToken>,
    weather: Weather,
    /// The fault of the links to each server.
    link_faults: BTreeMap<u8, LinkFault>,
    /// When a message last reached each server, in microseconds of virtual time.
    heard: BTreeMap<u8, u64>,
}

/// The simulated network.
pub(crate) struct Net {
    inner: Mutex<Inner>,
    rng: Rng,
    trace: Arc<Trace>,
    tasks: Tasks,
}

/// Returns the number of the server with this address.
fn number(at: SocketAddr) -> u8 {
    match at.ip() {
        std::net::IpAddr::V4(ip) => ip.octets()[3],
        std::net::IpAddr::V6(_) => 0,
    }
}

pub(crate) fn address(number: u8) -> SocketAddr {
    ([127, 0, 0, number], 8300).into()
}

pub(crate) fn node_id(number: u8) -> NodeId {
    NodeId([number; 16])
}

fn pair(a: u8, b: u8) -> (u8, u8) {
    (a.min(b), a.max(b))
}

impl Net {
    pub(crate) fn new(rng: Rng, trace: Arc<Trace>, tasks: Tasks) -> Arc<Self> {
        let inner = Inner {
            servers: BTreeMap::new(),
            cut: BTreeSet::new(),
            pairs: BTreeMap::new(),
            weather: Weather::FAIR,
            link_faults: BTreeMap::new(),
            heard: BTreeMap::new(),
        };
        Arc::new(Self { inner: Mutex::new(inner), rng, trace, tasks })
    }

    fn inner(&self) -> MutexGuard<'_, Inner> {
        self.inner.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the interface through which a server uses the network. The interface works until
    /// `up` is cancelled.
    pub(crate) fn transport(
        self: &Arc<Self>,
        from: u8,
        up: CancellationToken,
    ) -> Arc<dyn RaftTransport> {
        Arc::new(From { net: Arc::clone(self), from, up })
    }

    pub(crate) fn attach(&self, server: u8, handler: Arc<dyn Handler>, up: CancellationToken) {
        self.inner().servers.insert(server, Attached { handler, up });
    }

    pub(crate) fn set_weather(&self, weather: Weather) {
        self.inner().weather = weather;
    }

    pub(crate) fn cut(&self, from: u8, to: u8) {
        self.inner().cut.insert((from, to));
    }

    pub(crate) fn heal(&self, from: u8, to: u8) {
        self.inner().cut.remove(&(from, to));
    }

    pub(crate) fn heal_all(&self) {
        let mut inner = self.inner();
        inner.cut.clear();
        inner.link_faults.clear();
        inner.weather = Weather::FAIR;
    }

    pub(crate) fn impair(&self, to: u8, fault: LinkFault) {
        self.trace.note(format_args!("links to server {to}: {fault:?}"));
        self.inner().link_faults.insert(to, fault);
    }

    /// Ends the [`LinkFault`] of a server.
    pub(crate) fn repair(&self, to: u8) {
        if let Some(fault) = self.inner().link_faults.remove(&to) {
            self.trace.note(format_args!("links to server {to}: end of {fault:?}"));
        }
    }

    pub(crate) fn link_fault(&self, to: u8) -> Option<LinkFault> {
        self.inner().link_faults.get(&to).copied()
    }

    /// Returns whether each small call between any two servers arrives promptly.
    pub(crate) fn delivers_small_calls(&self) -> bool {
        let inner = self.inner();
        inner.cut.is_empty() && inner.weather == Weather::FAIR
    }

    /// Breaks all connections between two servers. They can reconnect immediately.
    pub(crate) fn break_pair(&self, a: u8, b: u8) {
        if let Some(token) = self.inner().pairs.remove(&pair(a, b)) {
            token.cancel();
        }
    }

    /// Returns when a message last reached this server, in microseconds.
    pub(crate) fn heard_us(&self, server: u8) -> u64 {
        self.inner().heard.get(&server).copied().unwrap_or_default()
    }

    fn is_cut(&self, from: u8, to: u8) -> bool {
        self.inner().cut.contains(&(from, to))
    }

    fn is_too_large(&self, from: u8, to: u8, size: usize) -> bool {
        let loses_large = |server| matches!(self.link_fault(server), Some(LinkFault::LargeLost));
        size > PACKET_BYTES_MAX && (loses_large(from) || loses_large(to))
    }

    fn pair_token(&self, a: u8, b: u8) -> CancellationToken {
        self.inner().pairs.entry(pair(a, b)).or_default().clone()
    }

    fn target(&self, to: u8) -> Option<(Arc<dyn Handler>, CancellationToken)> {
        let inner = self.inner();
        let attached = inner.servers.get(&to).filter(|attached| !attached.up.is_cancelled())?;
        Some((Arc::clone(&attached.handler), attached.up.clone()))
    }

    fn chance(&self, of_thousand: u64) -> bool {
        of_thousand > 0 && self.rng.below(1_000) < of_thousand
    }

    /// Waits for the delay of one message. Returns whether the message arrives.
    async fn travel(&self, from: u8, to: u8) -> bool {
        let weather = self.inner().weather;
        let (least, most) = weather.delay_us;
        let lost = self.chance(weather.lost);
        sleep(Duration::from_micros(least + self.rng.below(most - least + 1))).await;
        let arrives = !lost && !self.is_cut(from, to);
        if arrives {
            let now_us = self.trace.now_us();
            self.inner().heard.insert(to, now_us);
        }
        arrives
    }
}

fn refused(to: SocketAddr, kind: io::ErrorKind) -> NetError {
    NetError::Connect { address: to, cause: Arc::new(io::Error::from(kind)) }
}

/// A server's connection to the network.
struct From {
    net: Arc<Net>,
    from: u8,
    up: CancellationToken,
}

/// A message that belongs to a call (and not to a stream).
struct Letter {
    net: Arc<Net>,
    from: u8,
    to: u8,
    channel: Channel,
    method: u16,
    body: Bytes,
}

fn peer(from: u8) -> Peer {
    let (address, node_id) = (address(from), node_id(from));
    let (datacenter, state_version) = ("dc1".to_owned(), model::command::STATE_VERSION);
    Peer { address, node_id, role: NodeRole::Server, datacenter, state_version }
}

impl Letter {
    /// Delivers the message, calls the handler and returns the response.
    async fn carry(self, answer: oneshot::Sender<Result<Bytes, NetError>>) {
        let Letter { net, from, to, channel, method, body } = self;
        let mut answer = answer;
        let at = address(to);
        if net.is_too_large(from, to, body.len()) || !net.travel(from, to).await {
            return;
        }
        let Some((handler, up)) = net.target(to) else {
            if net.travel(to, from).await {
                let _ = answer.send(Err(refused(at, io::ErrorKind::ConnectionRefused)));
            }
            return;
        };
        let size = body.len();
        net.trace.note(format_args!("net {from}>{to} {channel:?} {method} {size}"));
        let broken = net.pair_token(from, to);
        let call = handler.call(&peer(from), channel, method, body);
        let given_up = async {
            // Raft's control messages are delivered even if the caller has given up. Other requests
            // are cancelled together with their caller.
            if channel == Channel::RaftControl {
                std::future::pending::<()>().await;
            }
            answer.closed().await;
        };
        let result = tokio::select! {
            biased;
            () = up.cancelled() => Err(NetError::Closed(at)),
            () = broken.cancelled() => Err(NetError::Closed(at)),
            () = given_up => return,
            result = call => result,
        };

        let size = result.as_ref().map_or(0, Bytes::len);
        if !net.is_too_large(to, from, size) && net.travel(to, from).await {
            let _ = answer.send(result);
        }
    }
}

/// Returns whether a message may be duplicated. This is the case for Raft's control messages,
/// because a duplicate does no harm. The exception is the request to take over leadership. It must
/// not arrive twice.
fn may_come_twice(channel: Channel, number: u16) -> bool {
    channel == Channel::RaftControl && number != method::RAFT + 3
}

impl RaftTransport for From {
    fn call(
        &self,
        to: SocketAddr,
        channel: Channel,
        method: u16,
        body: Bytes,
        limit: Duration,
    ) -> BoxFuture<'static, Result<Bytes, NetError>> {
        let (net, from, up) = (Arc::clone(&self.net), self.from, self.up.clone());
        Box::pin(async move {
            if up.is_cancelled() {
                return Err(NetError::Stopping);
            }
            let to_number = number(to);
            let letter = |body: Bytes| Letter {
                net: Arc::clone(&net),
                from,
                to: to_number,
                channel,
                method,
                body,
            };
            let twice = net.inner().weather.twice;
            if may_come_twice(channel, method) && net.chance(twice) {
                let (nobody, _) = oneshot::channel();
                net.tasks.spawn_until_stop("second copy", letter(body.clone()).carry(nobody));
            }
            let (answer, answered) = oneshot::channel();
            net.tasks.spawn_until_stop("message", letter(body).carry(answer));
            let waiting = async {
                match answered.await {
                    Ok(answer) => answer,
                    // The message was lost. The caller gets no error, and waits until its own time
                    // limit has passed.
                    Err(_) => std::future::pending().await,
                }
            };
            tokio::select! {
                biased;
                () = up.cancelled() => Err(NetError::Stopping),
                answer = timeout(limit, waiting) => answer.unwrap_or(Err(NetError::Timeout(to))),
            }
        })
    }

    fn stream(
        &self,
        to: SocketAddr,
        channel: Channel,
        method: u16,
        first: Bytes,
        outgoing: ByteStream,
        limit: Duration,
    ) -> BoxFuture<'static, Result<ByteStream, NetError>> {
        let (net, from, up) = (Arc::clone(&self.net), self.from, self.up.clone());
        Box::pin(async move {
            let target = number(to);
            if !net.travel(from, target).await || net.is_cut(target, from) {
                sleep(limit.min(CONNECT_MAX)).await;
                return Err(refused(to, io::ErrorKind::TimedOut));
            }
            let Some((handler, target_up)) = net.target(target) else {
                return Err(refused(to, io::ErrorKind::ConnectionRefused));
            };
            let broken = net.pair_token(from, target).child_token();
            for end in [up, target_up] {
                let broken = broken.clone();
                net.tasks.spawn_until_stop("end of stream", async move {
                    tokio::select! {
                        biased;
                        () = broken.cancelled() => {}
                        () = end.cancelled() => broken.cancel(),
                    }
                });
            }
            net.trace.note(format_args!("net {from}>{target} {channel:?} {method} stream"));
            let (sent, incoming) = mpsc::channel(WINDOW);
            let way = Way { net: Arc::clone(&net), from, to: target, broken: broken.clone() };
            net.tasks.spawn_until_stop("stream out", way.pump(outgoing, sent));
            let answers =
                handler.stream(&peer(from), channel, method, first, items(incoming)).await?;
            let (sent, answered) = mpsc::channel(WINDOW);
            let way = Way { net: Arc::clone(&net), from: target, to: from, broken: broken.clone() };
            net.tasks.spawn_until_stop("stream back", way.pump(answers, sent));
            let guard = broken.drop_guard();
            Ok(Box::pin(items(answered).map(move |item| {
                let _held = &guard;
                item
            })) as ByteStream)
        })
    }
}

fn items(items: mpsc::Receiver<Result<Bytes, RpcError>>) -> ByteStream {
    Box::pin(stream::unfold(items, |mut items| async {
        let item = items.recv().await?;
        Some((item, items))
    }))
}

/// One direction of a stream.
struct Way {
    net: Arc<Net>,
    from: u8,
    to: u8,
    broken: CancellationToken,
}

impl Way {
    async fn pump(self, mut source: ByteStream, sink: mpsc::Sender<Result<Bytes, RpcError>>) {
        loop {
            let item = tokio::select! {
                biased;
                () = self.broken.cancelled() => {
                    let _ = sink.try_send(Err(RpcError::Broken("connection broke".to_owned())));
                    return;
                }
                () = sink.closed() => return,
                item = source.next() => item,
            };
            let Some(item) = item else { return };
            let size = item.as_ref().map_or(0, Bytes::len);
            tokio::select! {
                biased;
                () = self.broken.cancelled() => {
                    let _ = sink.try_send(Err(RpcError::Broken("connection broke".to_owned())));
                    return;
                }
                () = self.pass(size) => {}
            }
            if item.is_ok() {
                let (from, to) = (self.from, self.to);
                self.net.trace.note(format_args!("net {from}>{to} item {size}"));
            }
            if sink.send(item).await.is_err() {
                return;
            }
        }
    }

    /// Delivers one message of the stream. If a packet is lost, the packet is sent again. If the
    /// link stays cut, the connection breaks.
    async fn pass(&self, size: usize) {
        let sent_us = self.net.trace.now_us();
        let holds_up = |fault: LinkFault| fault.holds_up(size, sent_us, self.net.trace.now_us());
        while self.net.is_too_large(self.from, self.to, size)
            || self.net.link_fault(self.to).is_some_and(holds_up)
        {
            sleep(RESEND_EVERY).await;
        }

        let mut stalled = Duration::ZERO;
        while !self.net.travel(self.from, self.to).await {
            let pause = Duration::from_millis(50);
            stalled += pause;
            if stalled >= STALL_MAX {
                self.broken.cancel();
                return std::future::pending().await;
            }
            sleep(pause).await;
        }
    }
}

//! The driver of the core: it owns the sockets, timers and requests of a pool, and runs on a thread
//! of its own. The core makes all decisions.

use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use futures_util::stream::{FuturesUnordered, StreamExt as _};
use model::gossip::members::{Members, MembershipError};
use model::row::CoordinateV1;
use rt::net::{
    DetachedListener, DetachedUdpSocket, PortKind, ReceivedDatagram, TcpListener, TcpStream,
    UdpSocket,
};
use rt::{Clock, ConnectionLimit};
use tokio::sync::{broadcast, mpsc, oneshot, watch};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::config::GossipError;
use crate::context::DriverAction;
use crate::core::Core;
use crate::events::DeliveredEvent;
use crate::handle::{AnsweringNode, DriverCommand, SharedState};
use crate::io::channel::{HandshakeParams, PeerStream};
use crate::io::keyring_requests::KeyringRequests;
use crate::io::messages::{self, MessageStreams};
use crate::io::peers::{self, PeersFile};
use crate::io::reach;
use crate::io::relay::{self, ReceivingPool};
use crate::io::stream::{self, IncomingPeer, IoStepFuture, IoStepResult};
use crate::io::tunnel::{TunnelPlan, TunnelRequest};
use crate::join::known::KnownPeers;
use crate::keyring::query;
use crate::keyring::relay::RelayRequest;
use crate::keyring::ring::KeyList;
use crate::pool::PoolKind;
use crate::problems;
use crate::timing::Timing;
use crate::wire::dropped;
use crate::wire::envelope::PACKET_MAX;
use crate::wire::exchange::{HelloRefusal, RefusalKind, frame};

/// Maximum number of open streams, incoming and outgoing together.
const STREAMS_MAX: usize = 128;
/// Maximum number of incoming streams from one address: half of the total, so that a flood from one
/// address leaves capacity for all others.
const STREAMS_PER_ADDRESS: usize = 64;
/// Maximum number of members that are contacted at the same time over TCP or from a separate UDP
/// socket. Further members are contacted later. This keeps some streams free for exchanges of
/// member tables, even when hundreds of members fail together.
const REACHES_MAX: usize = 64;
/// Maximum number of open streams, incoming and outgoing together, that carry keyring requests to
/// other datacenters. Such a stream can stay open for a minute.
const RELAYS_MAX: usize = 32;
/// Maximum number of waiting datagrams that are handled before the timers, in each turn of the
/// event loop. After this process was stalled, many answers wait in the socket. If the timers ran
/// first, the members that sent these answers would count as silent.
const DATAGRAMS_PER_TURN: usize = 4_096;
/// Minimum time between two updates of the statistics for operators.
const STATS_EVERY: Duration = Duration::from_secs(1);
/// Minimum time between two warnings about connections from addresses that are not allowed.
const SOURCE_LOG_EVERY: Duration = Duration::from_secs(60);
/// If a turn of the event loop takes longer than this, it is logged. Other members may suspect a
/// node that is this slow.
const SLOW_TURN: Duration = Duration::from_millis(50);

/// The time on the core's clock when the process starts. It is not 0, because the core also has to
/// represent earlier times: some members failed or left days before the process started.
pub(crate) const CLOCK_START: Duration = Duration::from_secs(1 << 32);

/// The parts from which the driver is built.
pub(crate) struct DriverParts {
    pub(crate) udp: DetachedUdpSocket,
    pub(crate) tcp: DetachedListener,
    pub(crate) commands: mpsc::Receiver<DriverCommand>,
    pub(crate) timing: watch::Receiver<Timing>,
    pub(crate) remembered: watch::Receiver<Option<Duration>>,
    pub(crate) ring: watch::Receiver<Arc<KeyList>>,
    pub(crate) members: watch::Sender<Arc<Members>>,
    pub(crate) events: broadcast::Sender<DeliveredEvent>,
    pub(crate) link: Arc<SharedState>,
    pub(crate) peers_path: Option<PathBuf>,
    /// The peers that the previous run knew, if writing them to disk failed when this run started.
    /// They must still be written.
    pub(crate) unwritten: Option<KnownPeers>,
    /// See [`PeersFile::address`].
    pub(crate) last_address: Option<SocketAddr>,
    /// See [`PeersFile::may_have_moved`].
    pub(crate) may_have_moved: bool,
    /// This node's network coordinate in its previous run.
    pub(crate) coordinate: Option<CoordinateV1>,
    pub(crate) clock: Clock,
    pub(crate) stop: CancellationToken,
}

pub(crate) struct Driver {
    core: Core,
    udp: UdpSocket,
    tcp: TcpListener,
    commands: mpsc::Receiver<DriverCommand>,
    timing: watch::Receiver<Timing>,
    remembered: watch::Receiver<Option<Duration>>,
    ring: watch::Receiver<Arc<KeyList>>,
    members: watch::Sender<Arc<Members>>,
    events: broadcast::Sender<DeliveredEvent>,
    link: Arc<SharedState>,
    peers_path: Option<PathBuf>,
    clock: Clock,
    stop: CancellationToken,
    epoch: Instant,
    open: bool,
    steps: FuturesUnordered<IoStepFuture>,
    message_streams: MessageStreams,
    connection_limit: ConnectionLimit,
    /// Limits the number of streams that carry keyring requests to other datacenters.
    relays: ConnectionLimit,
    writing: bool,
    to_write: Option<PeersFile>,
    joining: BTreeMap<u64, oneshot::Sender<Result<AnsweringNode, MembershipError>>>,
    joined: VecDeque<(u64, Result<AnsweringNode, MembershipError>)>,
    leaving: Vec<oneshot::Sender<()>>,
    keyring_requests: KeyringRequests,
    left: bool,
    stats_at: Option<Duration>,
    /// When a connection from an address that is not allowed was last logged.
    source_logged_at: Option<Duration>,
    buffer: Vec<u8>,
}

enum DriverEvent {
    Stop,
    Opened,
    Readable,
    Stepped(IoStepResult),
    Accepted(TcpStream, SocketAddr),
    Asked(DriverCommand),
    Retimed,
    Remembered,
    Rekeyed,
    Time,
}

impl Driver {
    /// Creates the driver. Must be called inside the thread's runtime.
    pub(crate) fn new(core: Core, parts: DriverParts, epoch: Instant) -> io::Result<Self> {
        let udp = UdpSocket::from_std(parts.udp)?;
        if let Err(error) = rt::net::ask_for_arrival_times(&udp) {
            tracing::info!(%error,
                "the kernel provides no packet timestamps: round-trip times are less exact");
        }
        Ok(Self {
            keyring_requests: KeyringRequests::new(core.context.config.keyring_path()),
            core,
            udp,
            tcp: TcpListener::from_std(parts.tcp)?,
            commands: parts.commands,
            timing: parts.timing,
            remembered: parts.remembered,
            ring: parts.ring,
            members: parts.members,
            events: parts.events,
            link: parts.link,
            peers_path: parts.peers_path,
            clock: parts.clock,
            stop: parts.stop,
            epoch,
            open: false,
            steps: FuturesUnordered::new(),
            message_streams: MessageStreams::default(),
            connection_limit: ConnectionLimit::new(usize::MAX, STREAMS_PER_ADDRESS),
            relays: ConnectionLimit::new(RELAYS_MAX, RELAYS_MAX),
            writing: false,
            to_write: None,
            joining: BTreeMap::new(),
            joined: VecDeque::new(),
            leaving: Vec::new(),
            left: false,
            stats_at: None,
            source_logged_at: None,
            // One byte more than the maximum size, to detect datagrams that are too long.
            buffer: vec![0; PACKET_MAX + 1],
        })
    }

    fn now(&self) -> Duration {
        CLOCK_START + self.clock.now().saturating_duration_since(self.epoch)
    }

    /// Runs until the process stops. Signals `ready` once the first list of members is published.
    pub(crate) async fn run(mut self, ready: oneshot::Sender<()>) {
        self.flush();
        let _ = ready.send(());
        loop {
            let event = self.next_event().await;
            let before = self.now();
            match event {
                DriverEvent::Stop => break,
                DriverEvent::Opened => self.open = true,
                // These events are handled below, in every turn of the loop.
                DriverEvent::Readable | DriverEvent::Time => {}
                DriverEvent::Stepped(stepped) => self.on_stepped(stepped),
                DriverEvent::Accepted(stream, from) => self.on_accepted(stream, from),
                DriverEvent::Asked(command) => self.on_command(command),
                DriverEvent::Retimed => {
                    let timing = *self.timing.borrow_and_update();
                    self.core.set_timing(timing);
                }
                DriverEvent::Remembered => {
                    let time = *self.remembered.borrow_and_update();
                    self.core.set_remembered(time);
                }
                DriverEvent::Rekeyed => {
                    let ring = Arc::clone(&self.ring.borrow_and_update());
                    self.core.set_ring(ring);
                }
            }
            self.drain_datagrams();
            self.core.on_time(self.now());
            self.flush();
            self.note_turn(before);
        }
        self.write_last_peers().await;
    }

    async fn next_event(&mut self) -> DriverEvent {
        let deadline = self.core.deadline().map(|at| self.epoch + at.saturating_sub(CLOCK_START));
        let time = async {
            match deadline {
                Some(at) => tokio::time::sleep_until(at).await,
                None => std::future::pending().await,
            }
        };
        // The socket is the last branch. Every turn reads all waiting datagrams anyway, and a flood
        // of datagrams must not delay the other events.
        tokio::select! {
            biased;
            () = self.stop.cancelled() => DriverEvent::Stop,
            () = self.link.open.notified(), if !self.open => DriverEvent::Opened,
            Some(command) = self.commands.recv() => DriverEvent::Asked(command),
            Ok(()) = self.timing.changed() => DriverEvent::Retimed,
            Ok(()) = self.remembered.changed() => DriverEvent::Remembered,
            Ok(()) = self.ring.changed() => DriverEvent::Rekeyed,
            Some(stepped) = self.steps.next() => DriverEvent::Stepped(stepped),
            never = self.message_streams.run() => match never {},
            Ok((stream, from)) = self.tcp.accept(), if self.open && self.steps.len() < STREAMS_MAX =>
                DriverEvent::Accepted(stream, from),
            () = time => DriverEvent::Time,
            _ = self.udp.readable(), if self.open => DriverEvent::Readable,
        }
    }

    fn drain_datagrams(&mut self) {
        if !self.open {
            return;
        }
        for _ in 0..DATAGRAMS_PER_TURN {
            match rt::net::try_receive(&self.udp, &mut self.buffer) {
                Ok(ReceivedDatagram { from, .. })
                    if !self.core.context.config.security.allows(from.ip())
                        || self.refuses_public(from.ip()) =>
                {
                    dropped("network");
                }
                // Ignore empty datagrams, with which other members only test whether the port is
                // open.
                Ok(ReceivedDatagram { length: 0, .. }) => {}
                Ok(ReceivedDatagram { length, at: came, .. }) => {
                    let now = self.now();
                    // Without a timestamp from the kernel, assume that the datagram arrived just
                    // now.
                    let waited =
                        came.map_or(Duration::ZERO, |at| self.clock.wall().saturating_sub(at));
                    let arrived = now.saturating_sub(waited);
                    match self.buffer.get(..length) {
                        Some(bytes) if length <= PACKET_MAX => {
                            self.core.on_datagram(now, arrived, bytes);
                            if self.core.context.others() == 0 {
                                self.link.sought.notify_waiters();
                            }
                        }
                        _ => dropped("length"),
                    }
                    while let Some((to, bytes)) = self.core.datagram() {
                        self.send(to, &bytes);
                    }
                }
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => return,
                // The socket reports an ICMP error for a packet that this node sent. Ignore the
                // error, because the probe of that member fails anyway.
                Err(_) => dropped("socket"),
            }
        }
    }

    fn on_accepted(&mut self, stream: TcpStream, from: SocketAddr) {
        if !self.core.context.config.security.allows(from.ip()) {
            self.log_refused_source(from);
            return dropped("network");
        }
        let limit = self.core.context.config.timing.stream_timeout;
        match self.connection_limit.admit(from.ip()) {
            Ok(permit) => {
                let from = IncomingPeer { address: from, _permit: permit };
                if self.refuses_public(from.address.ip()) {
                    let sources = &self.core.context.config.security.sources;
                    let text = sources.refusal(from.address.ip(), PortKind::Cluster);
                    let refusal = vec![HelloRefusal::new(RefusalKind::Network, text).encode()];
                    let stream = PeerStream::plain(stream);
                    return self.steps.push(stream::answer(stream, from, refusal, limit));
                }
                self.steps.push(stream::accept(stream, from, handshake_params(&self.core), limit));
            }
            Err(_) => dropped("stream of a busy address"),
        }
    }

    /// Whether an address is refused because no key protects this pool.
    fn refuses_public(&self, address: IpAddr) -> bool {
        let context = &self.core.context;
        context.seal.terms().takes_plain() && !context.config.security.sources.admits(address)
    }

    fn log_refused_source(&mut self, from: SocketAddr) {
        let now = self.now();
        if self.source_logged_at.is_none_or(|at| now >= at + SOURCE_LOG_EVERY) {
            self.source_logged_at = Some(now);
            tracing::warn!(address = %from.ip(),
                "refused a gossip connection from outside serf_lan_allowed_cidrs or \
                 serf_wan_allowed_cidrs; if it came from a member, check that member's bind_addr");
        }
    }

    /// Handles the hello, which is the first frame of an incoming stream.
    fn on_hello(&mut self, stream: PeerStream, from: IncomingPeer, hello: Vec<u8>) {
        let limit = self.core.context.config.timing.stream_timeout;
        let now = self.now();
        if let Some((&query::frame::KEYS_QUESTION, question)) = hello.split_first() {
            let sealed = stream.is_sealed();
            let Some(stream) = self.keyring_requests.hold(stream, from) else {
                return dropped("stream");
            };
            if self.core.on_stream_question(now, stream, sealed, question).is_err() {
                self.keyring_requests.release(stream);
                dropped("question");
            }
            return;
        }
        if hello.first().copied().is_some_and(RelayRequest::begins_with) {
            let config = &self.core.context.config;
            let request = RelayRequest::decode(&config.node_id, stream.is_sealed(), &hello);
            let (Ok(request), Ok(permit)) = (request, self.relays.admit(from.address.ip())) else {
                return dropped("question");
            };
            let (link, datacenter) = (Arc::clone(&self.link), config.datacenter.clone());
            let members = Arc::clone(&self.members.borrow());
            let asked = ReceivingPool { link, pool: config.pool, datacenter, members };
            return self.steps.push(relay::answer(stream, from, request, asked, permit, limit));
        }
        if hello.first() == Some(&frame::MESSAGE) {
            return match messages::read_header(&self.core.context, frame::MESSAGE, &hello) {
                Ok(header) if header.is_for_this_run => {
                    self.steps.push(messages::read(stream, from, header.from, limit));
                }
                _ => dropped("message"),
            };
        }
        if hello.first() == Some(&frame::TUNNEL) {
            let request = TunnelRequest::accept(&self.core.context, stream, &hello);
            if request.and_then(|it| self.link.tunnels.get()?.try_send(it).ok()).is_none() {
                dropped("stream");
            }
            return;
        }
        if hello.first() == Some(&frame::PING) {
            return match self.core.on_stream_ping(now, &hello) {
                Some(pong) => self.steps.push(stream::answer(stream, from, vec![pong], limit)),
                None => dropped("stream ping"),
            };
        }
        if self.link.stopped_joining.get().is_some() {
            let text =
                "the contacted node has stopped joining, because its id is in use".to_owned();
            let refusal = HelloRefusal::new(RefusalKind::Busy, text).encode();
            return self.steps.push(stream::answer(stream, from, vec![refusal], limit));
        }
        match self.core.on_hello(now, &hello) {
            Ok(()) => self.steps.push(stream::read_state(stream, from, hello, limit)),
            Err(refusal) => {
                tracing::debug!(from = %from.address,
                    "refused another node that wanted to exchange member lists");
                self.steps.push(stream::answer(stream, from, vec![refusal], limit));
            }
        }
    }

    fn on_stepped(&mut self, stepped: IoStepResult) {
        let limit = self.core.context.config.timing.stream_timeout;
        let now = self.now();
        match stepped {
            IoStepResult::Refused(node) => self.core.on_refused(now, &node),
            IoStepResult::Listening(node) => self.core.on_listening(&node),
            IoStepResult::Pong { node, pong } => self.core.on_pong(now, &node, &pong),
            IoStepResult::Hello { stream, from, hello } => self.on_hello(stream, from, hello),
            IoStepResult::State { stream, from, hello, state } => {
                match self.core.on_state(now, &hello, &state) {
                    Ok((welcome, state)) => {
                        let frames = vec![welcome, state];
                        self.steps.push(stream::answer(stream, from, frames, limit));
                    }
                    Err(_) => dropped("state"),
                }
            }
            IoStepResult::Dialed { token, answer } => self.core.on_dialed(now, token, answer),
            IoStepResult::Persisted(result) => {
                self.writing = false;
                let is_lan = self.core.context.config.pool == PoolKind::Lan;
                problems::MEMBER_FILE.note(if is_lan { "LAN" } else { "WAN" }, &result);
                if let Err(error) = result {
                    self.core.on_peers_unsaved();
                    tracing::warn!(%error, "cannot save the list of members; retrying. Without it, \
                        this node can only rejoin through `retry_join` after a restart");
                }
                if let Some(peers) = self.to_write.take() {
                    self.write_peers(peers);
                }
            }
            IoStepResult::Replied { target, reply } => {
                self.core.on_stream_reply(now, target, reply)
            }
            IoStepResult::KeysStored(written) => self.core.on_keys_stored(now, written),
            IoStepResult::WrongKey { from, why } => {
                // Any scanner of ports looks like a node without a key.
                if why == crate::keyring::handshake::HandshakeError::WrongKey {
                    self.link.note_wrong_key(from.ip());
                }
                self.keyring_requests.note_wrong_key(now, from, why)
            }
            IoStepResult::Message { from, body } => self.link.deliver(from, body),
            IoStepResult::Done => {}
            IoStepResult::Broken => dropped("stream"),
        }
    }

    fn on_command(&mut self, command: DriverCommand) {
        let now = self.now();
        match command {
            DriverCommand::Join { address, expected, done } => {
                let token = self.core.join(now, address, expected);
                self.joining.insert(token, done);
            }
            DriverCommand::SaveManualEntries => {
                self.core.lifecycle.saved.manual_entries = self.link.manual_entries();
                self.core.save_peers(now);
            }
            DriverCommand::Probe(node) => self.core.probe_now(now, &node),
            DriverCommand::Inspect { done } => {
                let _ = done.send(self.core.inspect(now));
            }
            DriverCommand::ForceLeave { name, prune, done } => {
                let _ = done.send(self.core.force_leave(now, &name, prune));
            }
            DriverCommand::Fire { event, done } => {
                let _ = done.send(self.core.fire(now, event));
            }
            DriverCommand::Keyring { request, done } => {
                let token = self.core.ask_keyring(now, request);
                self.keyring_requests.expect(token, done);
            }
            DriverCommand::SetConfiguredKey(key) => self.core.keyring.setting = key,
            DriverCommand::Relay { to, request, done } => {
                // If too many streams with keyring requests are open, `done` is dropped, and the
                // caller gets an error.
                if let Ok(permit) = self.relays.admit(to.address.ip()) {
                    let params = handshake_params(&self.core);
                    let limit = relay::SERVER_MAX;
                    self.steps.push(relay::ask(to, request, params, permit, limit, done));
                }
            }
            DriverCommand::Send(all) => self.core.at(now, |core| {
                for (to, body) in all {
                    self.message_streams.send(&mut core.context, to, body);
                }
            }),
            DriverCommand::Tunnel { via, done } => {
                let params = handshake_params(&self.core);
                let _ = done.send(TunnelPlan::new(&self.core.context, via, params));
            }
            DriverCommand::AnnounceRestart => self.core.announce_restart(),
            DriverCommand::SetTag { name, value } => self.core.set_tag(name, value),
            DriverCommand::Failures { done } => {
                let _ = done.send(self.core.failures());
            }
            DriverCommand::ConfirmedFailures { done } => {
                let _ = done.send(self.core.confirmed_failures());
            }
            DriverCommand::FailureAges { done } => {
                let _ = done.send(self.core.failure_ages(now));
            }
            DriverCommand::Leave { done } => {
                if self.left {
                    let _ = done.send(());
                } else {
                    self.leaving.push(done);
                    self.core.leave(now);
                }
            }
        }
    }

    /// Returns the number of streams that this node opened. Incoming streams do not count.
    /// Otherwise, strangers could use up the streams with which this node reaches members.
    fn own_steps(&self) -> usize {
        self.steps.len().saturating_sub(self.connection_limit.open())
    }

    /// Contacts a member over TCP or from a separate UDP socket, unless this node has opened too
    /// many streams.
    fn reach(&mut self, step: impl FnOnce(&Core) -> IoStepFuture) {
        if self.own_steps() < REACHES_MAX {
            self.steps.push(step(&self.core));
        } else {
            dropped("too many knocks");
        }
    }

    /// Carries out all effects of the core.
    fn flush(&mut self) {
        while let Some(effect) = self.core.effect() {
            match effect {
                DriverAction::Send { to, bytes } => self.send(to, &bytes),
                DriverAction::Dial { token, to, hello, state } => {
                    let limit = self.core.context.config.timing.stream_timeout;
                    let handshake_params = handshake_params(&self.core);
                    self.steps.push(stream::dial(token, to, hello, state, handshake_params, limit));
                }
                DriverAction::Knock { node, to } => {
                    self.reach(|core| reach::knock(node, core.context.config.bind.ip(), to));
                }
                DriverAction::StreamKnock { node, to } => {
                    self.reach(|core| reach::stream_knock(node, handshake_params(core).source, to));
                }
                DriverAction::StreamPing { node, to, frame } => self.reach(|core| {
                    let limit = core.context.config.timing.probe_period;
                    reach::ping(node, to, frame, handshake_params(core), limit)
                }),
                DriverAction::Joined { token, result } => self.joined.push_back((token, result)),
                DriverAction::Publish(members) => {
                    let config = &self.core.context.config;
                    let addresses = members.list.iter().map(|member| member.address.ip());
                    config.security.sources.set_members(config.pool.thread_name(), addresses);
                    self.members.send_replace(members);
                }
                DriverAction::Persist(peers) => self.write_peers(peers),
                // Events that arrive while the agent starts or stops are dropped, because nothing
                // receives them.
                DriverAction::DeliveredEvent(heard) => drop(self.events.send(heard)),
                DriverAction::Message { from, body } => self.link.deliver(from, body),
                DriverAction::Keys(order) => {
                    let limit = self.core.context.config.timing.stream_timeout;
                    let step = self.keyring_requests.carry_out(
                        order,
                        || handshake_params(&self.core),
                        limit,
                    );
                    self.steps.extend(step);
                }
                DriverAction::Rekeyed(ring) => self.link.set_ring(ring),
                DriverAction::Left => {
                    self.left = true;
                    for done in self.leaving.drain(..) {
                        let _ = done.send(());
                    }
                }
            }
        }
        // Report joins after the list of members was published, so that callers find the new
        // members in it.
        for (token, result) in self.joined.drain(..) {
            if let Some(done) = self.joining.remove(&token) {
                let _ = done.send(result);
            }
        }
        let is_deaf = self.core.failure.is_deaf(&self.core.context, self.now());
        self.link.is_deaf.send_if_modified(|known| std::mem::replace(known, is_deaf) != is_deaf);
        let is_mute = self.core.failure.is_mute(&self.core.context);
        self.link.is_mute.store(is_mute, std::sync::atomic::Ordering::Relaxed);
        self.renew_stats();
    }

    fn send(&mut self, to: SocketAddr, bytes: &[u8]) {
        self.core.context.rtts.on_leaving(self.now(), &to);
        // If the socket's buffer is full, the datagram is lost, as on a congested network.
        if self.udp.try_send_to(bytes, to).is_err() {
            metrics::counter!("memberlist.udp.unsent").increment(1);
        }
    }

    fn renew_stats(&mut self) {
        let now = self.now();
        if self.stats_at.is_none_or(|at| now >= at + STATS_EVERY) {
            self.stats_at = Some(now);
            self.core.measure();
            let stats = self.core.stats();
            *rt::lock(&self.link.stats) = stats;
            let keys = self.core.context.seal.ring().iter().map(|key| key.print.short()).collect();
            *rt::lock(&self.link.key_ids) = keys;
            let coordinate = *self.core.context.rtts.coordinate();
            *rt::lock(&self.link.coordinate) = coordinate;
            if let Some(all) = self.core.context.rtts.coordinates(self.core.context.config.node_id)
            {
                *rt::lock(&self.link.coordinates) = Arc::new(all);
            }
        }
    }

    /// Writes the file of known peers. Only one write runs at a time. If more writes are requested
    /// meanwhile, only the latest of them is carried out.
    fn write_peers(&mut self, peers: PeersFile) {
        let Some(path) = self.peers_path.clone() else { return };
        if self.writing {
            self.to_write = Some(peers);
        } else {
            self.writing = true;
            self.steps.push(stream::persist(path, peers));
        }
    }

    async fn write_last_peers(&mut self) {
        // Write the file even if the peers have not changed, because our latest coordinate is worth
        // saving.
        self.core.save_peers(self.now());
        self.flush();
        while self.writing {
            match self.steps.next().await {
                Some(persisted @ IoStepResult::Persisted(_)) => self.on_stepped(persisted),
                Some(_) => {}
                None => return,
            }
        }
    }

    fn note_turn(&mut self, before: Duration) {
        let took = self.now().saturating_sub(before);
        metrics::histogram!("memberlist.turn").record(took.as_secs_f64());
        if std::mem::take(&mut self.core.context.gossiped) {
            metrics::histogram!("memberlist.gossip").record(took.as_secs_f64());
        }
        if took > SLOW_TURN {
            tracing::warn!(
                ?took,
                "the gossip thread was busy for too long: the machine may be overloaded"
            );
        }
    }
}

/// Returns the handshake parameters for a stream that is opened now.
fn handshake_params(core: &Core) -> HandshakeParams {
    HandshakeParams::new(&core.context)
}

/// Reads the file of known peers on a blocking thread.
pub(crate) async fn load_peers(path: PathBuf) -> Result<PeersFile, GossipError> {
    let name = path.clone();
    match rt::spawn_blocking(move || peers::load(&path)).await {
        Ok(result) => result,
        Err(error) => {
            Err(GossipError::Peers { verb: "read", path: name, cause: io::Error::other(error) })
        }
    }
}

//! The connections that this process opened. There is one connection per address and channel, and
//! all callers share it.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use model::NodeId;
use model::backend::{BoxFuture, ByteStream};
use rt::net::TcpStream;
use rt::{Backoff, Clock, Rng, Tasks};
use tls::RpcTlsSource;
use tokio::runtime::Handle;
use tokio::sync::{Notify, Semaphore, broadcast, watch};
use tokio::time::{Instant, sleep, timeout_at};

use crate::detour::{self, Detour, FindDetours, Routes, SilenceSignals};
use crate::outbound::{CleanClose, OutboundConnection, connect};
use crate::problems;
use crate::secure::ServerTarget;
use crate::{
    Channel, HandshakeRefusal, Identity, Limits, NetError, NodeRole, PeerPolicy, ReplacedLineages,
};

/// Pause after the first failed attempt to connect. The pause doubles with each further failed
/// attempt.
const PAUSE_MIN: Duration = Duration::from_millis(50);
/// Maximum pause between attempts to connect if this process is a server. It is short, because an
/// election may be waiting for the connection.
const PAUSE_MAX_SERVER: Duration = Duration::from_millis(500);
/// Maximum pause between attempts to connect if this process is a client agent. It is longer,
/// because there are thousands of client agents.
const PAUSE_MAX_CLIENT: Duration = Duration::from_secs(2);
/// Pause after the first rejected handshake. The pause doubles with each further rejection. It is
/// long, because only an operator can fix the cause.
const PAUSE_REFUSED_MIN: Duration = Duration::from_secs(5);
/// Maximum pause after a rejected handshake.
const PAUSE_REFUSED_MAX: Duration = Duration::from_secs(60);
/// Pause after the first attempt that failed because of TLS. It is short, because clusters are
/// switched to TLS one node at a time, so the other side may soon have matching settings.
const PAUSE_TLS_MIN: Duration = Duration::from_secs(1);
/// Maximum pause after an attempt that failed because of TLS.
const PAUSE_TLS_MAX: Duration = Duration::from_secs(10);
/// Maximum timeout of a call. It is longer than any caller needs, but so short that the deadline
/// cannot overflow.
const TIMEOUT_MAX: Duration = Duration::from_secs(86_400);
/// When the pool has this many entries, it removes the unused ones. There is one entry per address
/// and channel, and most entries are unused.
const SLOTS_MAX: usize = 1_024;
/// Maximum number of reports about broken connections that a receiver has not read yet. If there
/// are more, the receiver misses the oldest reports.
const BROKEN_WAITING_MAX: usize = 64;
/// Maximum number of connections that are passed on for other agents. They count against a server's
/// limit for this agent's address, which is 100 by default.
const CARRIED_MAX: usize = 64;
/// Time over which the connections of all agents are replaced after a change of the primary gossip key.
const ROTATION_SPREAD: Duration = Duration::from_secs(30);
/// Interval at which a replaced connection is checked for open calls.
const DRAIN_CHECK: Duration = Duration::from_secs(1);

/// Opens connections on demand and shares them between callers. Clones refer to the same pool.
///
/// After a failed attempt to connect, further calls fail at once until a pause is over. So callers
/// that can choose between servers try another server without waiting. The pause grows with each
/// failure and has random jitter.
#[derive(Clone)]
pub struct Pool(Arc<PoolInner>);

struct PoolInner {
    identity: Identity,
    limits: Limits,
    tls: RpcTlsSource,
    clock: Clock,
    rng: Rng,
    tasks: Tasks,
    slots: Mutex<BTreeMap<(SocketAddr, Channel), Slot>>,
    broken: broadcast::Sender<SocketAddr>,
    /// The runtimes for connections. `None` until [`Pool::run_raft_on`] is called.
    threads: Mutex<Option<Threads>>,
    /// Set by [`Pool::find_datacenters_with`].
    find_datacenter: OnceLock<Box<FindDatacenter>>,
    /// Set by [`Pool::find_detours_with`].
    find_detours: OnceLock<Box<FindDetours>>,
    /// Set by [`Pool::connect_from`].
    source: OnceLock<IpAddr>,
    /// Set by [`Pool::recognize_servers_with`].
    is_known_server: OnceLock<Box<IsKnownServer>>,
    /// Set by [`Pool::set_policy`].
    policy: OnceLock<PeerPolicy>,
    replaced_lineages: ReplacedLineages,
    /// A permit for each connection that is passed on.
    carried: Semaphore,
    silence: SilenceSignals,
    /// Notified when a connection through another agent opens.
    new_detour: Notify,
}

/// Returns the datacenter of the server at an address, or `None` for our own datacenter.
type FindDatacenter = dyn Fn(SocketAddr) -> Option<String> + Send + Sync;

/// Returns whether the node with this id is a server of this cluster.
type IsKnownServer = dyn Fn(NodeId) -> bool + Send + Sync;

/// The runtimes on which connections run, regardless of which task opens them.
struct Threads {
    raft: Handle,
    requests: Handle,
}

type Slot = Arc<watch::Sender<State>>;

#[derive(Clone)]
enum State {
    /// The connection was not requested yet.
    New,
    Connecting {
        failures: u32,
    },
    Ready(Arc<OutboundConnection>),
    /// The last attempt to connect failed, or the connection broke. The next attempt may start at
    /// `retry_at`.
    Failed {
        failures: u32,
        retry_at: Instant,
        error: NetError,
    },
}

impl Pool {
    /// Creates an empty pool. Its connections introduce themselves to peers with `identity`, and
    /// close when `tasks` is stopped. Each new connection uses the current settings of `tls`.
    pub fn new(
        identity: Identity,
        limits: Limits,
        tls: RpcTlsSource,
        clock: Clock,
        rng: Rng,
        tasks: &Tasks,
    ) -> Self {
        let (broken, _) = broadcast::channel(BROKEN_WAITING_MAX);
        let tasks = tasks.clone();
        let slots = Mutex::default();
        Self(Arc::new(PoolInner {
            identity,
            limits,
            tls,
            clock,
            rng,
            tasks,
            slots,
            broken,
            threads: Mutex::default(),
            find_datacenter: OnceLock::new(),
            find_detours: OnceLock::new(),
            source: OnceLock::new(),
            is_known_server: OnceLock::new(),
            policy: OnceLock::new(),
            replaced_lineages: ReplacedLineages::default(),
            carried: Semaphore::new(CARRIED_MAX),
            silence: SilenceSignals::default(),
            new_detour: Notify::new(),
        }))
    }

    /// Sets the function that finds the datacenter of a server. With TLS, the certificate of a
    /// server must name its datacenter. `find` returns the datacenter of the server at an address,
    /// or `None` for ours. Only the first call has an effect.
    pub fn find_datacenters_with(
        &self,
        find: impl Fn(SocketAddr) -> Option<String> + Send + Sync + 'static,
    ) {
        let _ = self.0.find_datacenter.set(Box::new(find));
    }

    /// Sets the function that finds other agents through which to reach a server, if the direct
    /// connection fails. Only the first call has an effect.
    pub fn find_detours_with(
        &self,
        find: impl Fn(SocketAddr, Channel) -> Vec<Detour> + Send + Sync + 'static,
    ) {
        let _ = self.0.find_detours.set(Box::new(find));
    }

    /// Sets the address from which connections start. Only the first call has an effect.
    pub fn connect_from(&self, source: IpAddr) {
        let _ = self.0.source.set(source);
    }

    /// Sets the function that decides by a server's id whether it gets requests. The address of a
    /// server can pass to one of another cluster before gossip has noticed. Only the first call has an
    /// effect.
    pub fn recognize_servers_with(
        &self,
        is_known: impl Fn(NodeId) -> bool + Send + Sync + 'static,
    ) {
        let _ = self.0.is_known_server.set(Box::new(is_known));
    }

    /// Sets the rules for servers. Call this once, before the first connection.
    pub fn set_policy(&self, policy: PeerPolicy) {
        let _ = self.0.policy.set(policy);
    }

    /// Returns the lineages whose servers get no requests. The pool learns them from handshakes.
    pub fn replaced_lineages(&self) -> &ReplacedLineages {
        &self.0.replaced_lineages
    }

    /// Returns the servers whose connections lead through another agent.
    pub fn detours(&self) -> std::collections::BTreeSet<SocketAddr> {
        let slots = rt::lock(&self.0.slots);
        let found = slots
            .iter()
            .filter(|(_, slot)| matches!(&*slot.borrow(), State::Ready(it) if it.detour.is_some()));
        found.map(|((address, _), _)| *address).collect()
    }

    /// Returns as soon as any connection leads through another agent.
    pub(crate) async fn until_detour(&self) {
        while self.detours().is_empty() {
            self.0.new_detour.notified().await;
        }
    }

    /// Continues the connection of another agent to a server, along the way that this pool's `channel` takes.
    /// Closes it instead unless that channel is connected, so that no other address can be reached.
    pub fn pass_on(&self, agent: rt::net::DetachedStream, server: SocketAddr, channel: Channel) {
        let slot = rt::lock(&self.0.slots).get(&(server, channel)).cloned();
        let Some(slot) = slot else { return };
        let detour = match &*slot.borrow() {
            State::Ready(own) => own.detour.clone(),
            _ => return,
        };
        let inner = Arc::clone(&self.0);
        self.0.tasks.spawn_until_stop("rpc detour", async move {
            let Ok(_permit) = inner.carried.try_acquire() else { return };
            let Ok(agent) = TcpStream::from_std(agent) else { return };
            let carrying = detour::carry(agent, inner.source(), server, detour, &inner.limits);
            if let Err(error) = carrying.await {
                tracing::debug!(%server, %error, "another agent's connection to a server broke");
            }
        });
    }

    /// Runs all further connections of Raft's channels on the runtime `raft`, so that heartbeats do
    /// not wait behind requests. All other connections run on the runtime that calls this function.
    /// It makes no difference which task opens a connection.
    pub fn run_raft_on(&self, raft: Handle) {
        let threads = Threads { raft, requests: Handle::current() };
        *rt::lock(&self.0.threads) = Some(threads);
    }

    /// Returns the identity with which connections introduce themselves.
    pub fn identity(&self) -> &Identity {
        &self.0.identity
    }

    /// Makes a call and waits for its answer. Opens a connection first if there is none. Dropping
    /// the returned future cancels the call on the peer.
    pub fn call(
        &self,
        address: SocketAddr,
        channel: Channel,
        method: u16,
        body: Bytes,
        timeout: Duration,
    ) -> BoxFuture<'static, Result<Bytes, NetError>> {
        let inner = Arc::clone(&self.0);
        Box::pin(async move {
            let deadline = inner.clock.now() + timeout.min(TIMEOUT_MAX);
            let outbound = inner.connection(address, channel, deadline).await?;
            outbound.call(method, body, inner.clock.now(), deadline).await
        })
    }

    /// Opens a connection if there is none.
    pub fn connect(
        &self,
        address: SocketAddr,
        channel: Channel,
        timeout: Duration,
    ) -> BoxFuture<'static, Result<(), NetError>> {
        let inner = Arc::clone(&self.0);
        Box::pin(async move {
            let deadline = inner.clock.now() + timeout.min(TIMEOUT_MAX);
            inner.connection(address, channel, deadline).await.map(drop)
        })
    }

    /// Opens a stream in both directions. Opens a connection first if there is none. `timeout` is
    /// the time limit until the peer accepts the stream.
    ///
    /// Dropping the returned future or the stream cancels the stream on the peer. `outgoing` is
    /// dropped when the peer has sent its last message.
    pub fn stream(
        &self,
        address: SocketAddr,
        channel: Channel,
        method: u16,
        first: Bytes,
        outgoing: ByteStream,
        timeout: Duration,
    ) -> BoxFuture<'static, Result<ByteStream, NetError>> {
        let inner = Arc::clone(&self.0);
        Box::pin(async move {
            let deadline = inner.clock.now() + timeout.min(TIMEOUT_MAX);
            let outbound = inner.connection(address, channel, deadline).await?;
            let now = inner.clock.now();
            outbound.stream(method, first, outgoing, now, deadline, &inner.tasks).await
        })
    }

    /// Returns a receiver that gets the address of each peer whose connection broke or was closed
    /// by the peer. The peer may be down. A slow receiver misses some addresses.
    pub fn broken(&self) -> broadcast::Receiver<SocketAddr> {
        self.0.broken.subscribe()
    }

    /// Returns when a peer has not answered a call for a while, and has sent nothing else.
    pub(crate) async fn until_unanswered(&self) {
        self.0.silence.unanswered.notified().await;
    }

    /// Returns whether any call or stream waits for its peer.
    pub(crate) fn has_open_calls(&self) -> bool {
        let slots = rt::lock(&self.0.slots);
        slots
            .values()
            .any(|slot| matches!(&*slot.borrow(), State::Ready(it) if it.has_open_calls()))
    }

    /// Returns whether this process is stopping.
    pub(crate) fn is_stopping(&self) -> bool {
        self.0.tasks.is_stopping()
    }

    /// Returns whether there is a connection to this address now.
    pub fn connected(&self, address: SocketAddr, channel: Channel) -> bool {
        let slots = rt::lock(&self.0.slots);
        slots.get(&(address, channel)).is_some_and(|slot| matches!(*slot.borrow(), State::Ready(_)))
    }
}

impl PoolInner {
    fn source(&self) -> IpAddr {
        self.source.get().copied().unwrap_or(Ipv4Addr::UNSPECIFIED.into())
    }

    fn policy(&self) -> &PeerPolicy {
        self.policy.get_or_init(PeerPolicy::default)
    }

    /// Returns an error if a connection has reached a server whose release is too old. One for requests
    /// must not reach an unknown node either, or a server that a recovery has left out. Raft's messages
    /// name their receiver and their lineage, so its channels need no such check.
    fn check_identity(&self, outbound: &OutboundConnection) -> Result<(), NetError> {
        let OutboundConnection { address, node_id, channel, state_version, .. } = *outbound;
        let refuse = |kind: io::ErrorKind, text: String| {
            Err(NetError::Connect { address, cause: Arc::new(io::Error::new(kind, text)) })
        };

        if crate::old_members::is_too_old(state_version) {
            let text = "the release of that server is too old; see `muster doctor`";
            return refuse(io::ErrorKind::Unsupported, text.to_owned());
        }

        let lineage = outbound.lineage.as_ref();
        self.replaced_lineages.add(lineage.map_or(&[], |it| &it.predecessors));
        if !channel.is_for_requests() {
            return Ok(());
        }

        // As with a closed port, the server that was meant does not run there.
        if self.is_known_server.get().is_some_and(|is_known| !is_known(node_id)) {
            let text = format!("the unknown node {node_id} has this address now");
            return refuse(io::ErrorKind::ConnectionRefused, text);
        }
        if let Some(old) = lineage.filter(|it| self.replaced_lineages.contains(it.id)) {
            let text = format!("a recovery with peers.json has replaced its history {}", old.id);
            tracing::warn!(%address, "not using a server, because {text}");
            problems::REPLACED_LINEAGE.fail(address, format!("{address}: {text}"));
            return refuse(io::ErrorKind::ConnectionRefused, text);
        }
        Ok(())
    }

    fn slot(&self, address: SocketAddr, channel: Channel) -> Slot {
        let mut slots = rt::lock(&self.slots);
        if slots.len() >= SLOTS_MAX && !slots.contains_key(&(address, channel)) {
            let now = self.clock.now();
            slots.retain(|_, slot| match &*slot.borrow() {
                State::Failed { retry_at, .. } => *retry_at > now,
                State::New => false,
                State::Connecting { .. } | State::Ready(_) => true,
            });
        }
        Arc::clone(
            slots
                .entry((address, channel))
                .or_insert_with(|| Arc::new(watch::Sender::new(State::New))),
        )
    }

    /// Returns the runtime on which to run the connections of a channel. `None` means the runtime
    /// of the task that opens the connection.
    fn threads(&self, channel: Channel) -> Option<Handle> {
        let threads = rt::lock(&self.threads);
        threads.as_ref().map(|threads| match channel {
            Channel::Rpc | Channel::Certificate => threads.requests.clone(),
            Channel::RaftControl | Channel::RaftLog | Channel::Snapshot => threads.raft.clone(),
        })
    }

    /// Returns the datacenter to which the server at this address must belong.
    fn datacenter(&self, address: SocketAddr, channel: Channel) -> Cow<'_, str> {
        // Only the channel `Rpc` is used between datacenters.
        let find = self.find_datacenter.get().filter(|_| channel == Channel::Rpc);
        match find.and_then(|find| find(address)) {
            Some(other) => Cow::Owned(other),
            None => Cow::Borrowed(&self.identity.datacenter),
        }
    }

    async fn connection(
        self: &Arc<Self>,
        address: SocketAddr,
        channel: Channel,
        deadline: Instant,
    ) -> Result<Arc<OutboundConnection>, NetError> {
        if self.tasks.is_stopping() {
            return Err(NetError::Stopping);
        }
        let slot = self.slot(address, channel);
        if let State::Ready(outbound) = &*slot.borrow()
            && !outbound.is_closed()
        {
            return Ok(Arc::clone(outbound));
        }
        let mut states = slot.subscribe();
        let mut asked = false;
        loop {
            match &*states.borrow_and_update() {
                // Do not use a connection that has just closed. Its state in the pool will change
                // in a moment.
                State::Ready(outbound) if !outbound.is_closed() => return Ok(Arc::clone(outbound)),
                // This caller has waited for an attempt to connect, and the attempt has failed.
                State::Failed { error, failures, .. } if asked && *failures > 0 => {
                    return Err(error.clone());
                }
                State::Failed { error, retry_at, .. } if *retry_at > self.clock.now() => {
                    return Err(error.clone());
                }
                // Each further attempt would end at once.
                _ if self.tasks.is_stopping() => return Err(NetError::Stopping),
                _ => {}
            }
            asked = true;
            self.start(&slot, address, channel);
            match timeout_at(deadline, states.changed()).await {
                Ok(Ok(())) => {}
                Ok(Err(_)) => return Err(NetError::Stopping),
                Err(_) => {
                    let cause = Arc::new(io::ErrorKind::TimedOut.into());
                    return Err(NetError::Connect { address, cause });
                }
            }
        }
    }

    /// Starts to connect, unless an attempt is in progress. The attempt continues even if the
    /// caller's future is dropped, because the next caller needs the connection too.
    fn start(self: &Arc<Self>, slot: &Slot, address: SocketAddr, channel: Channel) {
        let mut before = 0;
        let ours = slot.send_if_modified(|state| {
            before = match state {
                State::New => 0,
                State::Failed { failures, .. } => *failures,
                State::Connecting { .. } | State::Ready(_) => return false,
            };
            *state = State::Connecting { failures: before };
            true
        });
        if ours {
            let (inner, slot) = (Arc::clone(self), Arc::clone(slot));
            // Enter the runtime of the channel. Otherwise, the connection would run on the runtime
            // of its first caller.
            let threads = self.threads(channel);
            let _there = threads.as_ref().map(Handle::enter);
            self.tasks.spawn("rpc connection", async move {
                let stop = inner.tasks.token();
                let stopped = stop.run_until_cancelled(inner.run(&slot, address, channel)).await;
                if stopped.is_none() {
                    inner.fail(&slot, 0, NetError::Stopping);
                }
            });
        }
    }

    /// Connects and serves the connection until it ends.
    async fn run(self: &Arc<Self>, slot: &Slot, address: SocketAddr, channel: Channel) {
        // Waiting callers must get an error even if this task panics, so set up a guard.
        let mut unless = PanicGuard { inner: self, slot, address, armed: true };
        let failures = match &*slot.borrow() {
            State::Connecting { failures } => *failures,
            _ => 0,
        };
        let datacenter = self.datacenter(address, channel);
        // Other agents reach no other datacenter.
        let may_detour = datacenter == self.identity.datacenter;
        let detours = self.find_detours.get().filter(|_| may_detour).map(|find| &**find);
        let routes = Routes { source: self.source(), detours };
        let connected = {
            let tls = Arc::clone(&self.tls.borrow());
            let target = ServerTarget { address, channel, datacenter: &datacenter };
            connect(target, &self.identity, &self.limits, &tls, self.policy(), routes).await
        };
        let connected = connected.and_then(|it| self.check_identity(&it.0).map(|()| it));

        match connected {
            Err(error) => {
                if let NetError::Refused { reason, .. } = &error {
                    log_refusal(address, channel, reason);
                    problems::HANDSHAKE.fail(address, reason);
                } else if error.is_tls() {
                    problems::HANDSHAKE.fail(address, &error);
                    tracing::warn!(%address, %channel, %error,
                        "cannot connect to a server; the next request to that server tries again");
                } else {
                    tracing::debug!(%address, %channel, %error,
                        "cannot connect to a server; the next request to that server tries again");
                }
                self.fail(slot, failures + 1, error);
            }
            Ok((outbound, connection)) => {
                problems::HANDSHAKE.succeed(address);
                if channel.is_for_requests() {
                    problems::REPLACED_LINEAGE.succeed(address);
                }
                tracing::debug!(%address, %channel, node = %outbound.node_id,
                    "connected to a server");
                slot.send_replace(State::Ready(Arc::clone(&outbound)));
                if outbound.detour.is_some() {
                    self.new_detour.notify_one();
                    tracing::warn!(%address, %channel, "cannot reach a server directly; connected through \
                        another agent. Check the network and firewalls");
                }
                let refused = rt::only_when_woken(Box::pin(self.until_refused(&outbound)));
                let replaced = rt::only_when_woken(Box::pin(self.until_replaced(slot, &outbound)));
                let end = tokio::select! {
                    biased;
                    end = outbound.run(connection) => end,
                    () = self.until_better_way(&outbound, routes) => Ok(CleanClose::Closed),
                    () = refused => Ok(CleanClose::Closed),
                    () = replaced => Ok(CleanClose::Idle),
                };
                let reason = match &end {
                    Ok(CleanClose::Closed) => "closed by the server".to_owned(),
                    Ok(CleanClose::Idle) => "not used".to_owned(),
                    Err(cause) => cause.to_string(),
                };
                tracing::debug!(%address, %channel, %reason, "connection to a server closed");
                let was_current = self.vacate(slot, &outbound);
                if was_current && !matches!(end, Ok(CleanClose::Idle)) {
                    metrics::counter!("muster.rpc.connections_lost").increment(1);
                    // Ignore the error, because there may be no receivers.
                    let _ = self.broken.send(address);
                }
            }
        }
        unless.armed = false;
    }

    /// Returns when [`Self::check_identity`] may no longer accept the server of a connection.
    async fn until_refused(&self, outbound: &OutboundConnection) {
        let lineage = outbound.lineage.as_ref().map(|lineage| lineage.id);
        tokio::select! {
            biased;
            () = self.policy().until_revoked(&outbound.proof) => {}
            () = self.replaced_lineages.until_doubtful(lineage), if outbound.channel.is_for_requests() => {}
        }
    }

    /// After a change of the primary gossip key, gives new calls a new connection, so that the removal
    /// of the old key breaks few of them. Returns when the old connection has no calls left.
    async fn until_replaced(self: &Arc<Self>, slot: &Slot, outbound: &Arc<OutboundConnection>) {
        self.policy().until_rotated(&outbound.proof).await;
        sleep(self.rng.jitter(ROTATION_SPREAD)).await;

        self.vacate(slot, outbound);
        self.start(slot, outbound.address, outbound.channel);

        sleep(DRAIN_CHECK).await;
        while outbound.has_open_calls() {
            sleep(DRAIN_CHECK).await;
        }
    }

    /// Takes a connection out of its slot. Returns false if it has been replaced already.
    fn vacate(&self, slot: &Slot, outbound: &Arc<OutboundConnection>) -> bool {
        let is_current = matches!(&*slot.borrow(), State::Ready(it) if Arc::ptr_eq(it, outbound));
        if is_current {
            self.fail(slot, 0, NetError::Closed(outbound.address));
        }
        is_current
    }

    /// Returns when a connection should be replaced: a direct one by a detour, or the other way round.
    async fn until_better_way(&self, outbound: &OutboundConnection, routes: Routes<'_>) {
        let address = outbound.address;
        tokio::select! {
            biased;
            () = detour::until_blocked(outbound, routes, &self.silence) => {}
            () = detour::until_reachable(routes.source, address, &self.rng), if outbound.detour.is_some() => {
                tracing::info!(%address, "a server can be reached directly again");
            }
        }
    }

    /// Records a failure. `failures` is the number of failed attempts in a row. It is 0 if an
    /// established connection was lost. In that case, the next attempt may start at once.
    fn fail(&self, slot: &Slot, failures: u32, error: NetError) {
        let (first, longest) = match (&error, self.identity.role) {
            _ if error.is_tls() => (PAUSE_TLS_MIN, PAUSE_TLS_MAX),
            (NetError::Refused { .. }, _) => (PAUSE_REFUSED_MIN, PAUSE_REFUSED_MAX),
            (_, NodeRole::Server) => (PAUSE_MIN, PAUSE_MAX_SERVER),
            (_, NodeRole::Client) => (PAUSE_MIN, PAUSE_MAX_CLIENT),
        };
        let pause = match failures {
            0 => Duration::ZERO,
            n => Backoff { first, longest }.nth(n - 1),
        };
        let retry_at = self.clock.now() + self.rng.spread(pause);
        slot.send_replace(State::Failed { failures, retry_at, error });
    }
}

struct PanicGuard<'a> {
    inner: &'a PoolInner,
    slot: &'a Slot,
    address: SocketAddr,
    armed: bool,
}

impl Drop for PanicGuard<'_> {
    fn drop(&mut self) {
        if self.armed {
            self.inner.fail(self.slot, 1, NetError::Closed(self.address));
        }
    }
}

fn log_refusal(address: SocketAddr, channel: Channel, reason: &HandshakeRefusal) {
    metrics::counter!("muster.rpc.handshakes_refused").increment(1);
    tracing::warn!(%address, %channel, %reason,
        "a server rejected this node's RPC connection; requests to that server fail until the \
         reason is fixed");
}

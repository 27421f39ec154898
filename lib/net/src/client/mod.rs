//! Sends the requests of a client agent to the servers. `servers` chooses the server, `maintain`
//! keeps the connections open, `deafness` reports missing gossip, `attempts` has their time limits,
//! and this file sends requests and retries them.

mod attempts;
mod deafness;
mod maintain;
mod servers;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::stream;
use metrics::Counter;
use model::backend::{Backend, BackendControl, BoxFuture, ByteStream, ServerLinkState};
use model::gossip::members::Membership;
use model::rpc::{ARCHIVE_TIME_MAX, Consistency, Op, Reply, Request, RpcError, RpcResult};
use model::{LogIndex, Name, NodeId};
use rt::{Clock, Rng, Tasks};
use servers::KnownServers;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep, timeout, timeout_at};

use self::attempts::{ANSWER_GRACE, AttemptLimits, OpenCall, SlowReads, TRY_HOLD_MAX, TimeLimits};
use crate::{
    Channel, NetError, OpenWriteGuard, Pool, RetryLedger, decode_any_answer, encode_request,
    exchange, method, retry_pause,
};

/// How long a request waits for gossip to find the first server.
const FIRST_SERVER_WAIT: Duration = Duration::from_secs(1);

/// Backend of a client agent.
///
/// Stale reads and blocking reads go to the first connected server that knows a leader; `servers`
/// describes the whole order. Other requests go to the leader if it is known. Any server forwards
/// requests that it cannot answer itself.
///
/// Requests for another datacenter go to the same server as stale reads. That server forwards them
/// to a server in the other datacenter. The answers to such requests say nothing about the leader
/// of our datacenter.
///
/// The client retries a request at another server in two cases:
///
/// - The attempt failed with a temporary error, and the request's time is not up.
/// - A server without a leader answered a stale read, and another server may have newer data.
pub struct Client(Arc<ClientInner>);

struct ClientInner {
    gossip: Arc<dyn Membership>,
    pool: Pool,
    ledger: Arc<RetryLedger>,
    rng: Rng,
    clock: Clock,
    servers: Mutex<KnownServers>,
    /// Number that increases when the list of servers changes, or when a server finds or loses its
    /// leader, falls silent, or becomes unresponsive.
    found: watch::Sender<u64>,
    link: watch::Sender<ServerLinkState>,
    /// Tells `maintain` to ask the servers for the leader again, because the known leader may be
    /// outdated.
    refresh: Notify,
    requests: Counter,
    failed: Counter,
}

impl Client {
    /// Creates the client and starts to keep connections to the servers that gossip finds.
    pub fn start(
        gossip: Arc<dyn Membership>,
        pool: Pool,
        boot_id: NodeId,
        rng: Rng,
        clock: Clock,
        tasks: &Tasks,
    ) -> Arc<Client> {
        let inner = Arc::new(ClientInner {
            ledger: Arc::new(RetryLedger::new(boot_id)),
            servers: Mutex::default(),
            found: watch::Sender::new(0),
            link: watch::Sender::default(),
            refresh: Notify::new(),
            requests: metrics::counter!("client.rpc"),
            failed: metrics::counter!("client.rpc.failed"),
            gossip,
            pool,
            rng,
            clock,
        });
        let members = inner.gossip.members();
        inner.update_servers(&members);
        let maintaining = maintain::run(Arc::clone(&inner), members.sequence);
        tasks.spawn_until_stop("rpc servers", maintaining);
        tasks.spawn_until_stop("deaf reports", deafness::report(Arc::clone(&inner)));
        Arc::new(Client(inner))
    }
}

impl ClientInner {
    fn with_servers<T>(&self, act: impl FnOnce(&mut KnownServers) -> T) -> T {
        act(&mut rt::lock(&self.servers))
    }

    fn connected(&self, address: SocketAddr) -> bool {
        self.pool.connected(address, Channel::Rpc)
    }

    /// Records whether a server knows a leader.
    fn set_knows_leader(&self, address: SocketAddr, knows_leader: bool) {
        if self.with_servers(|servers| servers.set_knows_leader(address, knows_leader)) {
            self.found.send_modify(|count| *count += 1);
            self.link_now();
        }
    }

    /// Looks at the connections, and tells those who wait for a change.
    fn link_now(&self) -> ServerLinkState {
        let connected = |address| self.connected(address);
        // The lock of the servers keeps an older state from replacing a newer one.
        self.with_servers(|servers| {
            let mut addresses = servers.list().iter().map(|server| server.address);
            let any = addresses.any(|at| connected(at) && !servers.is_unresponsive(at));
            let link = ServerLinkState::new(any, servers.leader_known(connected));
            self.link.send_if_modified(|old| std::mem::replace(old, link) != link);
            link
        })
    }

    /// Returns the server to ask next. If there is none, waits until gossip finds one or the
    /// deadline has passed.
    async fn pick(
        &self,
        request: &Request,
        failed: &[SocketAddr],
        deadline: Instant,
    ) -> Result<SocketAddr, RpcError> {
        let stale = !request.op.is_write() && request.consistency == Consistency::Stale;
        let elsewhere = self.is_elsewhere(request);
        let needs_leader = !stale && !elsewhere && !request.is_blocking_read();
        let pick = || {
            self.with_servers(|servers| servers.pick(needs_leader, failed, |at| self.connected(at)))
        };
        if let Some(address) = pick() {
            return Ok(address);
        }
        let mut found = self.found.subscribe();
        loop {
            if let Some(address) = pick() {
                return Ok(address);
            }
            if !matches!(timeout_at(deadline, found.changed()).await, Ok(Ok(()))) {
                return Err(RpcError::NoServers);
            }
        }
    }

    async fn ask_within(&self, mut request: Request) -> RpcResult {
        self.requests.increment(1);
        let start = self.clock.now();
        let time = TimeLimits::of(&request, start);
        let retry = self.open_retry(&request)?;
        let mut failed = Vec::new();
        let mut tries = 0_u32;
        let mut last = None;
        // Answer to a stale read from a server without a leader. Its data may be old, so the answer
        // is returned only if no other server gives a better one.
        let mut old: Option<Reply> = None;
        // The index of a blocking read, while that asks without it. Servers that return after all were
        // lost may have older data or none, and would not reach this index for a long time.
        let mut doubted = None;
        let mut slow_reads = SlowReads::default();
        loop {
            if last.is_some() && request.waits_for_rows() && !self.link_now().connected {
                doubted = Some(std::mem::replace(&mut request.min_index, LogIndex::ZERO));
            }
            let wait =
                if last.is_some() { time.end } else { time.end.min(start + FIRST_SERVER_WAIT) };
            // If there is no server to ask, prefer the error of an earlier attempt. It is more
            // useful than the error that no server was found.
            let address = match self.pick(&request, &failed, wait).await {
                Ok(address) => address,
                Err(error) => return old.ok_or(last.unwrap_or(error)),
            };
            if let Some(retry) = &retry {
                request.retry = Some(retry.stamp());
            }

            let mut still_open = None;
            let limits = self.attempt_limits(&request, &time, tries);
            let answer = tokio::select! {
                biased;
                answer = self.try_at(address, &mut request, limits, &failed, &mut still_open) => answer,
                answer = slow_reads.answer() => return answer,
            };
            if let Some(call) = still_open.filter(|_| doubted.is_none()) {
                slow_reads.add(call);
            }

            let error = match answer {
                // A server without a leader may only lag.
                Ok(Reply { meta, .. })
                    if doubted.is_some_and(|index| meta.index == index || !meta.known_leader) =>
                {
                    request.min_index = doubted.take().unwrap_or(LogIndex::ZERO);
                    continue;
                }
                Ok(reply)
                    if reply.meta.known_leader
                        || !self.is_stale_read(&request)
                        || request.min_index > LogIndex::ZERO =>
                {
                    return Ok(reply);
                }
                Ok(reply) => {
                    failed.push(address);
                    if !self.with_servers(|servers| servers.has_better(&failed)) {
                        return Ok(old.unwrap_or(reply));
                    }
                    old.get_or_insert(reply);
                    continue;
                }
                Err(error) => error,
            };
            if let Some(old) = old {
                return Ok(old);
            }
            let now = self.clock.now();
            if !error.may_retry() || now >= time.end || self.pool.is_stopping() {
                return Err(error);
            }
            let pause = retry_pause(&error, tries, &self.rng);
            tries += 1;
            metrics::counter!("muster.rpc.retries").increment(1);
            if !failed.contains(&address) {
                failed.push(address);
            }
            if self.all_failed(&failed) {
                failed.clear();
            }
            tracing::debug!(%address, %error, retry_in = ?pause, trace_id = request.trace_id,
                "request to a server failed; retrying");
            last = Some(error);
            if let Ok(answer) = timeout(pause.min(time.end - now), slow_reads.answer()).await {
                return answer;
            }
        }
    }

    /// Returns the limits of an attempt that starts now, after `tries` earlier ones.
    fn attempt_limits(&self, request: &Request, time: &TimeLimits, tries: u32) -> AttemptLimits {
        let now = self.clock.now();
        if self.with_servers(|servers| servers.list().len() > 1) {
            time.of_attempt(request, self.is_stale_read(request), tries, now)
        } else {
            time.of_only_attempt(now)
        }
    }

    /// Sends the request to one server, and waits for the answer. `failed` contains the servers that
    /// failed. If the patience ends first, fails and leaves the call in `still_open`.
    async fn try_at(
        &self,
        address: SocketAddr,
        request: &mut Request,
        limits: AttemptLimits,
        failed: &[SocketAddr],
        still_open: &mut Option<OpenCall>,
    ) -> RpcResult {
        let AttemptLimits { wait, hold, patience } = limits;
        request.wait_ms = rt::millis(wait);
        request.hold_ms = rt::millis(hold);
        let body = encode_request(request, false);

        let limit = wait + hold + ANSWER_GRACE;
        let mut call = self.pool.call(address, Channel::Rpc, method::ASK, body, limit);
        let result = tokio::select! {
            biased;
            result = &mut call => result,
            () = self.abandoned(address, request, failed) => Err(NetError::Closed(address)),
            () = sleep(patience.unwrap_or_default()), if patience.is_some() => {
                *still_open = Some(call);
                Err(NetError::Timeout(address))
            }
        };

        let answer = match result {
            Ok(bytes) => decode_any_answer(bytes).await,
            Err(error) => {
                self.failed.increment(1);
                self.note_failure(address, &error);
                self.refresh.notify_one();
                Err(error.into())
            }
        };
        match &answer {
            // Ignore what the answer says about the leader, because it describes the leader of the
            // other datacenter.
            _ if self.is_elsewhere(request) => {}
            Ok(reply) => {
                self.set_knows_leader(address, reply.meta.known_leader);
                if !reply.meta.known_leader {
                    self.refresh.notify_one();
                }
            }
            Err(error @ (RpcError::NoLeader | RpcError::Leaving)) => {
                self.with_servers(|servers| {
                    servers.set_leader(None);
                    if *error == RpcError::Leaving {
                        servers.failed(address);
                    }
                });
                self.set_knows_leader(address, false);
                self.refresh.notify_one();
            }
            // Prefer other servers, because this one has just started and may need minutes to catch
            // up.
            Err(RpcError::NotReady) if self.is_stale_read(request) => {
                self.with_servers(|servers| servers.failed(address));
                self.link_now();
            }
            Err(_) => {}
        }
        answer
    }

    /// Returns as soon as it is useless to wait longer for this server's answer. There are four
    /// cases:
    ///
    /// - Gossip considers the server failed. This may happen before the connection times out.
    /// - The request is a stale or blocking read, and the server is cut off from the other servers. The
    ///   read would wait for a change that never comes.
    /// - The request is a read that does not block, the server is silent, and another one is not.
    /// - The request is a blocking read, another server is not silent, and this one has been so until a
    ///   request has failed. Blocking reads wait for that, because an overloaded cluster must not get
    ///   them all again.
    ///
    /// `failed` contains the servers on which the request has already failed.
    async fn abandoned(&self, address: SocketAddr, request: &Request, failed: &[SocketAddr]) {
        let mut found = self.found.subscribe();
        let is_blocking = request.is_blocking_read();
        let may_be_at_follower =
            self.is_stale_read(request) || is_blocking && !self.is_elsewhere(request);
        let is_prompt_read = !is_blocking && !is_command(request);
        let useful = || {
            self.with_servers(|servers| {
                let is_cut_off = may_be_at_follower
                    && servers.is_cut_off(address, failed, |address| self.connected(address));
                let is_silent = servers.is_silent_among_others(address)
                    && (is_prompt_read || is_blocking && servers.is_unresponsive(address));
                servers.at(address).is_some() && !is_cut_off && !is_silent
            })
        };
        while useful() {
            if found.changed().await.is_err() {
                return;
            }
        }
    }

    /// Whether the request is for another datacenter.
    fn is_elsewhere(&self, request: &Request) -> bool {
        let ours = &self.pool.identity().datacenter;
        !request.dc.is_empty() && !request.dc.eq_ignore_ascii_case(ours)
    }

    /// Whether any server of our datacenter can answer the request from its own data, without a
    /// leader.
    fn is_stale_read(&self, request: &Request) -> bool {
        !is_command(request)
            && request.consistency == Consistency::Stale
            && !self.is_elsewhere(request)
    }

    fn note_failure(&self, address: SocketAddr, error: &NetError) {
        // Any response, even an error, shows that the server is alive.
        if !matches!(error, NetError::Remote(_) | NetError::TooLarge { .. } | NetError::Stopping) {
            let has_become_unresponsive = self.with_servers(|servers| {
                let was_unresponsive = servers.is_unresponsive(address);
                servers.failed(address);
                servers.is_unresponsive(address) && !was_unresponsive
            });
            if has_become_unresponsive {
                self.found.send_modify(|count| *count += 1);
            }
        }
        self.link_now();
    }

    fn open_retry(&self, request: &Request) -> Result<Option<OpenWriteGuard>, RpcError> {
        if request.op.is_write() && request.retry.is_none() {
            self.ledger.open().map(Some)
        } else {
            Ok(None)
        }
    }

    /// Returns a server to which there is a connection. Opens a connection if necessary. Adds each
    /// server that cannot be reached to `failed`.
    async fn connected_server(
        &self,
        request: &Request,
        failed: &mut Vec<SocketAddr>,
        start: Instant,
        time: &TimeLimits,
    ) -> Result<SocketAddr, RpcError> {
        loop {
            let wait = time.end.min(start + FIRST_SERVER_WAIT);
            let address = self.pick(request, failed, wait).await?;
            let left = time.end.saturating_duration_since(self.clock.now());
            let error = match self.pool.connect(address, Channel::Rpc, left).await {
                Ok(()) => return Ok(address),
                Err(error) => error,
            };
            self.note_failure(address, &error);
            // A server is picked a second time only if all others have failed or are silent.
            let repeated = failed.contains(&address);
            failed.push(address);
            if repeated || self.all_failed(failed) {
                return Err(error.into());
            }
        }
    }

    fn all_failed(&self, failed: &[SocketAddr]) -> bool {
        self.with_servers(|servers| {
            servers.list().iter().all(|server| failed.contains(&server.address))
        })
    }

    async fn stream_within(
        &self,
        mut request: Request,
        body: ByteStream,
    ) -> Result<(Reply, ByteStream), RpcError> {
        let start = self.clock.now();
        let time = TimeLimits::of(&request, start);
        let retry = self.open_retry(&request)?;
        let mut body = Some(body);
        let mut failed = Vec::new();
        let mut tries = 0_u32;
        loop {
            let address = self.connected_server(&request, &mut failed, start, &time).await?;
            request.retry = retry.as_ref().map(OpenWriteGuard::stamp).or(request.retry);
            // A request with a body cannot be repeated, because the body can be read only once.
            let repeatable = request.op.is_download();
            let body = body.take().unwrap_or_else(|| Box::pin(stream::empty()));
            let mut hold = time.end.saturating_duration_since(self.clock.now());
            if repeatable && self.with_servers(|servers| servers.list().len() > 1) {
                hold = hold.min(TRY_HOLD_MAX);
            }
            request.hold_ms = rt::millis(hold);
            let first = encode_request(&request, false);
            let limit = match request.op.may_restore() {
                // The server answers only after it has received, checked and restored the whole
                // archive.
                true => ARCHIVE_TIME_MAX,
                false => hold + ANSWER_GRACE,
            };
            let opening =
                self.pool.stream(address, Channel::Rpc, method::STREAM, first, body, limit);
            let opening =
                async { opening.await.inspect_err(|error| self.note_failure(address, error)) };
            let error = match exchange(address, opening, limit).await {
                Ok(exchanged) => return Ok(exchanged),
                Err(error) => error,
            };
            let now = self.clock.now();
            if !repeatable || !error.may_retry() || now >= time.end || self.pool.is_stopping() {
                return Err(error);
            }
            failed.push(address);
            if self.all_failed(&failed) {
                failed.clear();
            }
            let pause = retry_pause(&error, tries, &self.rng);
            tries += 1;
            tracing::debug!(%address, %error, retry_in = ?pause, trace_id = request.trace_id,
                "request to a server failed; retrying");
            sleep(pause.min(time.end - now)).await;
        }
    }
}

/// Whether a request has an effect besides its answer.
fn is_command(request: &Request) -> bool {
    request.op.is_write() || matches!(request.op, Op::EventFire(_))
}

impl Backend for Client {
    fn ask(&self, request: Request) -> BoxFuture<'static, RpcResult> {
        let inner = Arc::clone(&self.0);
        Box::pin(async move { inner.ask_within(request).await })
    }

    fn stream(
        &self,
        request: Request,
        body: ByteStream,
    ) -> BoxFuture<'static, Result<(Reply, ByteStream), RpcError>> {
        let inner = Arc::clone(&self.0);
        Box::pin(async move { inner.stream_within(request, body).await })
    }

    fn link(&self) -> ServerLinkState {
        self.0.link_now()
    }

    fn link_changed(&self, known: ServerLinkState) -> BoxFuture<'static, ()> {
        let mut link = self.0.link.subscribe();
        Box::pin(async move {
            if link.wait_for(|link| *link != known).await.is_err() {
                std::future::pending().await
            }
        })
    }
}

impl BackendControl for Client {
    fn leave(&self) -> BoxFuture<'static, Result<(), RpcError>> {
        Box::pin(std::future::ready(Ok(())))
    }

    fn resign(&self) -> BoxFuture<'static, ()> {
        Box::pin(std::future::ready(()))
    }

    fn stopped_servers(&self) -> Vec<Name> {
        Vec::new()
    }

    fn stats(&self) -> BTreeMap<String, BTreeMap<String, String>> {
        let known = self.0.with_servers(|servers| servers.list().len());
        let consul = [("known_servers", known.to_string()), ("server", "false".to_owned())];
        let mut consul = BTreeMap::from(consul.map(|(key, value)| (key.to_owned(), value)));
        consul.extend(model::diagnosis::indirect_servers(self.0.pool.detours()));
        BTreeMap::from([("consul".to_owned(), consul)])
    }
}

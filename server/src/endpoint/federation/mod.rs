//! Sends requests to servers of other datacenters.
//!
//! The WAN pool knows these servers, and `router` chooses one of them. If that server fails, this
//! module tries another one. The chosen server forwards the request to the leader of its datacenter
//! if necessary, and waits if there is no leader. The chosen server never forwards the request to a
//! third datacenter.
//!
//! The hold time of a request is the time for which the request may wait for a leader.

mod router;

use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::stream::{self, FuturesUnordered};
use model::backend::{BoxFuture, ByteStream};
use model::gossip::members::Membership;
use model::rpc::{ARCHIVE_TIME_MAX, Consistency, Op, Reply, Request, RpcError, RpcResult};
use model::{LogIndex, Name};
use rt::Clock;
use tokio::time::Instant;

use self::router::{FailedRemoteServers, RemoteServer, WanView};
use super::route::{TimeLimits, may_retry};
use super::table::{RetryPolicy, rule};
use crate::config::Config;
use crate::datacenters::{ANSWER_USUAL, Datacenters, FIRST_ANSWER_USUAL, OVERTIME, ReplyWithBody};
use crate::peers::Peers;

/// Maximum time for connecting to one server.
const CONNECT_MAX: Duration = Duration::from_secs(2);
/// Maximum time for connecting to a server that did not respond to the last attempt, for example
/// because its datacenter is cut off. All requests share one attempt to connect. The attempt
/// continues after the requests have given up, so a later request finds the connection when the
/// server is back.
const CONNECT_SILENT_MAX: Duration = Duration::from_millis(50);
/// Maximum time for which one remote server may wait for its leader, if there are other servers to
/// try. Without this limit, a remote server that hangs would use up the whole time, because its
/// connections stay open.
const TRY_HOLD_MAX: Duration = Duration::from_secs(3);
/// If there are other servers to try, one remote server gets at most the request's hold time
/// divided by this number. A client agent waits only a few seconds before it asks another server of
/// our datacenter. Within this time, this server must be able to ask a second remote server.
const TRY_PARTS: u32 = 3;
/// Time after which a failover also asks a second server of a datacenter. That one then has at least
/// [`ANSWER_USUAL`] before the failover skips the datacenter, which it does after [`FIRST_ANSWER_USUAL`].
const SECOND_SERVER_AFTER: Duration = FIRST_ANSWER_USUAL.saturating_sub(ANSWER_USUAL);

/// The other datacenters, reached over the network.
pub(crate) struct Federation(Arc<Inner>);

struct Inner {
    config: Arc<Config>,
    gossip: Arc<dyn Membership>,
    peers: Arc<dyn Peers>,
    clock: Clock,
    failures: Mutex<FailedRemoteServers>,
}

/// Records a server as failed if its caller stops waiting for it after an unusually long time. A failover
/// does so when another datacenter has answered, and the next one should not wait for this server again.
struct SlowServerGuard<'a> {
    federation: &'a Inner,
    /// `None` once the wait has ended by itself.
    server: Option<RemoteServer>,
    began: Instant,
}

impl Drop for SlowServerGuard<'_> {
    fn drop(&mut self) {
        let waited = self.federation.clock.now() - self.began;
        if let Some(server) = self.server.filter(|_| waited >= ANSWER_USUAL) {
            self.federation.failed(server, waited);
        }
    }
}

impl Federation {
    pub(crate) fn new(
        config: Arc<Config>,
        gossip: Arc<dyn Membership>,
        peers: Arc<dyn Peers>,
        clock: Clock,
    ) -> Self {
        Self(Arc::new(Inner { config, gossip, peers, clock, failures: Mutex::default() }))
    }
}

impl Datacenters for Federation {
    fn nearest_first(&self) -> Vec<Name> {
        self.0.look(|view| view.nearest_first())
    }

    fn ask(&self, dc: &Name, request: Request) -> BoxFuture<'static, RpcResult> {
        let (inner, dc) = (Arc::clone(&self.0), Name::clone(dc));
        Box::pin(async move { inner.ask(dc, request).await })
    }

    fn exchange(
        &self,
        dc: &Name,
        request: Request,
        body: ByteStream,
    ) -> BoxFuture<'static, ReplyWithBody> {
        let (inner, dc) = (Arc::clone(&self.0), Name::clone(dc));
        Box::pin(async move { inner.exchange(dc, request, body).await })
    }
}

impl Inner {
    fn look<T>(&self, look: impl FnOnce(&WanView<'_>) -> T) -> T {
        let (members, coordinates) = match self.gossip.wan() {
            Some(wan) => (wan.members(), wan.coordinates()),
            None => Default::default(),
        };
        look(&WanView {
            us: self.config.node_id,
            datacenter: &self.config.datacenter,
            members: &members,
            coordinates: &coordinates,
        })
    }

    /// Returns the best server in the datacenter `dc`, and whether there are further ones. Ignores
    /// the servers in `tried`. Returns `None` if no server is left.
    fn pick(
        &self,
        dc: &str,
        tried: &[SocketAddr],
    ) -> Result<Option<(RemoteServer, bool)>, RpcError> {
        let now = self.clock.now();
        let found = self.look(|view| view.servers(dc, &rt::lock(&self.failures), now));
        let mut found = found.ok_or(RpcError::NoPathToDatacenter)?;
        found.retain(|server| !tried.contains(&server.address));
        Ok(found.first().map(|server| (*server, found.len() > 1)))
    }

    /// Returns the best server that can be reached, and whether there are further ones. Opens a
    /// connection if there is none. Adds the servers that cannot be reached to `tried`. Stops
    /// connecting at `end`, when the request's time is over.
    async fn connected(
        &self,
        dc: &str,
        tried: &mut Vec<SocketAddr>,
        end: Instant,
    ) -> Result<Option<(RemoteServer, bool)>, RpcError> {
        loop {
            let Some((server, others)) = self.pick(dc, tried)? else { return Ok(None) };
            // Limit the time for connecting, because a machine that is down never responds. There
            // must be time left for the other servers.
            let began = self.clock.now();
            let left = end.saturating_duration_since(began);
            let silent = rt::lock(&self.failures).is_silent(server.address, began);
            let most = if silent { CONNECT_SILENT_MAX } else { CONNECT_MAX };
            let limit = if others { left / 2 } else { left }.min(most);
            match self.guarded(Some(server), self.peers.connect(server.address, limit)).await {
                // The connection may be older than the silence, so only an answer removes the record.
                Ok(()) => return Ok(Some((server, others))),
                // Do not record this failure, because that would renew the existing record. After
                // the record has expired, requests use the full time for connecting again.
                Err(_) if silent => tried.push(server.address),
                Err(error) => {
                    if !rt::lock(&self.failures).is_recent(server.address, began) {
                        tracing::warn!(dc, address = %server.address, %error,
                            "cannot connect to a server of another datacenter");
                    }
                    self.failed(server, self.clock.now() - began);
                    tried.push(server.address);
                }
            }
        }
    }

    /// Waits until gossip no longer considers the server alive. If the server's machine has
    /// crashed, gossip may notice this before the connection breaks.
    async fn lost(&self, server: RemoteServer) {
        let Some(wan) = self.gossip.wan() else { return std::future::pending().await };
        let mut members = wan.members();
        while members.alive().any(|member| member.id == server.id) {
            members = wan.changed(members.sequence).await;
        }
    }

    /// Records that a server failed. `connecting` is the duration of a failed attempt to connect.
    fn failed(&self, server: RemoteServer, connecting: Duration) {
        metrics::counter!("muster.rpc.datacenter_servers_failed").increment(1);
        if let Some(wan) = self.gossip.wan() {
            wan.probe_now(server.id);
        }
        rt::lock(&self.failures).add(server.address, connecting, self.clock.now());
    }

    /// Waits for a server, with a [`SlowServerGuard`] if one is given.
    async fn guarded<T>(&self, server: Option<RemoteServer>, waiting: BoxFuture<'static, T>) -> T {
        let mut guard = SlowServerGuard { federation: self, server, began: self.clock.now() };
        let result = waiting.await;
        guard.server.take();
        result
    }

    async fn ask(&self, dc: Name, mut request: Request) -> RpcResult {
        let began = self.clock.now();
        let hold = TimeLimits::new(0, request.hold_ms, began).hold;
        let send = |server, request, limit| self.peers.ask(server, request, limit);
        let (server, reply) = match request.op {
            Op::PreparedQueryRemote(_) => Box::pin(self.try_two_servers(dc, &mut request)).await?,
            _ => self.try_servers(dc, &mut request, None, send).await?,
        };

        let may_be_old = !reply.meta.known_leader
            && reply.meta.consistency == Consistency::Stale
            && request.min_index == LogIndex::ZERO;
        if !may_be_old {
            return Ok(reply);
        }
        let left = hold.saturating_sub(self.clock.now() - began);
        Ok(Box::pin(self.ask_for_newer(server, &request, left)).await.unwrap_or(reply))
    }

    /// Like [`Self::try_servers`], but also asks a second server if the first is late. A failover would
    /// skip the datacenter before an attempt at a frozen server has timed out.
    async fn try_two_servers(
        &self,
        dc: Name,
        request: &mut Request,
    ) -> Result<(RemoteServer, Reply), RpcError> {
        debug_assert!(
            rule(&request.op).again == RetryPolicy::Harmless,
            "only reads are sent twice"
        );
        let send = |server, request, limit| self.peers.ask(server, request, limit);
        let preferred = self.pick(&dc, &[])?.filter(|(_, has_others)| *has_others);
        let mut copy = request.clone();

        let of_second = async {
            let (late, _) = preferred?;
            tokio::time::sleep(SECOND_SERVER_AFTER).await;
            // Further requests need not wait for that server. Its answer removes the record.
            rt::lock(&self.failures).add(late.address, Duration::ZERO, self.clock.now());
            self.try_servers(Name::clone(&dc), &mut copy, Some(late.address), send).await.ok()
        };
        tokio::select! {
            biased;
            answer = self.try_servers(Name::clone(&dc), request, None, send) => answer,
            Some(answer) = of_second => Ok(answer),
        }
    }

    /// Repeats a stale read that the server `outdated` has answered without a leader, or with a lag.
    /// Returns the reply of any other server that is current, and prefers the others from then on.
    async fn ask_for_newer(
        &self,
        outdated: RemoteServer,
        request: &Request,
        left: Duration,
    ) -> Option<Reply> {
        let now = self.clock.now();
        let mut others = self.look(|it| it.servers(&request.dc, &rt::lock(&self.failures), now))?;
        others.retain(|it| *it != outdated && !rt::lock(&self.failures).is_recent(it.address, now));

        let ask = |server: RemoteServer| async move {
            let request = Request { hold_ms: 0, ..request.clone() };
            let asking = self.peers.ask(server.address, request, left.min(FIRST_ANSWER_USUAL));
            (server, self.guarded(Some(server), asking).await)
        };
        let mut answers: FuturesUnordered<_> = others.into_iter().map(ask).collect();

        while let Some((server, answer)) = answers.next().await {
            match answer {
                Ok(reply) if reply.meta.known_leader => {
                    self.failed(outdated, Duration::ZERO);
                    return Some(reply);
                }
                Err(_) if self.clock.now() - now >= ANSWER_USUAL => {
                    self.failed(server, Duration::ZERO);
                }
                _ => {}
            }
        }
        None
    }

    /// Sends the request to one server after another, until one of them responds or the request's
    /// time is up. `send` sends the request to one server, and waits for the response no longer
    /// than the given time. Leaves out the server `except`. Also returns the server that has responded.
    async fn try_servers<T>(
        &self,
        dc: Name,
        request: &mut Request,
        except: Option<SocketAddr>,
        send: impl Fn(SocketAddr, Request, Duration) -> BoxFuture<'static, Result<T, RpcError>>,
    ) -> Result<(RemoteServer, T), RpcError> {
        let again = rule(&request.op).again;
        let blocking = request.min_index > LogIndex::ZERO;
        let wait_ms = if blocking { request.wait_ms } else { 0 };
        let mut time = TimeLimits::new(wait_ms, request.hold_ms, self.clock.now());
        request.dc = Name::clone(&dc);
        let mut tried = Vec::from_iter(except);
        // The error to return if no server responds. Normally this is the error of the last
        // attempt. There is one exception: `Broken` means that a write may have been applied. This
        // is more important to the client than later errors.
        let mut last: Option<RpcError> = None;
        loop {
            // The time for connecting is part of the hold time.
            let began = self.clock.now();
            let end = began + Duration::from_millis(time.left_ms(began).1) + OVERTIME;
            let connected = self.connected(&dc, &mut tried, end).await?;
            let Some((server, others)) = connected else {
                return Err(last.unwrap_or_else(RpcError::remote_outage));
            };
            let now = self.clock.now();
            let left = end.saturating_duration_since(now);
            let (hold, limit) =
                attempt_time(time.hold, left, others && again != RetryPolicy::Never);
            let (wait_ms, _) = time.left_ms(now);
            (request.wait_ms, request.hold_ms) = (wait_ms, rt::millis(hold));
            let mut limit = Duration::from_millis(wait_ms) + limit;
            // Agents fall back to their last known answer if a failover waits for a silent datacenter each time.
            if matches!(request.op, Op::PreparedQueryRemote(_))
                && rt::lock(&self.failures).is_silent(server.address, now)
            {
                limit = limit.min(ANSWER_USUAL);
            }
            let asked = send(server.address, request.clone(), limit);
            let asked = self.guarded((!blocking).then_some(server), asked);
            let answer = tokio::select! {
                biased;
                answer = asked => answer,
                () = self.lost(server) => {
                    Err(RpcError::Broken(format!("{} is no longer alive", server.address)))
                }
            };
            let error = match answer {
                Ok(reply) => {
                    rt::lock(&self.failures).remove(server.address);
                    return Ok((server, reply));
                }
                // The address now belongs to a server of another datacenter, so it cannot handle
                // the request.
                Err(RpcError::NoPathToDatacenter) => RpcError::remote_outage(),
                // The busy server has not applied the write. But if an earlier attempt ended with
                // `Broken`, another server may have applied it.
                Err(error) if error.is_limited() => {
                    let lost = last.filter(|error| matches!(error, RpcError::Broken(_)));
                    return Err(lost.unwrap_or(error));
                }
                Err(error) if may_retry(&error, again, request.retry.is_some()) => error,
                Err(error) => return Err(error),
            };
            tracing::debug!(trace_id = request.trace_id, %dc, address = %server.address, %error,
                "request to another datacenter failed; trying another server there");
            // If a blocking read has waited for a long time, try all servers again. Servers that
            // failed before the wait may be back. Otherwise the read would fail when the servers
            // are restarted one after another.
            let now = self.clock.now();
            if now < time.wait_end && now - began >= time.hold {
                tried.clear();
            }
            self.failed(server, Duration::ZERO);
            tried.push(server.address);
            // If repeating the request is harmless, a lost reply only means that the server could
            // not be reached.
            let error = match error {
                RpcError::Broken(_) if again == RetryPolicy::Harmless => RpcError::remote_outage(),
                error => error,
            };
            if !matches!(last, Some(RpcError::Broken(_))) || again == RetryPolicy::Harmless {
                last = Some(error);
            }
            if time.failed(began, self.clock.now()).is_none() {
                return Err(last.unwrap_or_else(RpcError::remote_outage));
            }
        }
    }

    async fn exchange(&self, dc: Name, mut request: Request, body: ByteStream) -> ReplyWithBody {
        if request.op.is_download() {
            // Only the response has a body, so the request can be repeated until a server responds.
            let send = |server, request, limit| {
                self.peers.exchange(server, request, Box::pin(stream::empty()), limit)
            };
            return self.try_servers(dc, &mut request, None, send).await.map(|(_, reply)| reply);
        }
        // The body can be read only once. The request is therefore sent to the first server to
        // which a connection can be opened, and to no other.
        let now = self.clock.now();
        let hold = TimeLimits::new(0, request.hold_ms, now).hold;
        request.dc = Name::clone(&dc);
        let connected = self.connected(&dc, &mut Vec::new(), now + hold + OVERTIME).await?;
        let Some((server, _)) = connected else { return Err(RpcError::remote_outage()) };
        self.peers.exchange(server.address, request, body, ARCHIVE_TIME_MAX).await
    }
}

/// Returns two times for one attempt: the hold time that the remote server gets, and the time to
/// wait for its response. For a blocking read, the caller adds the read's own wait to the second
/// time.
///
/// `hold` is the hold time of the whole request. `left` is the time until the request must be
/// answered, including [`OVERTIME`]. `others` says whether another server can be asked afterwards.
fn attempt_time(hold: Duration, left: Duration, others: bool) -> (Duration, Duration) {
    let limit = match others {
        true => left.min(TRY_HOLD_MAX.min(hold / TRY_PARTS) + ANSWER_USUAL),
        false => left,
    };
    let hold = limit - ANSWER_USUAL.min(limit / 2);
    (hold.min(left.saturating_sub(OVERTIME)), limit)
}

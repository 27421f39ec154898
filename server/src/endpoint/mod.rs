//! The endpoint handles all requests on a server: it authorises them, forwards them if necessary,
//! waits for blocking reads, and proposes writes.
//!
//! The endpoint accesses Raft only through [`Consensus`] and the network only through [`Peers`].
//!
//! | module | purpose |
//! |---|---|
//! | `table` | rules for each operation |
//! | `route` | where a request is handled, its time limits, and when to retry it (no I/O) |
//! | `admission` | limits on concurrent requests, by their importance |
//! | `read/` | reads of tables, including blocking ones |
//! | `write/` | writes: validation, defaults, proposals |
//! | `family/` | operations with steps of their own: ACLs, prepared queries, archives, certificates, status |
//! | `federation/` | requests to other datacenters, and the choice of the server there |
//! | `forward` | requests to the leader or to the relay |
//! | `audit` | lines of the audit log |
//! | `meters` | metrics of requests; slow requests in the log |
//! | `backend`, `handler` | access for the local agent and from the network |

mod admission;
mod audit;
mod backend;
mod family;
mod federation;
mod forward;
mod handler;
mod meters;
mod read;
mod route;
mod table;
mod write;

#[cfg(test)]
pub(crate) mod fake;
#[cfg(test)]
mod tests;

use std::borrow::BorrowMut;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use model::appconfig::AppOp;
use model::command::RetryV1;
use model::etcd_auth::EtcdAuthOp;
use model::gossip::members::Membership;
use model::rpc::{
    Body, Consistency, Meta, Op, Reply, Request, RpcError, RpcResult, datacenter_name,
};
use model::traffic::TrafficOp;
use model::{LogIndex, Name};
use net::retry_pause;
use rt::{Clock, RateLimit, Rng, Tasks};
use tokio::sync::Semaphore;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

use self::admission::{AdmittedRequest, RequestAdmission, RequestClass};
use self::family::diagnosis::RecentFacts;
use self::meters::RequestMetrics;
use self::read::rounds::ConfirmationRounds;
use self::read::wakes::WakeCounters;
use self::route::{
    ReadConfirmation, RequestRoute, StaleReadStatus, TimeLimits, is_for_others, may_retry,
    may_use_relay, route, route_of_waiting_read, to_leader,
};
use self::table::{OpRule, RetryPolicy, rule};
use self::write::traffic::GlobalBuckets;
use crate::acl::{OidcLogins, PasswordChecker, TokenResolver, rejected};
use crate::client_limits::RequestKind;
use crate::config::{Config, NO_CONNECT};
use crate::consensus::{Consensus, Leadership};
use crate::datacenters::Datacenters;
use crate::delays::RecentDelays;
use crate::leader::LeaderState;
use crate::leader_search::LeaderSearch;
use crate::peers::Peers;
use crate::query::RegexCache;
use crate::remote_catalog::RemoteCatalog;
use crate::search::SearchQueue;
use crate::watched::ValueReceiver;

pub(crate) use self::backend::LocalBackend;
pub(crate) use self::federation::Federation;
pub(crate) use self::handler::RpcHandler;
pub(crate) use self::route::Caller;

/// Maximum number of threads that check the formats of large files. Further requests wait, so that
/// such checks cannot take all processors from Raft.
const FORMAT_CHECKS_MAX: usize = 2;

/// The result of a write: the index and the body of its reply.
type WriteResult = Result<(LogIndex, Body), RpcError>;

/// Everything that the endpoint depends on.
pub(crate) struct EndpointParts {
    pub(crate) config: Arc<Config>,
    pub(crate) consensus: Arc<dyn Consensus>,
    pub(crate) gossip: Arc<dyn Membership>,
    pub(crate) peers: Arc<dyn Peers>,
    pub(crate) search: Arc<LeaderSearch>,
    pub(crate) datacenters: Arc<dyn Datacenters>,
    pub(crate) duties: Arc<LeaderState>,
    pub(crate) clock: Clock,
    pub(crate) rng: Rng,
    /// Cancelled when the process stops.
    pub(crate) stop: CancellationToken,
    /// Runs the tasks that confirm leadership for reads.
    pub(crate) tasks: Tasks,
}

/// Handles requests on a server.
pub(crate) struct Endpoint {
    parts: EndpointParts,
    resolver: TokenResolver,
    admission: RequestAdmission,
    /// Leadership confirmations and read indexes that concurrent reads share.
    rounds: ConfirmationRounds,
    wakes: WakeCounters,
    meters: RequestMetrics,
    delays: RecentDelays,
    /// Regular expressions of prepared queries.
    patterns: RegexCache,
    global_buckets: GlobalBuckets,
    remote_catalog: RemoteCatalog,
    oidc_logins: OidcLogins,
    passwords: PasswordChecker,
    recent_facts: RecentFacts,
    /// Has a permit for each check of a large file's format that may run.
    format_checks: Arc<Semaphore>,
    /// Lets one request at a time compare and change the settings of histories.
    history_turn: Semaphore,
    /// Has a permit for each large export of keys that may run.
    key_exports: Arc<Semaphore>,
    /// Lets one request at a time load an undo file or a snapshot, which takes as much memory as a state.
    undo_turn: Semaphore,
    searches: SearchQueue,
    /// Limits how many certificates of services this server signs.
    signatures: RateLimit,
    /// Counts how often this server has had no leader for at least [`read::LEADERLESS`]. A normal
    /// election takes less time and is not counted.
    leader_losses: AtomicU64,
    /// Current leadership, read for each request.
    leadership: ValueReceiver<Leadership>,
    /// See [`Consensus::lags`].
    lags: ValueReceiver<bool>,
    started: Instant,
    /// See [`ListContext::process`](crate::lists::ListContext::process).
    process: u64,
    /// Whether this server is leaving and rejects requests from the network.
    leaving: AtomicBool,
}

/// Error text for a write that was not committed in time. The write is in the leader's log and may
/// still be committed.
const NOT_COMMITTED: &str =
    "No cluster leader: the write was not committed in time, but may still be";

impl Endpoint {
    pub(crate) fn new(parts: EndpointParts) -> Arc<Self> {
        let (started, leadership) = (parts.clock.now(), parts.consensus.leadership());
        let EndpointParts { config, consensus, datacenters, clock, tasks, .. } = &parts;
        let resolver = TokenResolver::new(config, consensus, datacenters, clock, tasks);
        let remote_catalog = RemoteCatalog::new(datacenters, clock, tasks);
        let delays = parts.consensus.delays();
        let (passwords, process) = (PasswordChecker::new(clock.clone()), parts.rng.u64());
        Arc::new(Self {
            lags: parts.consensus.lags(),
            parts,
            resolver,
            leadership,
            admission: RequestAdmission::default(),
            rounds: ConfirmationRounds::default(),
            wakes: WakeCounters::default(),
            meters: RequestMetrics::default(),
            delays,
            patterns: RegexCache::default(),
            global_buckets: GlobalBuckets::default(),
            remote_catalog,
            oidc_logins: OidcLogins::default(),
            passwords,
            recent_facts: RecentFacts::default(),
            format_checks: Arc::new(Semaphore::new(FORMAT_CHECKS_MAX)),
            history_turn: Semaphore::new(1),
            key_exports: Arc::new(Semaphore::new(family::key_export::LARGE_EXPORTS_MAX)),
            undo_turn: Semaphore::new(1),
            searches: SearchQueue::default(),
            signatures: RateLimit::default(),
            leader_losses: AtomicU64::new(0),
            started,
            process,
            leaving: AtomicBool::new(false),
        })
    }

    /// Handles a request. The request itself limits how long it may wait as a blocking read and how
    /// long it may wait for a leader. The response comes at the latest after the sum of these two
    /// times.
    ///
    /// `restamp` is called before each attempt. It returns the retry stamp, by which the log
    /// recognises a repeated write. If it returns `None`, the request keeps its own stamp.
    ///
    /// Callers whose reads may wait for a change pass a reference. An owned request would be in the
    /// future of this function twice, and very many reads may wait.
    pub(crate) async fn ask(
        self: &Arc<Self>,
        mut request: impl BorrowMut<Request>,
        caller: Caller,
        restamp: impl Fn() -> Option<RetryV1>,
    ) -> RpcResult {
        let request: &mut Request = request.borrow_mut();
        let rule = rule(&request.op);
        self.meters.received(&request.op);
        let admitted = self.admit(request, &rule, caller);
        let (elsewhere, class, mut entered) = admitted.inspect_err(|_| self.meters.failed())?;
        let (began, trace_id) = (self.now(), request.trace_id);
        let answer = match elsewhere {
            None => {
                self.retry_until_answered(request, &rule, caller, restamp, &mut entered, began)
                    .await
            }
            Some(datacenter) => {
                request.retry = restamp().or(request.retry);
                self.ask_elsewhere(&datacenter, request, &mut entered).await
            }
        };
        if answer.is_err() {
            self.meters.failed();
        }
        if !entered.has_parked() {
            let took = self.now() - began;
            self.meters.finished(class, took);
            if took >= meters::SLOW {
                self.log_slow(trace_id, class.label(), began, answer.is_ok());
            }
        }
        answer
    }

    /// Admits a request, or rejects it if there are too many. Returns the class of the request. If
    /// another datacenter must handle the request, also returns the name of that datacenter.
    fn admit(
        &self,
        request: &Request,
        rule: &OpRule,
        caller: Caller,
    ) -> Result<(Option<Name>, RequestClass, AdmittedRequest), RpcError> {
        self.limit_rate(request, rule)?;
        self.admit_namespace(request)?;
        family::range::check_limits(&request.op)?;
        let elsewhere = self.other_datacenter(request, caller)?;
        let class = match rule.class {
            RequestClass::Read if request.min_index > LogIndex::ZERO => RequestClass::Watch,
            class => class,
        };
        Ok((elsewhere, class, self.admission.enter(class)?))
    }

    /// Counts a request in the rate limits, and rejects it if it exceeds them.
    fn limit_rate(&self, request: &Request, rule: &OpRule) -> Result<(), RpcError> {
        let kind = match rule.kind {
            RequestKind::Read if request.is_blocking_read() => RequestKind::WaitingRead,
            kind => kind,
        };
        let is_leader = || self.leadership.get().is_leader;
        let admit = |_| self.parts.config.client_limits.admit(kind, is_leader, &self.parts.clock);
        match request.op.request_count() {
            1 => admit(0),
            // The limit may never allow all parts at once. A request is not retried after this
            // error, so the agent sends the parts separately without delay.
            count => (0..count).try_for_each(admit).map_err(|_| RpcError::agent_limited()),
        }
    }

    async fn ask_elsewhere(
        &self,
        datacenter: &Name,
        request: &Request,
        entered: &mut AdmittedRequest,
    ) -> RpcResult {
        if request.min_index > LogIndex::ZERO {
            entered.park()?;
        }
        if let Op::Traffic(op) = &request.op
            && let TrafficOp::Remote(read) = &**op
        {
            return Box::pin(self.read_remote(request, datacenter, read)).await;
        }
        self.meters.other_datacenter.increment(1);
        self.parts.datacenters.ask(datacenter, request.clone()).await
    }

    /// Retries until the request succeeds, fails with a final error or runs out of time. `began` is
    /// the time of the call.
    async fn retry_until_answered(
        &self,
        request: &mut Request,
        rule: &OpRule,
        caller: Caller,
        restamp: impl Fn() -> Option<RetryV1>,
        entered: &mut AdmittedRequest,
        mut began: Instant,
    ) -> RpcResult {
        let mut time = TimeLimits::new(request.wait_ms, request.hold_ms, began);
        let mut progress = ReadProgress::default();
        // The first error after which a write may have been applied. It is more important to the
        // client than later errors.
        let mut lost: Option<RpcError> = None;
        let mut tries = 0_u32;
        loop {
            if let Some(stamp) = restamp() {
                request.retry = Some(stamp);
            }
            let before = self.leadership.get();
            // After a failure, this server may lag, so the leader gets the read.
            let may_hold = tries == 0 && request.is_blocking_read();
            let answer = match self.find_route(rule, request.consistency, caller, may_hold) {
                Ok(route) => {
                    let is_audited =
                        self.parts.config.audit.is_some() && matches!(route, RequestRoute::Here(_));
                    let mut line = if is_audited { self.begin_audit(request) } else { None };
                    let (way, progress) = ((rule, route), &mut progress);
                    let answer = self.attempt(request, way, caller, &time, progress, entered).await;
                    if let Some(line) = &mut line {
                        line.entry = LogIndex(std::mem::take(progress.last_entry.get_mut()));
                    }
                    if is_audited {
                        self.end_audit(line, request, answer.as_ref());
                    }
                    answer
                }
                Err(error) => Err(error),
            };
            let error = match answer {
                Ok(mut reply) => {
                    // Callers then ask another server, and use this reply only if
                    // they find no better one.
                    if request.consistency == Consistency::Stale && self.lags_for(caller) {
                        reply.meta.known_leader = false;
                    }
                    return Ok(reply);
                }
                Err(error) => error,
            };
            if std::mem::take(&mut progress.has_waited) {
                began = self.now().min(time.wait_end);
                time.restart_hold();
            }
            let end = time.failed(began, self.now());
            // Blocking reads stay, because thousands of them would otherwise be repeated in a loop.
            let is_cut_off =
                request.min_index == LogIndex::ZERO && self.parts.search.result().suspects_leader();
            let again = caller.needs_retries()
                && !progress.sent_away
                && !is_for_others(&error, caller, request.consistency, is_cut_off)
                && !self.parts.stop.is_cancelled()
                && may_retry(&error, rule.again, request.retry.is_some());
            let (true, Some(end)) = (again, end) else {
                return Err(lost.unwrap_or(error));
            };
            if matches!(error, RpcError::Broken(_)) && rule.again != RetryPolicy::Harmless {
                lost.get_or_insert_with(|| error.clone());
            }
            metrics::counter!("muster.rpc.held").increment(1);
            tracing::debug!(trace_id = request.trace_id, %error, tries, "request failed; retrying");
            if request.min_index > LogIndex::ZERO {
                // Count the read as waiting, so that it uses no capacity for active requests.
                entered.park()?;
            }
            let pause = retry_pause(&error, tries, &self.parts.rng);
            Box::pin(self.pause(pause, end, before, entered)).await;
            tries = tries.saturating_add(1);
            began = self.now();
        }
    }

    async fn attempt(
        &self,
        request: &mut Request,
        (rule, route): (&OpRule, RequestRoute),
        caller: Caller,
        time: &TimeLimits,
        progress: &mut ReadProgress,
        entered: &mut AdmittedRequest,
    ) -> RpcResult {
        match route {
            RequestRoute::Forward(server) => {
                if request.min_index > LogIndex::ZERO {
                    entered.park()?;
                }
                self.authorize_forward(request, caller).await?;
                // This future and the large futures below are boxed. Otherwise a waiting read would
                // need as much memory as the largest write.
                Box::pin(self.forward(server, request, rule, time)).await
            }
            RequestRoute::Here(confirm) => {
                // A confirmed read would wait for the missing log entries.
                if confirm != ReadConfirmation::No && self.lags_for(caller) {
                    return Err(progress.send_away());
                }

                progress.may_use_relay = may_use_relay(rule, request.consistency, caller);
                if let Some(reply) =
                    self.special_case(request, (rule, caller), confirm, time).await?
                {
                    return Ok(reply);
                }

                match rule.target {
                    table::OpLocation::Tables if crate::query::runs(&request.op) => {
                        let now = self.now();
                        let end = now + Duration::from_millis(time.left_ms(now).1);
                        self.confirm(confirm).await?;
                        Box::pin(self.run_query(request, end)).await
                    }
                    table::OpLocation::Tables if matches!(request.op, Op::AclRead(_)) => {
                        let end = time.wait_end;
                        Box::pin(self.read_acl(request, confirm, end, progress, entered)).await
                    }
                    table::OpLocation::Tables => {
                        progress.may_go = caller.has_other_servers()
                            && !matches!(
                                confirm,
                                ReadConfirmation::Lease | ReadConfirmation::Round
                            );
                        self.read(request, confirm, time.wait_end, progress, entered).await
                    }
                    table::OpLocation::Here | table::OpLocation::LeaderUnlessStale => {
                        self.authorize(request).await?;
                        if matches!(request.op, Op::ServerStatus) {
                            Box::pin(self.wait_for_cluster_id()).await;
                        }
                        self.status(request)
                    }
                    table::OpLocation::Gossip => {
                        self.authorize(request).await?;
                        let (_, hold_ms) = time.left_ms(self.now());
                        Box::pin(self.fire_event(&request.op, Duration::from_millis(hold_ms))).await
                    }
                    table::OpLocation::Archive => Err(rejected("this operation requires a body")),
                    table::OpLocation::Leader if let Op::Primary(op) = &request.op => {
                        Box::pin(self.handle_primary(request, op, time, entered)).await
                    }
                    table::OpLocation::Leader => {
                        // Without a quorum, a proposal would wait forever. Limit the wait to the
                        // time that the request may wait for a leader.
                        let (_, hold_ms) = time.left_ms(self.now());
                        let limit = Duration::from_millis(hold_ms);
                        let writing = Box::pin(self.write(request, caller, &progress.last_entry));
                        let written = tokio::time::timeout(limit, writing).await;
                        written.unwrap_or_else(|_| Err(RpcError::Broken(NOT_COMMITTED.to_owned())))
                    }
                }
            }
        }
    }

    /// Handles the operations that need more than their row in the table. Returns `None` if the request
    /// continues as that row says.
    async fn special_case(
        &self,
        request: &mut Request,
        (rule, caller): (&OpRule, Caller),
        confirm: ReadConfirmation,
        time: &TimeLimits,
    ) -> Result<Option<Reply>, RpcError> {
        if matches!(request.op, Op::ConnectRoots) && self.parts.config.connect.is_none() {
            return Err(rejected(NO_CONNECT));
        }
        if let Op::Connect(op) = &request.op
            && let Some(answer) =
                Box::pin(self.prepare_authority(request, op, (rule, caller), time)).await
        {
            return answer.map(Some);
        }

        if request.op.is_write() && tls::SignedChange::claims(&request.token).is_some() {
            // A new leader may not have applied the token yet.
            self.parts.consensus.confirm_lease().await?;
            let state = self.parts.consensus.state();
            crate::acl::accept_signed_change(request, &state, self.parts.clock.wall_ms());
        }

        let answer = match &request.op {
            Op::Txn(_) => {
                let errors = Box::pin(self.check_txn(request, confirm)).await?;
                if errors.is_empty() {
                    return Ok(None);
                }
                self.reply(LogIndex(1), Body::Txn(Err(errors)))
            }
            Op::EtcdAuth(op) if let EtcdAuthOp::Authenticate(login) = &**op => {
                self.confirm(confirm).await?;
                Box::pin(self.authenticate_etcd(request, login)).await
            }
            Op::AppConfig(op) if let AppOp::Search(query) = &**op => {
                self.confirm(confirm).await?;
                Box::pin(self.search(request, query)).await
            }
            Op::Undo(op) => Box::pin(self.read_undo(request, op)).await,
            Op::Diagnosis(op) => Box::pin(self.diagnose(request, op)).await,
            _ => return Ok(None),
        };
        answer.map(Some)
    }

    /// Waits before a retry, but not beyond `end`. `before` is the leadership at the beginning of
    /// the attempt. If another leader was elected since then, the pause is only as long as
    /// necessary to spread the retries of all waiting requests.
    async fn pause(
        &self,
        pause: Duration,
        end: Instant,
        before: Leadership,
        entered: &AdmittedRequest,
    ) {
        let left = |pause: Duration| pause.min(end.saturating_duration_since(self.now()));
        let another = async {
            let other = |now: &Leadership| {
                now.leader.is_some() && (now.term, now.leader) != (before.term, before.leader)
            };
            if self.leadership.clone().until(other).await.is_err() {
                // Raft has stopped, so no further change will come.
                std::future::pending::<()>().await;
            }
        };
        let waiting = async {
            tokio::select! {
                biased;
                () = another => {
                    let spread = self.parts.rng.jitter(entered.resume_time());
                    sleep(left(spread)).await;
                }
                () = sleep(left(pause)) => {}
            }
        };
        let _ = self.parts.stop.run_until_cancelled(waiting).await;
    }

    /// Returns the datacenter to which the request must be sent. Returns `None` if it is this
    /// server's datacenter.
    fn other_datacenter(
        &self,
        request: &Request,
        caller: Caller,
    ) -> Result<Option<Name>, RpcError> {
        let dc = &request.dc;
        if dc.is_empty() || dc.eq_ignore_ascii_case(&self.parts.config.datacenter) {
            return Ok(None);
        }
        if !caller.may_leave() {
            return Err(RpcError::NoPathToDatacenter);
        }
        Ok(Some(datacenter_name(dc)))
    }

    /// Returns where a request is handled, or the reason why it cannot be handled now. `may_hold` says
    /// whether it is a blocking read that may wait on a follower.
    fn find_route(
        &self,
        rule: &OpRule,
        consistency: Consistency,
        caller: Caller,
        may_hold: bool,
    ) -> Result<RequestRoute, RpcError> {
        if may_use_relay(rule, consistency, caller)
            && let Some(relay) = self.parts.search.result().relay
        {
            return Ok(RequestRoute::Forward(relay));
        }
        let leadership = self.leadership.get();
        let route =
            route(rule, consistency, caller, &leadership, || self.server_status(leadership))?;

        let is_ready = || self.parts.consensus.ready();
        let is_consistent = route == RequestRoute::Here(ReadConfirmation::AskLeader);
        if is_consistent && caller == Caller::Agent && (self.is_lagging() || !is_ready()) {
            return to_leader(ReadConfirmation::Round, caller, &leadership);
        }
        Ok(if may_hold { route_of_waiting_read(route, rule, is_ready()) } else { route })
    }

    /// Whether this server follows a leader, but is too far behind it to serve reads.
    fn is_lagging(&self) -> bool {
        self.lags.get() && self.leadership.get().is_follower()
    }

    /// Whether this server lags, and the caller can turn to another one by itself.
    fn lags_for(&self, caller: Caller) -> bool {
        caller.has_other_servers() && self.is_lagging()
    }

    fn server_status(&self, leadership: Leadership) -> StaleReadStatus {
        let consensus = &self.parts.consensus;
        StaleReadStatus {
            leadership,
            ready: consensus.ready(),
            has_data: consensus.state().applied() > LogIndex::ZERO
                && !consensus.has_other_lineage(),
            is_last_resort: self.parts.search.result().is_last_resort,
        }
    }

    /// Returns the age of this server's state; see [`Consensus::last_contact_ms`]. If it has never
    /// heard from a leader, returns the time since its start.
    fn state_age(&self, leadership: &Leadership) -> Duration {
        let contact = self.parts.consensus.last_contact_ms().map(Duration::from_millis);
        if leadership.is_leader {
            return contact.unwrap_or_default();
        }
        contact.unwrap_or_else(|| self.now() - self.started)
    }

    /// Creates the metadata of a reply from this server.
    fn meta(&self, index: LogIndex, consistency: Consistency) -> Meta {
        let leadership = self.leadership.get();
        let is_confirmed = leadership.is_leader && consistency != Consistency::Stale;
        Meta {
            index,
            known_leader: leadership.is_leader || leadership.leader.is_some(),
            last_contact_ms: if is_confirmed { 0 } else { rt::millis(self.state_age(&leadership)) },
            consistency,
            filtered: false,
        }
    }

    fn reply(&self, index: LogIndex, body: Body) -> RpcResult {
        Ok(Reply { meta: self.meta(index, Consistency::Default), body })
    }

    fn now(&self) -> Instant {
        self.parts.clock.now()
    }

    /// Makes this server reject requests from the network from now on.
    fn begin_leaving(&self) {
        self.leaving.store(true, Ordering::Relaxed);
    }

    fn is_leaving(&self) -> bool {
        self.leaving.load(Ordering::Relaxed) || self.parts.stop.is_cancelled()
    }
}

/// The state of a blocking read while this server makes several attempts to answer it.
/// Other servers may handle some of these attempts.
#[derive(Debug, Default)]
struct ReadProgress {
    /// Whether the requested object was missing at the last check.
    missing: bool,
    /// Whether the read may be sent to another server, which may have newer data.
    may_go: bool,
    /// Whether the read is for the agent in this process, and moves to the relay once there is one.
    may_use_relay: bool,
    /// Whether this server has ended the read with an error that makes the client repeat the read
    /// at another server.
    sent_away: bool,
    /// Whether the last attempt has waited for a change. That time is no part of the hold time.
    has_waited: bool,
    /// For a write, the index of its last log entry, which the audit log names.
    last_entry: AtomicU64,
}

impl ReadProgress {
    /// Returns the error after which callers continue the read at another server.
    fn send_away(&mut self) -> RpcError {
        self.sent_away = true;
        RpcError::Leaving
    }
}

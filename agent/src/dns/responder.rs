//! Answers the packets of one socket. Uses a cached response or cached catalog rows if possible,
//! and otherwise reads the missing rows from a server. Forwards queries that only the recursors can
//! answer.

use std::cell::RefCell;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use cluster::Deadline;
use cluster::traffic::{Traffic, TrafficScope};
use cluster::view::{ASK_HOLD, View, ViewAnswer, ViewError, ViewQuery};
use futures_util::future::join_all;
use model::Name;
use model::instance::InstanceRead;
use model::rpc::{Body, Consistency, Op};
use rt::{Clock, Rng};
use tokio::sync::{OwnedSemaphorePermit, watch};
use tokio::time::timeout;

use super::answer::order::FastRng;
use super::answer::resolver::resolve;
use super::cache::ResponseCache;
use super::failure;
use super::inputs::{Inputs, ReadResult};
use super::message::query::{DnsClient, DnsQuery, DnsTransport, ScreenedPacket, screen};
use super::message::record::DnsResponse;
use super::message::render::{EncodingBuffers, SendOptions, render};
use super::message::write;
use super::recursor::Recursors;
use super::settings::AnswerSettings;

/// Time limit for an answer. After this time, resolvers have already tried another server.
const ANSWER_TIME: Duration = Duration::from_secs(5);

/// Maximum number of rounds of catalog reads for one answer. The first round reads the rows for the
/// question. Each further round reads the rows for host names found in the rounds before.
const ROUNDS_MAX: usize = 6;

/// Maximum number of rows for a response that is built in the receive loop itself. Building a
/// larger response takes milliseconds, which would delay all other queries.
const ROWS_AT_ONCE: usize = 1_000;

/// Age of catalog rows above which an answer counts as stale in the metrics (Consul's limit).
const STALE_COUNTED: Duration = Duration::from_secs(5);

/// Answers packets; see the module documentation.
#[derive(Clone)]
pub(super) struct DnsResponder {
    view: Arc<View>,
    traffic: Arc<Traffic>,
    settings: watch::Receiver<Arc<AnswerSettings>>,
    clock: Clock,
    rng: Rng,
    cache: Arc<ResponseCache>,
    recursors: Arc<Recursors>,
    stale: metrics::Counter,
    timers: Timers,
}

/// Metrics for the durations of queries for our own domains. They have the same names as in Consul.
#[derive(Clone)]
struct Timers {
    forward: metrics::Histogram,
    reverse: metrics::Histogram,
}

impl Timers {
    fn new(node: &str) -> Self {
        Self {
            forward: metrics::histogram!("dns.domain_query", "node" => node.to_owned()),
            reverse: metrics::histogram!("dns.ptr_query", "node" => node.to_owned()),
        }
    }

    fn record(&self, query: &DnsQuery<'_>, took: Duration) {
        // Names for reverse lookups end with the label `arpa` and the root.
        let is_reverse = query
            .name
            .last_chunk()
            .is_some_and(|end: &[u8; 6]| end.eq_ignore_ascii_case(b"\x04arpa\0"));
        if is_reverse { &self.reverse } else { &self.forward }.record(took.as_secs_f64());
    }
}

/// Result of trying to answer a packet without waiting.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum AnswerOutcome {
    Silent,
    Written,
    /// Rows must be read first: call [`DnsResponder::answer_later`].
    Later,
    /// Only the recursors can answer: call [`DnsResponder::forward`].
    Forward,
}

thread_local! {
    /// Encoding buffers. One set per thread is enough, because encoding never waits.
    static SCRATCH: RefCell<EncodingBuffers> = RefCell::default();
}

impl DnsResponder {
    pub(super) fn new(
        (view, traffic): (Arc<View>, Arc<Traffic>),
        settings: watch::Receiver<Arc<AnswerSettings>>,
        clock: Clock,
        rng: Rng,
        cache: Arc<ResponseCache>,
        recursors: Arc<Recursors>,
    ) -> Self {
        let stale = metrics::counter!("dns.stale_queries");
        let timers = Timers::new(&settings.borrow().node_name);
        Self { view, traffic, settings, clock, rng, cache, recursors, stale, timers }
    }

    /// Returns the permit that [`DnsResponder::forward`] needs, or `None` if too many queries wait for
    /// recursors.
    pub(super) fn admit_forward(&self) -> Option<OwnedSemaphorePermit> {
        self.recursors.admit()
    }

    /// Writes the response to `out` if all rows it needs are available without waiting.
    pub(super) fn answer_now(
        &self,
        packet: &[u8],
        client: DnsClient,
        out: &mut Vec<u8>,
    ) -> AnswerOutcome {
        let query = match screen(packet) {
            ScreenedPacket::Silent => return AnswerOutcome::Silent,
            ScreenedPacket::Refused { id, flags, rcode } => {
                write::header_only(out, id, flags, rcode);
                return AnswerOutcome::Written;
            }
            ScreenedPacket::UnknownVersion(query) => {
                write::bad_version(out, &query);
                return AnswerOutcome::Written;
            }
            ScreenedPacket::Query(query) => query,
        };
        let began = self.clock.now();
        let settings = Arc::clone(&self.settings.borrow());
        let kept = self.cache.get(&settings, &query);
        let Some(response) = kept.or_else(|| self.resolve_now(&settings, &query, client.address))
        else {
            return AnswerOutcome::Later;
        };
        if response.forward {
            return AnswerOutcome::Forward;
        }
        self.render(&response, &query, &settings, client.transport, out);
        self.timers.record(&query, self.clock.now() - began);
        AnswerOutcome::Written
    }

    /// Reads missing rows, then answers. Returns an empty vector if the packet must not be
    /// answered.
    ///
    /// `permit` is released before a recursor is asked. So slow recursors never use up the permits
    /// of queries for our own domains.
    pub(super) async fn answer_later(
        &self,
        packet: &[u8],
        client: DnsClient,
        permit: Option<OwnedSemaphorePermit>,
    ) -> Vec<u8> {
        let mut out = Vec::new();
        let ScreenedPacket::Query(query) = screen(packet) else { return out };
        let began = self.clock.now();
        let settings = Arc::clone(&self.settings.borrow());
        let asked = self.resolve_later(&settings, &query, client.address);
        let response = match tokio::time::timeout(ANSWER_TIME, asked).await {
            Ok(response) => response,
            Err(_) => Arc::new(failure()),
        };
        if response.forward {
            drop(permit);
            if let Some(permit) = self.admit_forward() {
                return self.forward(packet, client, permit).await;
            }
            metrics::counter!("muster.dns.busy").increment(1);
        }
        self.render(&response, &query, &settings, client.transport, &mut out);
        self.timers.record(&query, self.clock.now() - began);
        out
    }

    /// Answers a packet that [`DnsResponder::answer_now`] could not answer at once. Returns an empty
    /// vector if the packet must not be answered.
    pub(super) async fn finish(
        &self,
        packet: &[u8],
        client: DnsClient,
        outcome: AnswerOutcome,
    ) -> Vec<u8> {
        if outcome != AnswerOutcome::Forward {
            return self.answer_later(packet, client, None).await;
        }
        if let Some(permit) = self.admit_forward() {
            return self.forward(packet, client, permit).await;
        }
        metrics::counter!("muster.dns.busy").increment(1);
        let mut out = Vec::new();
        self.answer_busy(packet, client, &mut out);
        out
    }

    /// Forwards a query to the recursors and returns their answer. Returns an empty vector if the
    /// packet must not be answered.
    pub(super) async fn forward(
        &self,
        packet: &[u8],
        client: DnsClient,
        permit: OwnedSemaphorePermit,
    ) -> Vec<u8> {
        let mut out = Vec::new();
        let ScreenedPacket::Query(query) = screen(packet) else { return out };
        let settings = Arc::clone(&self.settings.borrow());
        match self.recursors.forward(packet, &query, client.transport, &settings.dns, permit).await
        {
            Some(answer) => out = answer,
            None => {
                self.render(
                    &DnsResponse::forwarded(),
                    &query,
                    &settings,
                    client.transport,
                    &mut out,
                );
            }
        }
        out
    }

    /// Writes a SERVFAIL response, for use when too many queries wait for rows or for recursors.
    pub(super) fn answer_busy(&self, packet: &[u8], client: DnsClient, out: &mut Vec<u8>) {
        if let ScreenedPacket::Query(query) = screen(packet) {
            let settings = Arc::clone(&self.settings.borrow());
            self.render(&failure(), &query, &settings, client.transport, out);
        }
    }

    fn render(
        &self,
        response: &DnsResponse,
        query: &DnsQuery<'_>,
        settings: &AnswerSettings,
        transport: DnsTransport,
        out: &mut Vec<u8>,
    ) {
        let response = response.take_turn();
        let now_unix = u32::try_from(self.clock.wall_ms() / 1_000).unwrap_or(u32::MAX);
        let mut random = FastRng::new(if response.groups.len() > 1 { self.rng.u64() } else { 0 });
        let below = &mut |limit| random.below(limit);
        let mut sending = SendOptions { transport, now_unix, below };
        SCRATCH.with_borrow_mut(|scratch| {
            render(response, query, settings, &mut sending, scratch, out);
        });
    }

    /// Builds a response from cached catalog rows. `None` if some rows are missing or too old, or
    /// if there are more than [`ROWS_AT_ONCE`].
    fn resolve_now(
        &self,
        settings: &Arc<AnswerSettings>,
        query: &DnsQuery<'_>,
        client: IpAddr,
    ) -> Option<Arc<DnsResponse>> {
        let mut inputs = Inputs::default();
        let seed = self.rng.u64();

        for _ in 0..ROUNDS_MAX {
            if inputs.rows > ROWS_AT_ONCE {
                return None;
            }
            let response = resolve(query, client, settings, &mut inputs.row_cache, seed);
            let missing = inputs.row_cache.take_missing();
            if inputs.row_cache.awaits_remote {
                return None;
            }
            if missing.is_empty() {
                return Some(self.keep(settings, query, response, inputs));
            }
            if !missing.hosts.is_empty() {
                return None;
            }
            for question in missing.questions {
                let (handle, answer) = self.view.held(&question)?;
                if handle.age() > settings.dns.max_stale {
                    return None;
                }
                let routing = match service_of(&question, &answer) {
                    Some((scope, service)) => Some(self.traffic.watch_now(&scope, service)?),
                    None => None,
                };
                inputs.insert(question, Ok((Some(handle), answer)), routing);
            }
        }
        None
    }

    async fn resolve_later(
        &self,
        settings: &Arc<AnswerSettings>,
        query: &DnsQuery<'_>,
        client: IpAddr,
    ) -> Arc<DnsResponse> {
        let deadline = Deadline::of_dns(self.clock.now(), ASK_HOLD);
        loop {
            match self.resolve_with_reads(settings, query, client, deadline).await {
                Ok(response) => return response,
                Err(inputs) => inputs.until_routing_changes().await,
            }
        }
    }

    /// Returns the inputs instead if the response must wait for another datacenter.
    async fn resolve_with_reads(
        &self,
        settings: &Arc<AnswerSettings>,
        query: &DnsQuery<'_>,
        client: IpAddr,
        deadline: Deadline,
    ) -> Result<Arc<DnsResponse>, Box<Inputs>> {
        let mut inputs = Inputs::default();
        let seed = self.rng.u64();

        for _ in 0..ROUNDS_MAX {
            let mut turn = None;
            if inputs.rows > ROWS_AT_ONCE {
                turn = self.cache.turn().await;
                if let Some(kept) = self.cache.get(settings, query) {
                    return Ok(kept);
                }
            }
            let response = resolve(query, client, settings, &mut inputs.row_cache, seed);
            let missing = inputs.row_cache.take_missing();
            if inputs.row_cache.awaits_remote {
                return Err(Box::new(inputs));
            }
            if missing.is_empty() {
                return Ok(self.keep(settings, query, response, inputs));
            }
            drop(turn);
            let rows = missing.questions.into_iter().map(|question| async {
                self.prepare_routing(&question);
                let result = self.ask(question.clone(), settings.dns.max_stale, deadline).await;
                let routing = match result.as_ref().ok().and_then(|it| service_of(&question, &it.1))
                {
                    Some((scope, service)) => Some(self.traffic.watch(&scope, service).await),
                    None => None,
                };
                (question, result, routing)
            });
            let hosts = missing.hosts.into_iter().map(|host| async {
                let records = self.recursors.look_up(&host, &settings.dns).await;
                (host, records)
            });
            let (rows, hosts) = tokio::join!(join_all(rows), join_all(hosts));
            for (question, result, routing) in rows {
                inputs.insert(question, result, routing);
            }
            for (host, records) in hosts {
                inputs.insert_host(host, records);
            }
        }
        Ok(Arc::new(failure()))
    }

    /// Begins to read the traffic rules for a service that the agent has answered before. If no server
    /// responds, the query then waits once for rules and instances, and not for one after the other.
    fn prepare_routing(&self, question: &ViewQuery) {
        if matches!(question.op, Op::HealthService { .. }) && self.view.may_be_stored(question) {
            self.traffic.prepare(&TrafficScope::of(question));
        }
    }

    /// Reads rows. During an outage, reads that only improve an answer are not awaited beyond the deadline.
    async fn ask(
        &self,
        question: ViewQuery,
        max_stale: Duration,
        deadline: Deadline,
    ) -> ReadResult {
        // These find the aliases of names, and the exact weights.
        let is_optional = matches!(
            InstanceRead::of(&question.op),
            Some(InstanceRead::ServiceNames | InstanceRead::Service(_))
        );
        if is_optional && self.view.contact().phase().is_outage() {
            let left = deadline.for_answer(self.clock.now());
            let asking = timeout(left, self.ask_servers(question, max_stale, deadline));
            return Box::pin(asking).await.unwrap_or(Err(ViewError::Outage));
        }
        self.ask_servers(question, max_stale, deadline).await
    }

    /// Reads rows through the view, which is the agent's cache. Rows older than `max_stale` are
    /// read again from the leader.
    async fn ask_servers(
        &self,
        question: ViewQuery,
        max_stale: Duration,
        deadline: Deadline,
    ) -> ReadResult {
        if !question.is_held() {
            if question.consistency != Consistency::Stale {
                return self.ask_leader(question, max_stale, deadline).await;
            }
            let answer = self.view.ask_until(question.clone(), deadline).await?;
            let age = Duration::from_millis(answer.reply.meta.last_contact_ms);
            if age <= max_stale {
                return Ok((None, answer));
            }
            return self.ask_leader(question, max_stale, deadline).await;
        }
        let (handle, answer) = self.view.look_up(question.clone(), deadline).await?;
        let age = handle.age();
        if age > STALE_COUNTED {
            self.stale.increment(1);
        }
        if age <= max_stale {
            return Ok((Some(handle), answer));
        }
        self.ask_leader(question, max_stale, deadline).await
    }

    /// Reads rows from the leader. If no server can be reached, the view returns the last known
    /// rows, which must not be older than `max_stale` either.
    async fn ask_leader(
        &self,
        question: ViewQuery,
        max_stale: Duration,
        deadline: Deadline,
    ) -> ReadResult {
        let question = ViewQuery { consistency: Consistency::Default, ..question };
        let answer = self.view.ask_until(question, deadline).await?;
        let meta = answer.reply.meta;
        let too_old = Duration::from_millis(meta.last_contact_ms) > max_stale;
        if meta.consistency == Consistency::Stale && too_old {
            return Err(ViewError::Outage);
        }
        Ok((None, answer))
    }

    /// Caches the response if other queries may reuse it, and if the view reports changes of all
    /// its rows. Returns the response.
    fn keep(
        &self,
        settings: &Arc<AnswerSettings>,
        query: &DnsQuery<'_>,
        response: DnsResponse,
        inputs: Inputs,
    ) -> Arc<DnsResponse> {
        let response = Arc::new(DnsResponse { brief: response.brief || inputs.hosts, ..response });
        if response.shareable && !inputs.unkept && !inputs.from.is_empty() {
            self.cache.insert(settings, query, Arc::clone(&response), inputs.from);
        }
        response
    }
}

/// Returns the service whose instances an answer lists. One without instances may have a failover.
fn service_of<'a>(
    question: &'a ViewQuery,
    answer: &ViewAnswer,
) -> Option<(TrafficScope, &'a Name)> {
    match (&question.op, &answer.reply.body) {
        (Op::HealthService { service, .. }, Body::Instances(rows))
            if !rows.is_empty() || question.dc.is_empty() =>
        {
            Some((TrafficScope::of(question), service))
        }
        _ => None,
    }
}

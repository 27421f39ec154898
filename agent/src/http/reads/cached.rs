//! Reads that the agent answers from its cache, because the request has `?cached`.

use std::pin::pin;
use std::time::Duration;

use cluster::last_known::AnswerWithOrigin;
use cluster::view::{EntryHandle, ViewAnswer, ViewQuery};
use http::header::{self, HeaderName, HeaderValue};
use model::LogIndex;
use model::backend::BoxFuture;
use model::rpc::{Consistency, Op, Reply, RpcError};

use crate::http::call::Call;
use crate::http::error::ApiError;
use crate::http::request::options::Options;
use crate::http::response::ApiResponse;

/// Source of an answer, for the headers `X-Cache`, `X-Muster-Source` and `Age`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum CacheStatus {
    /// A server. The request did not allow a cached answer, so the response gets none of these
    /// headers.
    Servers,
    /// A server, although the request allowed a cached answer.
    Miss,
    /// The agent's cache. The answer was known to be current this many seconds ago.
    Hit(u64),
    /// The agent itself, because no server can be reached.
    LastKnown {
        /// Seconds since the answer was known to be current.
        seconds: u64,
        /// Whether the request allowed a cached answer.
        cached: bool,
        /// Whether other agents have confirmed or corrected it.
        is_from_peers: bool,
    },
}

impl CacheStatus {
    /// Adds the headers for this source.
    pub(crate) fn add_headers(self, answer: ApiResponse) -> ApiResponse {
        const CACHE: HeaderName = HeaderName::from_static("x-cache");
        const SOURCE: HeaderName = HeaderName::from_static("x-muster-source");
        match self {
            CacheStatus::Servers => answer,
            CacheStatus::Miss => answer.header(CACHE, HeaderValue::from_static("MISS")),
            CacheStatus::Hit(seconds) => answer
                .header(CACHE, HeaderValue::from_static("HIT"))
                .header(header::AGE, HeaderValue::from(seconds)),
            CacheStatus::LastKnown { seconds, cached, is_from_peers } => {
                let source = if is_from_peers { "peers" } else { "last-known-good" };
                let hit = if cached { CacheStatus::Hit(seconds) } else { CacheStatus::Servers };
                hit.add_headers(answer)
                    .header(SOURCE, HeaderValue::from_static(source))
                    .header(header::AGE, HeaderValue::from(seconds))
            }
        }
    }
}

/// The future of a reply with its source. It is boxed here and not by the caller. Otherwise, all
/// functions in between would reserve memory for the operation while a read waits for a change.
pub(super) type ReplyFuture<'a> = BoxFuture<'a, Result<(Reply, CacheStatus), ApiError>>;

impl Call {
    /// Like [`Call::discover`], for reads that the agent can cache. The first read with the
    /// parameter `cached` starts a background task, which keeps the answer current for later reads.
    ///
    /// Blocking reads with `cached` wait for this task and not for the servers. So the servers send
    /// each change only once, however many reads wait for it.
    pub(crate) fn ask_cached<'a>(&'a self, options: &'a Options, op: Op) -> ReplyFuture<'a> {
        if !self.params.has("cached") {
            return self.discover(options, op);
        }
        self.ask_always_cached(options, op)
    }

    /// Like [`Call::ask_cached`], also without the parameter `cached`.
    pub(crate) fn ask_always_cached<'a>(&'a self, options: &'a Options, op: Op) -> ReplyFuture<'a> {
        let read = self.client_read(options, op);
        Box::pin(async move {
            let asking = pin!(self.ask_cache(options, &read.question));
            let answer = self.context.view.cached_or_last_known(&read, asking).await?;

            let (reply, status) = match answer {
                AnswerWithOrigin::Servers(answer) => answer,
                AnswerWithOrigin::LastKnown(reply) => {
                    let age = Duration::from_millis(reply.meta.last_contact_ms);
                    (reply, self.outage_status(age, false))
                }
            };
            Ok((self.completed(options, reply), status))
        })
    }

    pub(super) fn outage_status(&self, age: Duration, is_from_peers: bool) -> CacheStatus {
        let cached = self.params.has("cached");
        CacheStatus::LastKnown { seconds: age.as_secs(), cached, is_from_peers }
    }

    async fn ask_cache(
        &self,
        options: &Options,
        question: &ViewQuery,
    ) -> Result<(Reply, CacheStatus), RpcError> {
        // The cache cannot guarantee the maximum age of the answer to a blocking read.
        let has_age_limit = options.min_index > LogIndex::ZERO && options.max_stale.is_some();
        // The cache does not notice that a token was deleted. If the token is unknown here, the
        // servers decide: another datacenter may have it.
        if has_age_limit || self.caller().await.is_err() {
            return Ok((self.ask_servers(options, question.op.clone()).await?, CacheStatus::Miss));
        }

        Box::pin(self.ask_view(options, question)).await
    }

    async fn ask_view(
        &self,
        options: &Options,
        question: &ViewQuery,
    ) -> Result<(Reply, CacheStatus), RpcError> {
        let view = &self.context.view;
        let question =
            ViewQuery { client: None, consistency: Consistency::Stale, ..question.clone() };
        let after = options.min_index;
        if let Some((held, answer)) = view.held(&question)
            && (after == LogIndex::ZERO || answer.reply.meta.index > after)
        {
            let seconds = if held.current() { 0 } else { held.age().as_secs() };
            return Ok(self.marked(&held, &answer, CacheStatus::Hit(seconds)));
        }
        let answered = if after == LogIndex::ZERO {
            view.hold(question, self.deadline(options)).await
        } else {
            let wait = options.wait + self.jitter(options);
            view.hold_after(question, self.deadline(options), after, wait).await
        };
        let (held, answer) = answered?;
        Ok(self.marked(&held, &answer, CacheStatus::Miss))
    }

    /// Returns an answer of the cache with its status. If no server can be reached, marks it as a
    /// last known answer.
    fn marked(
        &self,
        held: &EntryHandle,
        answer: &ViewAnswer,
        status: CacheStatus,
    ) -> (Reply, CacheStatus) {
        let mut reply = answer.reply.clone();
        let view = &self.context.view;
        let is_last_known = view.last_known().is_some()
            && !held.current()
            && (held.is_broken() || view.contact().has_no_server(Duration::ZERO));
        if !is_last_known && !answer.is_from_peers {
            return (reply, status);
        }
        let age = held.age();
        reply.meta.known_leader &= !is_last_known;
        reply.meta.last_contact_ms = rt::millis(age);
        (reply, self.outage_status(age, answer.is_from_peers))
    }
}

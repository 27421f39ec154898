//! A request as its handler sees it, and the functions that send operations to the servers.

use std::borrow::Cow;
use std::net::IpAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use cluster::Deadline;
use cluster::acl::{Caller, TokenStore};
use http::{HeaderMap, Method};
use model::acl::ANONYMOUS_SECRET;
use model::api;
use model::api::input::{self, BodyValue, InputError};
use model::backend::{BoxFuture, ByteStream};
use model::rpc::{
    Body, Consistency, Op, Reply, Request, RpcError, RpcResult, datacenter_name,
    is_restricted_client,
};
use model::traffic::remote::borrowed_from;
use model::{DEFAULT_NAMESPACE, LogIndex, Name};
use serde_json::Value;
use tokio::time::Instant;

use super::context::ApiContext;
use super::dispatcher::ContextRef;
use super::error::ApiError;
use super::reads::shared_reads::SharedReads;
use super::reads::watch_groups::WatchGroupRef;
use super::request::namespace::{self, NamespaceUse};
use super::request::options::{self, Options};
use super::request::params::QueryParams;
use super::response::ApiResponse;

/// A request: the decoded input of the client, and what the handler needs to answer it.
pub struct Call {
    /// Configuration and services of the agent.
    pub context: ContextRef,
    /// HTTP method.
    pub method: Method,
    /// For a route that matches a whole subtree: the rest of the path, percent-decoded. Empty for
    /// other routes.
    pub rest: Bytes,
    /// Query parameters.
    pub params: QueryParams,
    /// Headers. A request that may block keeps only the headers for token, cache control,
    /// namespace, partition, and the client's address and description.
    pub headers: HeaderMap,
    /// Namespace of the request, in lower case. Functions that return [`Options`] check it, and
    /// send the request to this namespace; see [`Route::namespaced`](super::Route::namespaced).
    pub namespace: Name,
    pub(crate) namespace_use: NamespaceUse,
    /// Why the home of the token is unavailable, if the request runs in `default` only for that reason.
    pub(crate) home_failure: Option<Box<RpcError>>,
    /// Address of the client; `None` for a client of a Unix socket.
    pub client: Option<IpAddr>,
    /// Identifies the request in the logs of this agent and of the servers.
    pub trace_id: u64,
    /// Token of the request, or the agent's default token.
    pub(crate) token: CallToken,
    pub(crate) arrived: Instant,
    pub(crate) blocking: bool,
    pub(crate) body: Result<Bytes, ApiError>,
    /// Body of an upload. The first call of [`Call::upload`] takes it. The mutex only makes the
    /// type `Sync`; it is never contended.
    pub(crate) upload: Mutex<Option<ByteStream>>,
    /// Shares reads and answers with other requests that wait for the same data.
    pub(crate) watch: Option<WatchGroupRef>,
}

/// The token that a request uses.
#[derive(Clone)]
pub(crate) struct CallToken {
    /// Empty if there is none.
    pub(crate) secret: Name,
    /// Whether the client sent no token, so that the agent's default token applies.
    pub(crate) is_default: bool,
}

impl CallToken {
    /// Returns the token that the client sent, or else the agent's default token.
    pub(crate) fn new(params: &QueryParams, headers: &HeaderMap, tokens: &TokenStore) -> Self {
        let sent = options::token(params, headers);
        match tokens.default_token().filter(|_| sent.is_empty()) {
            Some(secret) => Self { secret, is_default: true },
            None => Self { secret: sent, is_default: false },
        }
    }

    /// Whether the request is anonymous.
    pub(crate) fn is_anonymous(&self) -> bool {
        matches!(&*self.secret, "" | ANONYMOUS_SECRET)
    }
}

impl Call {
    /// Returns the deadline of this request's reads.
    pub(crate) fn deadline(&self, options: &Options) -> Deadline {
        let deadline = Deadline::new(self.arrived, options.hold);
        // The reads that follow a wait for a change need their time too.
        let blocks = options.min_index.0 > 0 || self.params.has("index") || self.params.has("hash");
        if blocks { deadline.after_wait(self.context.clock.now()) } else { deadline }
    }

    /// Returns [`Call::rest`] as text.
    pub fn rest_text(&self) -> Cow<'_, str> {
        String::from_utf8_lossy(&self.rest)
    }

    /// Like [`Call::rest_text`], but returns an error 400 with the text `missing` if the text is
    /// empty.
    pub fn named(&self, missing: &str) -> Result<Name, ApiError> {
        if self.rest.is_empty() {
            return Err(ApiError::BadRequest(missing.to_owned()));
        }
        Ok(self.rest_text().as_ref().into())
    }

    /// Returns the body, or an error if it was too large or broken.
    pub fn bytes(&self) -> Result<Bytes, ApiError> {
        self.body.clone()
    }

    /// Returns the body of a [`Route::upload`](super::Route::upload) as a stream. Later calls
    /// return an empty one.
    pub fn upload(&self) -> ByteStream {
        let body = rt::lock(&self.upload).take();
        body.unwrap_or_else(|| Box::pin(futures_util::stream::empty()))
    }

    /// Returns the first JSON value of the body.
    pub fn json(&self) -> Result<Value, ApiError> {
        input::first_value(&self.bytes()?).map_err(decode_failed)
    }

    /// Returns the secret of the caller's token. If the client sent none, this is the agent's
    /// default token, or an empty text.
    pub fn token(&self) -> Name {
        Name::clone(&self.token.secret)
    }

    /// Whether the servers may refuse keys and files to this client because it is beyond loopback. The
    /// reads that the agent shares for it must then say so.
    pub(crate) fn is_remote(&self) -> bool {
        is_restricted_client(self.client, self.context.config.acl.enabled)
    }

    /// Returns the secret that the client sent; empty if it sent none.
    pub(crate) fn sent_token(&self) -> &str {
        if self.token.is_default { "" } else { &self.token.secret }
    }

    /// Returns what the caller's token may do in the namespace of the request, for handlers that
    /// check permissions themselves. An unknown token is an error. Without ACLs, the caller may do
    /// everything, and this function does not wait.
    pub async fn caller(&self) -> Result<Arc<Caller>, ApiError> {
        let caller = self.context.authorizer.resolve(&self.token.secret).await?;
        Ok(match self.namespace_use {
            NamespaceUse::Selected | NamespaceUse::Named => caller.in_namespace(&self.namespace),
            NamespaceUse::Refused | NamespaceUse::Ignored => caller,
        })
    }

    /// Moves the request to the namespace that its body names, if it names one. Call this before
    /// the options are parsed.
    pub(crate) fn use_namespace_of(&mut self, body: &BodyValue<'_>) -> Result<(), InputError> {
        let names_one = || api::namespace::of_body(body, "").is_ok_and(|it| !it.is_empty());
        self.home_failure.take_if(|_| names_one());

        let named = api::namespace::of_body(body, &self.namespace)?;
        if named != &*self.namespace {
            self.namespace = named.to_ascii_lowercase().into();
        }
        Ok(())
    }

    /// Like [`Call::use_namespace_of`], for a handler whose own parser reports a body that is not valid.
    pub(crate) fn use_namespace_of_body(&mut self) -> Result<(), ApiError> {
        let bytes = self.bytes()?;
        let Ok(body) = input::first_body_value(&bytes) else { return Ok(()) };
        self.use_namespace_of(&body).map_err(decode_failed)
    }

    /// Fails if the request names a partition, a namespace that the route does not support, or a
    /// name that no namespace can have.
    pub(crate) fn check_namespace(&self) -> Result<(), ApiError> {
        if &*self.namespace != DEFAULT_NAMESPACE {
            model::namespace::check_name(&self.namespace).map_err(ApiError::BadRequest)?;
            if self.namespace_use == NamespaceUse::Refused {
                return Err(ApiError::OnlyInDefault);
            }
        }
        namespace::refuse_partition(&self.params, &self.headers)
    }

    /// If results are `hidden` from the client, adds the header that says so. Anonymous clients
    /// never get this header, because it would reveal that hidden objects exist.
    pub(crate) fn filtered(&self, hidden: bool, answer: ApiResponse) -> ApiResponse {
        if hidden && !self.token.is_anonymous() { answer.filtered() } else { answer }
    }

    /// Returns the datacenter that the request names, or an empty name if it is ours. An unknown
    /// datacenter is an error. The parameter `datacenter` takes precedence over `dc`.
    pub fn dc(&self) -> Result<Name, ApiError> {
        self.known_dc(&self.named_dc())
    }

    /// Returns the datacenter as the query string has it; empty if it has none.
    pub(crate) fn named_dc(&self) -> Cow<'_, str> {
        let alias = self.params.text("datacenter");
        if alias.is_empty() { self.params.text("dc") } else { alias }
    }

    /// Like [`Call::dc`], for a name from another source, such as the body. Only servers know the
    /// other datacenters. Client agents accept every name, and the server rejects an unknown one.
    pub fn known_dc(&self, dc: &str) -> Result<Name, ApiError> {
        let config = &self.context.config;
        if dc.is_empty() || dc.eq_ignore_ascii_case(&config.datacenter) {
            return Ok(options::empty_name());
        }
        let dc = datacenter_name(dc);
        let wan = self.context.gossip.wan_members();
        let stored = self.context.view.last_known_of_any();
        if !config.server
            || wan.list.iter().any(|member| member.tag("dc") == *dc)
            || stored.is_some_and(|stored| stored.may_know_further_datacenters())
        {
            return Ok(dc);
        }
        Err(RpcError::NoPathToDatacenter.into())
    }

    /// Parses the options of a read.
    pub fn options(&self) -> Result<Options, ApiError> {
        let config = &self.context.config;
        let wait = options::wait(&self.params, config.default_query_time, config.max_query_time)?;
        let min_index = options::min_index(&self.params)?;
        options::cache_control(&self.headers)?;
        let (consistency, mode_named, max_stale) = options::consistency(&self.params)?;
        self.check_namespace()?;
        Ok(Options {
            dc: self.dc()?,
            namespace: Name::clone(&self.namespace),
            token: self.token(),
            consistency,
            mode_named,
            max_stale,
            min_index: if self.blocking { min_index } else { LogIndex::ZERO },
            wait,
            hold: config.rpc_hold_timeout,
        })
    }

    /// Like [`Call::options`], for catalog and health reads. The setting `discovery_max_stale` may
    /// turn these into stale reads.
    pub fn discovery_options(&self) -> Result<Options, ApiError> {
        let mut options = self.options()?;
        let bound = self.context.config.discovery_max_stale;
        if !options.mode_named && !bound.is_zero() {
            options.consistency = Consistency::Stale;
            options.max_stale = Some(bound);
        }
        Ok(options)
    }

    /// Parses the options of a write: only datacenter and token.
    pub fn write_options(&self) -> Result<Options, ApiError> {
        let options = self.own_options()?;
        Ok(Options { dc: self.dc()?, ..options })
    }

    /// Parses the options of a request that is always for our datacenter: only the token.
    pub(crate) fn own_options(&self) -> Result<Options, ApiError> {
        self.check_namespace()?;
        Ok(Options {
            dc: options::empty_name(),
            namespace: Name::clone(&self.namespace),
            token: self.token(),
            consistency: Consistency::Default,
            mode_named: false,
            max_stale: None,
            min_index: LogIndex::ZERO,
            wait: Duration::ZERO,
            hold: self.context.config.rpc_hold_timeout,
        })
    }

    /// Returns the request to the servers for an operation of this client.
    pub(crate) fn request(&self, options: &Options, op: Op, jitter: Duration) -> Request {
        Request { client: self.client, ..options.request(op, jitter, self.trace_id) }
    }

    /// Sends a read to the servers. If the answer is staler than the request allows, asks the
    /// leader.
    ///
    /// Reads of the catalog and of health use `Call::discover`.
    ///
    /// The operation is passed on before this function returns. An async function would keep it in
    /// memory while the read waits for a change, and so would the following ones.
    pub fn ask(&self, options: &Options, op: Op) -> impl Future<Output = Result<Reply, ApiError>> {
        let asking = self.ask_servers(options, op);
        async move { Ok(self.completed(options, asking.await?)) }
    }

    /// Like [`Call::ask`], but converts the body into the type that the operation returns.
    pub(crate) fn ask_for<T: TryFrom<Body>>(
        &self,
        options: &Options,
        op: Op,
    ) -> impl Future<Output = Result<Reply<T>, ApiError>> {
        let asking = self.ask_servers(options, op);
        async move { Ok(self.completed(options, asking.await?).typed()?) }
    }

    /// Like [`Call::ask`], but returns the reply as the servers sent it.
    pub(crate) fn ask_servers(&self, options: &Options, op: Op) -> BoxFuture<'_, RpcResult> {
        let jitter = self.jitter(options);
        let request = self.request(options, op, jitter);
        match options.max_stale.filter(|_| options.consistency == Consistency::Stale) {
            None => self.read(request, jitter),
            Some(limit) => Box::pin(self.ask_bounded(request, jitter, limit)),
        }
    }

    /// Adapts a reply of the servers to this client.
    ///
    /// If `translate_wan_addrs` is set, replaces the addresses in a reply from another datacenter
    /// by addresses that clients in our datacenter can reach. For anonymous clients, removes the
    /// mark that results were left out.
    pub(crate) fn completed(&self, options: &Options, mut reply: Reply) -> Reply {
        reply.meta.filtered = reply.meta.filtered && !self.token.is_anonymous();
        let config = &self.context.config;
        let other_datacenter = match &reply.body {
            // A prepared query can return instances of a datacenter that the request did not name.
            Body::PreparedQueryOutcome(found) => *found.datacenter != *config.datacenter,
            _ => !options.dc.is_empty(),
        };
        if config.federation.translate_wan_addrs && other_datacenter {
            cluster::wan_address::translate(&mut reply.body);
        } else if config.federation.translate_wan_addrs
            && let Body::PreparedQueryOutcome(found) = &mut reply.body
        {
            let borrowed = found.instances.iter_mut().filter(|it| borrowed_from(it).is_some());
            borrowed.for_each(cluster::wan_address::translate_instance);
        }
        reply
    }

    /// Sends a read to the servers, or shares an equal read that is already waiting.
    fn read(&self, request: Request, jitter: Duration) -> BoxFuture<'_, RpcResult> {
        let ApiContext { backend, clock, .. } = &*self.context;
        match &self.watch {
            Some(watch) if SharedReads::fits(&request) => {
                Box::pin(watch.reads().ask(request, jitter, backend, clock))
            }
            _ => backend.ask(request),
        }
    }

    /// Returns the random extra time of a blocking read, so that reads do not all end together.
    pub(crate) fn jitter(&self, options: &Options) -> Duration {
        if options.min_index == LogIndex::ZERO {
            return Duration::ZERO;
        }
        self.context.rng.jitter(options.wait / options::JITTER_FRACTION)
    }

    async fn ask_bounded(&self, request: Request, jitter: Duration, limit: Duration) -> RpcResult {
        let again = Request { consistency: Consistency::Default, ..request.clone() };
        // A blocking read gets no answer before a change, however old the server's data becomes. So it
        // watches the leader of our datacenter, which says nothing about the data in another one.
        let watches_leader = again.min_index > LogIndex::ZERO && again.dc.is_empty();
        // A stale read of keys would go on waiting at this server, which gets no changes.
        let contact = self.context.view.contact();
        let lags = contact.until(|status| status.link.is_behind && status.link.leader_known);
        let reply = tokio::select! {
            biased;
            reply = self.read(request, jitter) => Some(reply?),
            () = contact.until_leaderless(limit), if watches_leader => None,
            _ = lags, if watches_leader => None,
        };

        match reply.filter(|reply| reply.meta.last_contact_ms <= rt::millis(limit)) {
            Some(reply) => Ok(reply),
            None => self.context.backend.ask(again).await,
        }
    }

    /// Encodes the body of a reply with `encode`, or reuses the answer of another request that
    /// waited for the same data. Therefore, `encode` may depend only on the body, the path and the
    /// query. It gets the body as the type that the operation returns.
    pub(crate) async fn encoded<T: TryFrom<Body>>(
        &self,
        body: Body,
        encode: impl FnOnce(T) -> Result<ApiResponse, ApiError>,
    ) -> Result<ApiResponse, ApiError> {
        match body.is_large() {
            true => Box::pin(rt::large_work_in_place(|| self.encoded_at_once(body, encode))).await,
            false => self.encoded_at_once(body, encode),
        }
    }

    /// Like [`Call::encoded`], for a body with few rows.
    pub(crate) fn encoded_at_once<T: TryFrom<Body>>(
        &self,
        body: Body,
        encode: impl FnOnce(T) -> Result<ApiResponse, ApiError>,
    ) -> Result<ApiResponse, ApiError> {
        let encode = |body: Body| encode(body.try_into().map_err(|_| unexpected_reply())?);
        match &self.watch {
            Some(watch) => watch.answer(body, encode),
            None => encode(body),
        }
    }

    /// Runs work that may take many milliseconds on another thread. Only a few such jobs run at
    /// once, so that they leave processor time for other requests.
    pub(crate) async fn computed<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, ApiError> {
        let turn = self.context.computing_turn().await.ok_or(RpcError::Leaving)?;
        let running = rt::spawn_blocking(move || (work(), turn).0);
        running.await.map_err(|error| ApiError::Internal(error.to_string()))
    }

    /// Sends a write, or another operation that does not block, to the servers.
    pub async fn send(&self, options: &Options, op: Op) -> Result<Reply, ApiError> {
        let if_index = if op.is_write() { self.if_index()? } else { None };
        let request = Request { if_index, ..self.request(options, op, Duration::ZERO) };
        let mut reply = self.context.backend.ask(request).await?;
        reply.meta.filtered = reply.meta.filtered && !self.token.is_anonymous();
        Ok(reply)
    }

    /// Returns the condition of a write, from `?if-index`.
    fn if_index(&self) -> Result<Option<LogIndex>, ApiError> {
        Ok(self.params.number("if-index")?.map(LogIndex))
    }

    /// Returns the token to store with a registration; see `Authorizer::lasting_secret`.
    pub(crate) async fn lasting_token(&self) -> Result<String, ApiError> {
        Ok(self.context.authorizer.lasting_secret(&self.sent_token().into()).await?.to_string())
    }

    /// Like [`Call::send`], but returns only the body, as the type that the operation returns.
    pub(crate) async fn send_for<T: TryFrom<Body>>(
        &self,
        options: &Options,
        op: Op,
    ) -> Result<T, ApiError> {
        Ok(self.send(options, op).await?.typed()?.body)
    }
}

/// Returns the error 400 for a body that cannot be decoded.
pub(crate) fn decode_failed(error: InputError) -> ApiError {
    ApiError::BadRequest(format!("Request decode failed: {error}"))
}

/// Returns the error for a reply that does not fit the operation.
pub(crate) fn unexpected_reply() -> ApiError {
    ApiError::Rpc(RpcError::unexpected_reply())
}

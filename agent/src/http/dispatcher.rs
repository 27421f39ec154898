//! Handles one request, in these steps: clean the path, find the route, check the method and the
//! permission, run the handler, complete the response. The order of the steps decides which error a
//! client sees, and is the same as in Consul.

use std::any::Any;
use std::net::IpAddr;
use std::ops::Deref;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::task::Poll;
use std::time::Duration;

use axum::body::Body;
use axum::extract::Request;
use axum::handler::Handler;
use axum::response::Response;
use bytes::Bytes;
use cluster::{Waiter, WaiterLimit, WaiterPermit};
use futures_util::FutureExt as _;
use http::header::{self, HeaderMap, HeaderName, HeaderValue};
use http::request::Parts;
use http::{Method, StatusCode, Uri, Version};
use hyper::body::Body as _;
use listener::UnknownHost;
use model::backend::BoxFuture;
use model::rpc::RpcError;
use model::{DEFAULT_NAMESPACE, Name};
use rt::net::PortKind;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio_util::sync::CancellationToken;
use tracing::Level;

use super::call::{Call, CallToken};
use super::context::{ApiContext, RoutePermission};
use super::error::ApiError;
use super::home_namespace;
use super::namespace_errors;
use super::public_clients;
use super::reads::watch_groups::{WatchGroupRef, WatchGroups};
use super::request::namespace::{self, NamespaceUse};
use super::request::params::QueryParams;
use super::request::{body, options, path};
use super::response::ApiResponse;
use super::response::finish::{self, BodyFormat};
use super::route::{Route, RouteMatch, RouteTable};
use super::web_pages;

/// A request that takes longer than this is counted as slow, unless it waited for a change. If the
/// request cannot block, it is also logged.
const SLOW: Duration = Duration::from_secs(1);

/// Maximum number of requests that check or compare texts at the same time. Others wait.
const COMPUTING_MAX: usize = 2;

/// Response header that tells clients that the agent replaces addresses in answers about other
/// datacenters (`translate_wan_addrs`).
const TRANSLATES: HeaderName = HeaderName::from_static("x-consul-translate-addresses");

/// Answers the requests of one connection: finds the route, runs its handler and completes the
/// response.
///
/// Each connection has a dispatcher of its own, and its requests share it. If all requests changed
/// the reference counts of the same values, processor cores would slow each other down.
pub(crate) struct HttpDispatcher {
    context: Arc<ApiContext>,
    table: Arc<RouteTable>,
    /// Address of the client; `None` for a client of a Unix socket.
    client: Option<IpAddr>,
    /// Whether the client may only probe this agent, because of its address.
    is_public: bool,
    /// See [`listener::Listener::checks_host`].
    checks_host: bool,
    /// The next [`Call::trace_id`].
    trace: AtomicU64,
    watch_groups: Arc<WatchGroups>,
    waiters: WaiterLimit,
    /// Limits the jobs of [`Call::computed`].
    computing: Arc<Semaphore>,
    /// Cancelled when the agent stops; ends blocked reads.
    stop: CancellationToken,
}

/// The [`ApiContext`] of a request.
#[derive(Clone)]
pub struct ContextRef(Arc<HttpDispatcher>);

impl ContextRef {
    /// Waits until fewer than [`COMPUTING_MAX`] requests compute on other threads.
    pub(super) async fn computing_turn(&self) -> Option<OwnedSemaphorePermit> {
        Arc::clone(&self.0.computing).acquire_owned().await.ok()
    }
}

impl Deref for ContextRef {
    type Target = ApiContext;

    fn deref(&self) -> &ApiContext {
        &self.0.context
    }
}

/// The handler of all requests of one connection.
///
/// It is a handler of axum, and `server` calls it without axum's router. The router would cost time
/// for each request, and could not find the routes: Consul's paths are bytes, and Consul has its
/// own rules for the status codes 405 and 301, even for unknown paths.
#[derive(Clone)]
pub(crate) struct ConnectionHandler(Arc<HttpDispatcher>);

impl Handler<(), ()> for ConnectionHandler {
    type Future = BoxFuture<'static, Response>;

    fn call(self, request: Request, (): ()) -> Self::Future {
        let rule = &self.0.context.config.http_access.hosts;
        if self.0.checks_host
            && let Some(host) = rule.unknown_host(request.version(), request.headers())
        {
            return Box::pin(self.0.answer_for_unknown_host(request, host));
        }
        self.0.answer(request)
    }
}

/// The route of a request, and the parts of its URI for the handler.
struct Target {
    /// Number of the route in the [`RouteTable`].
    route: usize,
    /// The path after the route's pattern, decoded.
    rest: Bytes,
    params: QueryParams,
}

/// A request that is being answered.
struct Task {
    /// Number of the route in the [`RouteTable`].
    route: usize,
    answering: BoxFuture<'static, Result<ApiResponse, ApiError>>,
    form: BodyFormat,
    trace_id: u64,
    /// Whether the request uses the agent's default token.
    default_token: bool,
    /// Whether the request runs in a task of its own, as a stream of HTTP/2 does.
    alone: bool,
    /// Whether the request waits for a change.
    parks: bool,
    /// See [`Route::aborts_in_outage`].
    aborts: bool,
    waiter: Option<WaiterPermit>,
    /// URI of the request, for logs. `None` if the logs do not need it.
    uri: Option<Uri>,
}

impl HttpDispatcher {
    /// Creates the dispatcher from which [`HttpDispatcher::connection`] makes all others.
    pub(crate) fn new(context: ApiContext, routes: Vec<Route>, stop: CancellationToken) -> Self {
        Self {
            waiters: WaiterLimit::new(context.config.http_access.connections_max),
            context: Arc::new(context),
            table: Arc::new(RouteTable::new(routes)),
            client: None,
            is_public: false,
            checks_host: false,
            trace: AtomicU64::new(0),
            watch_groups: Arc::default(),
            computing: Arc::new(Semaphore::new(COMPUTING_MAX)),
            stop,
        }
    }

    /// Creates the handler for a new connection. `client` is the address of the client, if it has
    /// one.
    pub(crate) fn connection(
        &self,
        client: Option<IpAddr>,
        has_certificate: bool,
        checks_host: bool,
    ) -> ConnectionHandler {
        let sources = &self.context.config.http_access.sources;
        ConnectionHandler(Arc::new(Self {
            context: Arc::clone(&self.context),
            table: Arc::clone(&self.table),
            client,
            is_public: !has_certificate && client.is_some_and(|it| !sources.admits(it)),
            checks_host,
            trace: AtomicU64::new(self.context.rng.u64()),
            watch_groups: Arc::clone(&self.watch_groups),
            waiters: self.waiters.for_new_connection(),
            computing: Arc::clone(&self.computing),
            stop: self.stop.clone(),
        }))
    }

    /// Answers one request. Dropping the future cancels the request. If a handler panics, so does
    /// the future, and only this connection is closed.
    fn answer(self: Arc<Self>, request: Request) -> BoxFuture<'static, Response> {
        // First do all work that needs no waiting, and only then create the future. Values that
        // only this work needs then take no memory in the future.
        match catch_unwind(AssertUnwindSafe(|| self.prepare(request).map_err(Box::new))) {
            // Panic only when the future is polled. For HTTP/2, this function runs in the task of
            // the connection, which other requests share.
            Err(panic) => Box::pin(async move { panic_again(panic) }),
            Ok(Err(response)) => Box::pin(std::future::ready(self.finished(*response))),
            Ok(Ok(task)) => {
                let work = AssertUnwindSafe(self.run(task)).catch_unwind();
                Box::pin(work.map(|answered| answered.unwrap_or_else(panic_again)))
            }
        }
    }

    /// Answers a request only if the hosts file has its host, or if it has sent a valid token.
    async fn answer_for_unknown_host(
        self: Arc<Self>,
        request: Request,
        host: UnknownHost,
    ) -> Response {
        let params = QueryParams::parse(request.uri().query()).unwrap_or_default();
        let secret = options::token(&params, request.headers());

        if host.is_in_hosts_file().await || self.context.authorizer.is_valid_secret(&secret).await {
            return self.answer(request).await;
        }
        self.finished(refused(host.refusal()))
    }

    /// Adds the headers that every response has.
    fn finished(&self, mut response: Response) -> Response {
        let settings = self.context.reloadable.borrow();
        let headers = response.headers_mut();
        let config = &self.context.config;
        finish::add_static_headers(
            headers,
            config.acl.default_allow,
            &settings.http_response_headers,
        );
        if config.federation.translate_wan_addrs {
            headers.insert(TRANSLATES, HeaderValue::from_static("true"));
        }
        response
    }

    /// Finds the route of a request and checks the request. If no handler needs to run, returns the
    /// complete response as `Err`.
    fn prepare(self: &Arc<Self>, request: Request) -> Result<Task, Response> {
        let (parts, incoming) = request.into_parts();
        let target = self.find(&parts)?;
        let token =
            CallToken::new(&target.params, &parts.headers, self.context.authorizer.tokens());
        if !is_waiter(&self.table.route(target.route).route, &target.params) {
            return Ok(self.task(parts, incoming, target, token, None));
        }

        let per_client_max = self.context.reloadable.borrow().http_max_conns_per_client;
        let waiter = self.waiters.admit(self.waiter(&parts, &target, &token), per_client_max);
        if waiter.is_none() {
            return Err(too_many_waiters(parts.version));
        }
        Ok(self.task(parts, incoming, target, token, waiter))
    }

    /// Returns the client for which a waiting request counts.
    fn waiter(&self, parts: &Parts, target: &Target, token: &CallToken) -> Waiter {
        let has_acls = self.context.config.acl.enabled;
        let follows_token = has_acls && !namespace::is_named(&target.params, &parts.headers);
        let home =
            follows_token.then(|| self.context.authorizer.last_home(&token.secret)).flatten();

        Waiter {
            address: self.client,
            namespace: home.unwrap_or_else(|| namespace::named(&target.params, &parts.headers)),
            token: Name::clone(&token.secret),
        }
    }

    /// Finds the route of a request, and checks everything except the token and the body.
    fn find(&self, parts: &Parts) -> Result<Target, Response> {
        if let Some(text) = bad_host(parts) {
            return Err(finish::text(StatusCode::BAD_REQUEST, text));
        }
        let raw = parts.uri.path();
        let Some(decoded) = path::decode(raw) else {
            return Err(finish::text(StatusCode::BAD_REQUEST, "400 Bad Request"));
        };
        if !self.context.config.disable_http_unprintable_char_filter
            && path::has_unprintable(&decoded)
            && !path::allows_unprintable(&decoded)
        {
            return Err(finish::bare(StatusCode::BAD_REQUEST));
        }
        let probe_query = self.admit_public(parts, &decoded)?;
        let query = probe_query.as_deref().or(parts.uri.query());
        if let Some(clean) = path::cleaned(raw) {
            return Err(finish::moved(&parts.method, &clean, query));
        }
        let found = match self.table.find(&parts.method, &decoded) {
            RouteMatch::Route(route, at) => Ok((route, at)),
            RouteMatch::Method(allow) => Err(allow),
            RouteMatch::NeedsSlash => {
                return Err(finish::moved(&parts.method, &format!("{raw}/"), query));
            }
            RouteMatch::Nothing => return Err(self.unknown(&parts.method, &decoded)),
        };
        let Ok(params) = QueryParams::parse(query) else {
            // Like Consul, answer an invalid query string with an error response without text.
            return Err(finish::bare(StatusCode::INTERNAL_SERVER_ERROR));
        };
        let access = &self.context.config.http_access;
        if access.blocks(&decoded) {
            return Err(refused("Endpoint is blocked by agent configuration"));
        }
        let (route, rest_at) = match found {
            Ok(found) => found,
            Err(allow) => return Err(wrong_method(&parts.method, allow)),
        };
        let writes = !self.table.route(route).route.only_reads;
        if writes && !access.may_write(self.client) {
            return Err(refused("Access is restricted"));
        }
        if parts.method == Method::POST {
            let settings = self.context.reloadable.borrow();
            if web_pages::is_from_foreign_page(&parts.headers, &settings.http_response_headers) {
                return Err(refused(web_pages::REFUSAL));
            }
        }
        let params = if self.table.route(route).route.is_own {
            let strict = params.with_strict_options();
            strict.map_err(|error| finish::response(Err(error), BodyFormat::default()))?
        } else if writes {
            params.without_false_flags()
        } else {
            params
        };
        let rest = Bytes::copy_from_slice(decoded.get(rest_at..).unwrap_or(&[]));
        Ok(Target { route, rest, params })
    }

    /// Refuses a client with a public address, unless it sends a probe. Returns the query of that probe.
    fn admit_public(&self, parts: &Parts, path: &[u8]) -> Result<Option<String>, Response> {
        let Some(client) = self.client.filter(|_| self.is_public) else { return Ok(None) };

        let query = public_clients::probe_query(&parts.method, path, parts.uri.query());
        query.map(Some).ok_or_else(|| {
            refused(&self.context.config.http_access.sources.refusal(client, PortKind::Client))
        })
    }

    /// Returns the response to a path without a route. `/` leads to the web UI.
    fn unknown(&self, method: &Method, path: &[u8]) -> Response {
        const IN_API: &str = "Invalid URL path: not a recognized HTTP API endpoint\n";
        const ELSEWHERE: &str = "Invalid URL path: if attempting to use the HTTP API, ensure the \
                                 path starts with '/v1/'\n";
        const NO_UI: &str = "Consul Agent: UI disabled. To enable, set ui_config.enabled=true in \
                             the agent configuration and restart.";
        const FOR_ADAPTER: &str = "Invalid URL path: this port has Muster's HTTP API. The clients of \
            Nacos, Eureka and Apollo need the port of their adapter; see -nacos-port, -eureka-port and \
            -apollo-port\n";
        const ADAPTER_PATHS: [&[u8]; 4] =
            [b"/nacos", b"/eureka", b"/services/config", b"/configs/"];
        match &self.context.config.ui {
            Some(ui) if path == b"/" => return finish::moved(method, &ui.path, None),
            None if path == b"/" => return finish::text(StatusCode::OK, NO_UI),
            None if path == b"/ui" || path.starts_with(b"/ui/") => {
                return finish::text(StatusCode::NOT_FOUND, NO_UI);
            }
            Some(_) | None => {}
        }
        let in_api = path.windows(4).any(|part| part == b"/v1/");
        let text = if MESH_PATHS.iter().any(|start| path.starts_with(start)) {
            NO_MESH
        } else if ADAPTER_PATHS.iter().any(|start| path.starts_with(start)) {
            FOR_ADAPTER
        } else if in_api {
            IN_API
        } else {
            ELSEWHERE
        };
        finish::text(StatusCode::NOT_FOUND, text)
    }

    /// Creates the future that answers a request.
    fn task(
        self: &Arc<Self>,
        parts: Parts,
        incoming: Body,
        target: Target,
        token: CallToken,
        waiter: Option<WaiterPermit>,
    ) -> Task {
        let served = self.table.route(target.route);
        let Target { rest, params, .. } = target;
        let form = BodyFormat {
            pretty: params.has("pretty"),
            pretty_structures: self.context.config.dev,
            gzip: served.route.compresses && listener::accepts_gzip(&parts.headers),
        };
        let route = &served.route;
        let parks = route.blocking && (params.has("index") || params.has("hash"));
        let namespace = match route.namespace_use {
            NamespaceUse::Ignored => namespace::default_name(),
            _ => namespace::named(&params, &parts.headers),
        };
        let watch = parks.then(|| self.watch_group(target.route, &namespace, &params, &rest));
        let (upload, incoming) = if route.uploads {
            (Some(body::stream(incoming)), None)
        } else if incoming.is_end_stream() {
            (None, None)
        } else {
            (None, Some((incoming, body::BodyTiming::of(&parts.headers))))
        };
        let alone = parts.version == Version::HTTP_2;
        // The headers and the URI refer to the buffer in which the request was received. If the
        // request only reads data, drop them here, because it may wait for minutes.
        let headers = if route.blocking { kept(&parts.headers) } else { parts.headers };
        let is_logged = !route.blocking || (!parks && tracing::enabled!(Level::DEBUG));
        let uri = is_logged.then_some(parts.uri);
        let default_token = token.is_default;
        let call = Call {
            context: ContextRef(Arc::clone(self)),
            rest,
            method: parts.method,
            params,
            headers,
            namespace,
            namespace_use: route.namespace_use,
            home_failure: None,
            client: self.client,
            trace_id: self.trace.fetch_add(1, Ordering::Relaxed),
            token,
            arrived: self.context.clock.now(),
            blocking: route.blocking,
            body: Ok(Bytes::new()),
            upload: Mutex::new(upload),
            watch,
        };
        let trace_id = call.trace_id;
        let aborts = route.aborts_in_outage.is_some_and(|selects| selects(&call));
        let answering = match incoming {
            None => self.dispatch(target.route, call),
            Some((incoming, timing)) => {
                Box::pin(Arc::clone(self).read_and_handle(target.route, call, incoming, timing))
            }
        };
        Task {
            route: target.route,
            answering,
            form,
            trace_id,
            default_token,
            alone,
            parks,
            aborts,
            waiter,
            uri,
        }
    }

    /// Joins the requests that wait for the same data.
    fn watch_group(
        &self,
        route: usize,
        namespace: &str,
        params: &QueryParams,
        rest: &Bytes,
    ) -> WatchGroupRef {
        let mut key = params.watch_key(self.table.route(route).pattern(), namespace, rest);
        // Answers about services depend on the protection threshold, too, and a reload can change it.
        key.extend(self.context.protection_threshold().millionths().to_le_bytes());
        WatchGroups::enter(&self.watch_groups, &key)
    }

    /// Like [`handle`], for a request whose token may choose the namespace.
    fn dispatch(
        self: &Arc<Self>,
        route: usize,
        call: Call,
    ) -> BoxFuture<'static, Result<ApiResponse, ApiError>> {
        let served = &self.table.route(route).route;
        if !home_namespace::may_move(&call) {
            return handle(served, call);
        }

        let waits = is_waiter(served, &call.params);
        if self.context.authorizer.stays_in_default(&call.token.secret) {
            return home_namespace::answer_here(call, waits, |call| handle(served, call));
        }

        let this = Arc::clone(self);
        let effect = home_namespace::RequestEffect::of(served);
        Box::pin(home_namespace::answer(call, effect, waits, move |mut call| {
            if call.watch.is_some() {
                call.watch =
                    Some(this.watch_group(route, &call.namespace, &call.params, &call.rest));
            }
            handle(&this.table.route(route).route, call)
        }))
    }

    async fn run(self: Arc<Self>, task: Task) -> Response {
        let served = self.table.route(task.route);
        let Task {
            answering,
            form,
            trace_id,
            default_token,
            alone,
            parks,
            aborts,
            waiter,
            uri,
            ..
        } = task;
        let (route, metrics) = (&served.route, served.metrics());
        let started = self.context.clock.now();
        let result =
            if route.blocking { self.or_stopped(answering, alone).await } else { answering.await };
        let took = self.context.clock.now() - started;
        metrics.time.record(took.as_secs_f64());
        let path = uri.as_ref().map_or(served.pattern(), Uri::path);
        if took > SLOW && !parks && !route.uploads {
            metrics.slow.increment(1);
            if !route.blocking {
                tracing::warn!(trace_id, path, took_ms = rt::millis(took), "slow HTTP request");
            }
        }
        let result = match result {
            Err(error) if default_token && route.permission != RoutePermission::Open => {
                Err(error.of_default_token())
            }
            result => result,
        };
        if let Err(error) = &result {
            let status = error.status().as_u16();
            tracing::debug!(trace_id, path, status, %error, "HTTP request failed");
        }
        if aborts && matches!(&result, Err(ApiError::Rpc(it)) if it.kind().is_unanswered()) {
            return finish::aborted();
        }
        let meta_missing = route.meta_always && matches!(result, Err(ApiError::Rpc(_)));
        let result = result.map(|answer| answer.until(&self.stop).holding(waiter));
        let mut response = match result.as_ref().is_ok_and(|answer| form.is_slow_for(answer)) {
            true => Box::pin(rt::large_work_in_place(|| finish::response(result, form))).await,
            false => finish::response(result, form),
        };
        if meta_missing {
            finish::add_empty_meta(response.headers_mut());
        }
        self.finished(response)
    }

    /// Like [`handle`], for a request with a body. Reads the body before it checks the permission.
    /// Otherwise, the unread bytes could reset the connection before the client has read an error
    /// response.
    async fn read_and_handle(
        self: Arc<Self>,
        route: usize,
        mut call: Call,
        incoming: Body,
        timing: body::BodyTiming,
    ) -> Result<ApiResponse, ApiError> {
        call.body = body::read(incoming, timing, self.table.route(route).route.body_max).await;
        self.dispatch(route, call).await
    }

    /// Waits for the answer of a blocking read. Ends the read when the agent stops, so that it does
    /// not delay the shutdown.
    ///
    /// A request over HTTP/1 runs in the task of its connection. This task is woken when the agent
    /// stops, so it is enough to check `stop` at each poll. An HTTP/2 stream (`alone`) has a task
    /// of its own, which must wait for `stop` itself.
    async fn or_stopped(
        &self,
        mut answering: BoxFuture<'static, Result<ApiResponse, ApiError>>,
        alone: bool,
    ) -> Result<ApiResponse, ApiError> {
        if alone {
            return tokio::select! {
                biased;
                answered = answering => answered,
                () = self.stop.cancelled() => Err(RpcError::Leaving.into()),
            };
        }
        std::future::poll_fn(|cx| match answering.as_mut().poll(cx) {
            Poll::Pending if self.stop.is_cancelled() => Poll::Ready(Err(RpcError::Leaving.into())),
            answered => answered,
        })
        .await
    }
}

/// The paths of Consul's endpoints for its service mesh begin with one of these. Muster supports
/// only some of the endpoints.
const MESH_PATHS: [&[u8]; 4] = [
    b"/v1/connect/",
    b"/v1/agent/connect/",
    b"/v1/catalog/gateway-services/",
    b"/v1/health/ingress/",
];
const NO_MESH: &str = "Muster does not have this endpoint of Consul's service mesh; it offers no \
                       gateways, peering or xDS\n";

/// Reports the panic of a handler, and resumes it, so that the connection is closed.
fn panic_again(panic: Box<dyn Any + Send>) -> Response {
    metrics::counter!("http.panics").increment(1);
    tracing::error!(
        "HTTP request handler panicked, connection closed; this is a bug, please report it"
    );
    resume_unwind(panic)
}

/// Answers a request whose body has been read.
fn handle(route: &Route, call: Call) -> BoxFuture<'static, Result<ApiResponse, ApiError>> {
    if &*call.namespace == DEFAULT_NAMESPACE {
        return if_permitted(route, call);
    }
    namespace_errors::replaced(call, route.pattern, |call| if_permitted(route, call))
}

/// Runs the handler if the token has the permission.
fn if_permitted(route: &Route, call: Call) -> BoxFuture<'static, Result<ApiResponse, ApiError>> {
    let permission = route.permission;
    if !call.context.config.acl.enabled || permission.access("").is_none() {
        return (route.handler)(call);
    }
    let handler = Arc::clone(&route.handler);
    Box::pin(async move {
        let caller = call.caller().await?;
        if let Some((resource, access, name)) = permission.access(&call.context.config.node_name)
            && !permission.has_substitute(&caller)
        {
            caller.require(resource, access, name)?;
        }
        handler(call).await
    })
}

/// Returns an error text unless there is exactly one `Host` header, as HTTP/1.1 requires (RFC 9112
/// §3.2).
fn bad_host(parts: &Parts) -> Option<&'static str> {
    if parts.version != Version::HTTP_11 {
        return None;
    }
    match parts.headers.get_all(header::HOST).iter().take(2).count() {
        0 => Some("400 Bad Request: missing required Host header"),
        1 => None,
        _ => Some("400 Bad Request: too many Host headers"),
    }
}

/// Returns the headers that a read needs: those for token, cache control, namespace, partition and
/// the client's address and description. They are copied, because the originals keep the connection's read buffer
/// in memory, and a read may block for minutes.
fn kept(headers: &HeaderMap) -> HeaderMap {
    static KEPT: [HeaderName; 8] = [
        header::AUTHORIZATION,
        header::CACHE_CONTROL,
        header::IF_NONE_MATCH,
        HeaderName::from_static("x-muster-client"),
        HeaderName::from_static("x-consul-token"),
        HeaderName::from_static("x-consul-namespace"),
        HeaderName::from_static("x-consul-partition"),
        // The route that runs prepared queries needs this header. The same route serves reads that
        // can block.
        HeaderName::from_static("x-forwarded-for"),
    ];
    let mut few = HeaderMap::new();
    for (name, value) in headers.iter().filter(|(name, _)| KEPT.contains(name)) {
        // If a header occurs several times, only the first one counts.
        if !few.contains_key(name)
            && let Ok(copy) = HeaderValue::from_bytes(value.as_bytes())
        {
            few.insert(name, copy);
        }
    }
    few
}

/// Whether a request may wait for a change. Many clients send `index=0` with a read that must not wait.
fn is_waiter(route: &Route, params: &QueryParams) -> bool {
    let is_set = |name: &str| !matches!(params.bytes(name), None | Some([] | [b'0']));
    route.follows_changes || (route.blocking && (is_set("index") || is_set("hash")))
}

fn too_many_waiters(version: Version) -> Response {
    metrics::counter!("muster.http.waiters_refused").increment(1);

    let mut response = finish::response(Err(RpcError::Busy.into()), BodyFormat::default());
    if version != Version::HTTP_2 {
        // An open connection would take the room that this refusal is meant to keep free.
        response.headers_mut().insert(header::CONNECTION, HeaderValue::from_static("close"));
    }
    response
}

fn refused(text: &str) -> Response {
    finish::response(Err(ApiError::Forbidden(text.to_owned())), BodyFormat::default())
}

fn wrong_method(method: &Method, allow: &str) -> Response {
    if *method == Method::OPTIONS {
        let mut response = finish::bytes(Bytes::new());
        if let Ok(value) = HeaderValue::from_str(allow) {
            response.headers_mut().insert(header::ALLOW, value);
        }
        return response;
    }
    let error = ApiError::Method { method: method.to_string(), allow: allow.to_owned() };
    finish::response(Err(error), BodyFormat::default())
}

//! Serves the HTTP/1 or HTTP/2 of one connection.

use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use futures_util::{FutureExt as _, TryFutureExt as _};
use http::header::CONNECTION;
use http::{HeaderValue, StatusCode};
use hyper::body::Incoming;
use hyper::server::conn::http2;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use listener::{ConnectionActivity, GuardedStream, HTTP2_PREFACE, UnknownHost};
use model::backend::BoxFuture;
use rt::MemoryGauge;
use tokio::time::timeout;
use tower::{Service as _, ServiceBuilder};

use super::connection_task::ConnectionTask;
use super::router::routed;
use super::{HttpProtocol, HttpRequest, HttpResponse, layers, text};
use crate::grpc::is_grpc;
use crate::{AdapterContext, ClientConnection, ClientStream, ConnectionHandler};

/// Maximum size of the request line and the headers together, in bytes.
const HEAD_BYTES_MAX: u32 = 64 << 10;

/// Maximum number of concurrent streams of an HTTP/2 connection.
const STREAMS_MAX: u32 = 10_000;

/// Number of bytes that a client may send on a stream, and on all streams of a connection, before
/// the handlers read them.
const RECEIVE_WINDOWS: (u32, u32) = (1 << 20, 4 << 20);

/// The body of a response is not polled while its stream has this many unsent bytes.
const SEND_BUFFER_BYTES: usize = 128 << 10;

/// Time without a frame after which an HTTP/2 client is pinged, and time for its answer.
const PING_AFTER: Duration = Duration::from_secs(20);

/// Time in which running requests can finish when a connection is closed.
const CLOSE_GRACE: Duration = Duration::from_secs(3);

/// Estimated memory of an idle connection, in bytes. The buffers of hyper and h2 are most of it.
const HTTP1_BYTES: usize = 20 << 10;
const HTTP2_BYTES: usize = 40 << 10;

/// Answers calls of gRPC, which need no router.
pub type GrpcHandler = Box<dyn Fn(HttpRequest) -> BoxFuture<'static, HttpResponse> + Send + Sync>;

/// Returns the handler for the connections of a listener.
pub fn server(
    context: &Arc<AdapterContext>,
    api: Arc<dyn HttpProtocol>,
    grpc: Option<GrpcHandler>,
) -> Arc<dyn ConnectionHandler> {
    let protocol = context.protocol.name();
    Arc::new(HttpServer {
        context: Arc::clone(context),
        router: Arc::clone(&api).router(),
        api,
        grpc,
        requests: metrics::counter!("muster.protocol.requests", "protocol" => protocol),
        failures: metrics::counter!("muster.protocol.requests_failed", "protocol" => protocol),
    })
}

struct HttpServer {
    context: Arc<AdapterContext>,
    api: Arc<dyn HttpProtocol>,
    grpc: Option<GrpcHandler>,
    router: axum::Router,
    requests: metrics::Counter,
    failures: metrics::Counter,
}

impl ConnectionHandler for HttpServer {
    fn serve(
        self: Arc<Self>,
        mut stream: Box<dyn ClientStream>,
        connection: Arc<ClientConnection>,
    ) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            let front = tokio::select! {
                biased;
                () = connection.closing() => return,
                front = listener::first_bytes(&mut stream) => front,
            };
            let Some(front) = front else { return };
            let is_http2 = front.starts_with(HTTP2_PREFACE);
            let memory = MemoryGauge::new("connections");
            memory.set(if is_http2 { HTTP2_BYTES } else { HTTP1_BYTES });

            let stream = GuardedStream::new(stream, front, Arc::default());
            let served = match is_http2 {
                true => self.serve_http2(stream, connection).boxed(),
                false => self.serve_http1(stream, connection).map_err(io::Error::other).boxed(),
            };
            if let Err(error) = served.await {
                tracing::debug!(%error, "connection of a protocol adapter ended early");
            }
        })
    }
}

type GuardedClient = GuardedStream<Box<dyn ClientStream>>;

impl HttpServer {
    /// Passes a request through the layers.
    fn call(&self, request: HttpRequest, is_http2: bool) -> layers::FutureResponse {
        let mut router = layers::errors(routed(&*self.api, &self.router), &self.api);
        // The layers only borrow their state, so they are cheap to build for each request.
        let mut service = ServiceBuilder::new()
            .layer_fn(|next| layers::metrics(next, &self.requests, &self.failures))
            .layer_fn(|next| layers::limit_memory(next, is_http2))
            .layer_fn(|next| layers::refuse_public_clients(next, &self.context, &*self.api))
            .layer_fn(layers::refuse_web_pages)
            .service_fn(|request: HttpRequest| match &self.grpc {
                Some(grpc) if is_grpc(&request) => grpc(request).never_error().boxed(),
                _ => router.call(request),
            });
        service.call(request)
    }

    /// Answers a request of HTTP/1 only if the hosts file has its host, or if its token is valid.
    async fn call_for_unknown_host(
        self: Arc<Self>,
        request: HttpRequest,
        host: UnknownHost,
    ) -> Result<HttpResponse, !> {
        if host.is_in_hosts_file().await || self.has_valid_token(&request).await {
            return self.call(request, false).await;
        }
        Ok(text(StatusCode::FORBIDDEN, host.refusal()))
    }

    async fn has_valid_token(&self, request: &HttpRequest) -> bool {
        let Some(secret) = self.api.own_token(request).await else { return false };
        self.context.agent.cluster.authorizer.is_valid_secret(&secret).await
    }

    /// Answers a request. With HTTP/1, `activity` keeps the connection from counting as idle until the
    /// response is sent.
    fn answer(
        self: &Arc<Self>,
        request: http::Request<Incoming>,
        connection: &Arc<ClientConnection>,
        activity: Option<&Arc<ConnectionActivity>>,
    ) -> layers::FutureResponse {
        let rule = connection.checks_host.then_some(&self.context.agent.hosts);
        let host = rule.and_then(|rule| rule.unknown_host(request.version(), request.headers()));

        let request = HttpRequest::new(&self.context, request.map(Body::new), connection.clone());
        let (busy, is_head) =
            (activity.map(ConnectionActivity::begin), request.method == http::Method::HEAD);
        let sends_away = busy.is_some() && self.context.agent.cluster.dismissal.is_active();
        let answering = match host {
            Some(host) => Arc::clone(self).call_for_unknown_host(request, host).boxed(),
            None => self.call(request, activity.is_none()),
        };
        let answering = answering.map_ok(move |mut response| {
            if sends_away && response.status() == StatusCode::SERVICE_UNAVAILABLE {
                response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
            }
            response
        });

        Box::pin(answering.map_ok(move |response| match busy {
            Some(busy) => response.map(|body| busy.until_sent(body)),
            // hyper leaves out the body for HTTP/1, but not for HTTP/2.
            None if is_head => response.map(|_| Body::empty()),
            None => response,
        }))
    }

    async fn serve_http1(
        self: Arc<Self>,
        stream: GuardedClient,
        connection: Arc<ClientConnection>,
    ) -> hyper::Result<()> {
        let (activity, own) = (stream.activity(), Arc::clone(&connection));
        let service = service_fn(move |request| self.answer(request, &own, Some(&activity)));
        let served = listener::http1_builder(HEAD_BYTES_MAX as usize)
            .serve_connection(TokioIo::new(stream), service);
        let mut served = pin!(served);
        tokio::select! {
            biased;
            ended = served.as_mut() => return ended,
            () = rt::only_when_woken(Box::pin(connection.closing())) => {}
        }
        served.as_mut().graceful_shutdown();
        timeout(CLOSE_GRACE, served).await.unwrap_or(Ok(()))
    }

    async fn serve_http2(
        self: Arc<Self>,
        stream: GuardedClient,
        connection: Arc<ClientConnection>,
    ) -> io::Result<()> {
        // Clients keep their connections without calls, so pings decide whether one is dead.
        let _never_idle = stream.activity().begin();
        let own = Arc::clone(&connection);
        let service = service_fn(move |request| self.answer(request, &own, None));
        let mut task = ConnectionTask::new(stream).of_client(connection.peer.ip());
        let (executor, socket) = task.parts();
        let served = http2::Builder::new(executor)
            .timer(TokioTimer::new())
            .keep_alive_interval(PING_AFTER)
            .keep_alive_timeout(PING_AFTER)
            .max_concurrent_streams(STREAMS_MAX)
            // A client that gives up many calls at once is no reason to end its other calls.
            .max_pending_accept_reset_streams(STREAMS_MAX as usize)
            .max_header_list_size(HEAD_BYTES_MAX)
            .initial_stream_window_size(RECEIVE_WINDOWS.0)
            .initial_connection_window_size(RECEIVE_WINDOWS.1)
            .max_send_buf_size(SEND_BUFFER_BYTES)
            .auto_date_header(false)
            .serve_connection(socket, service);
        let mut served = pin!(served);
        tokio::select! {
            biased;
            ended = task.run(served.as_mut()) => return ended,
            () = rt::only_when_woken(Box::pin(connection.outgoing.stalled())) => {
                tracing::warn!(client = %connection.peer, "closing a connection whose client does not read");
                return Ok(());
            }
            () = rt::only_when_woken(Box::pin(connection.closing())) => {}
        }
        served.as_mut().graceful_shutdown();
        timeout(CLOSE_GRACE, task.run(served)).await.unwrap_or(Ok(()))
    }
}

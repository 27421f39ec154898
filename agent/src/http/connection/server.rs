//! Serves HTTP connections: adds their timeouts, detects HTTP/2, and shuts them down gracefully.
//!
//! An agent may have tens of thousands of waiting blocking reads. So each of them may take only a
//! few KiB of memory, including its connection. For this reason, a waiting read keeps no headers
//! that it does not need, and the futures of later steps are boxed.

use std::net::IpAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::handler::Handler;
use cluster::STREAMS_MAX;
use futures_util::FutureExt as _;
use http::{Method, Request};
use hyper::body::Incoming;
use hyper::server::conn::http2;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use listener::{ConnectionActivity, ConnectionServer, GuardedStream};
use rt::{ConnectionPermit, Tasks};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_util::sync::CancellationToken;

use super::http1;
use crate::http::dispatcher::{ConnectionHandler, HttpDispatcher};
use crate::http::response::finish;

/// When the agent stops, requests that are still running get this much time to finish.
pub(crate) const STOP_GRACE: Duration = Duration::from_secs(5);

/// Runs each HTTP/2 stream as a task of the agent.
#[derive(Clone)]
struct Executor(Tasks);

impl<F> hyper::rt::Executor<F> for Executor
where
    F: Future<Output = ()> + Send + 'static,
{
    fn execute(&self, future: F) {
        self.0.spawn("http.stream", future);
    }
}

/// Counts a served connection in the metrics until this guard is dropped.
struct ConnectionGauge;

impl ConnectionGauge {
    fn new() -> Self {
        metrics::gauge!("muster.http.connections").increment(1.0);
        Self
    }
}

impl Drop for ConnectionGauge {
    fn drop(&mut self) {
        metrics::gauge!("muster.http.connections").decrement(1.0);
    }
}

/// Serves Consul's API on the connections that the listeners accept.
#[derive(Clone)]
pub(crate) struct ApiServer {
    pub(crate) dispatcher: Arc<HttpDispatcher>,
    /// Maximum size of the head of a request, in bytes.
    pub(crate) head_bytes_max: usize,
    /// See [`listener::Listener::checks_host`].
    pub(crate) checks_host: bool,
    pub(crate) tasks: Tasks,
    /// Whether the client has shown a trusted certificate.
    pub(crate) has_certificate: bool,
}

impl ConnectionServer for ApiServer {
    fn set_certificate(&mut self, _: &[u8]) {
        self.has_certificate = true;
    }

    fn serve<S>(
        self,
        stream: S,
        client: Option<IpAddr>,
        permit: ConnectionPermit,
    ) -> impl Future<Output = ()> + Send + 'static
    where
        S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
    {
        let handler = self.dispatcher.connection(client, self.has_certificate, self.checks_host);
        serve(stream, handler, self.head_bytes_max, self.tasks, permit)
    }
}

/// Serves one connection until it ends. Boxes large values as soon as they exist, because there may
/// be very many connections, and most of them only wait.
async fn serve<S>(
    mut stream: S,
    handler: ConnectionHandler,
    head_bytes_max: usize,
    tasks: Tasks,
    _permit: ConnectionPermit,
) where
    S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
{
    let (stop, _gauge) = (tasks.token(), ConnectionGauge::new());
    let first = tokio::select! {
        biased;
        () = stop.cancelled() => return,
        first = Box::pin(listener::first_bytes(&mut stream)) => first,
    };
    let Some(front) = first else { return };
    let is_http2 = front.starts_with(listener::HTTP2_PREFACE);
    let activity = Arc::new(ConnectionActivity::default());
    let stream = GuardedStream::new(stream, front, Arc::clone(&activity));
    let answer = move |request: Request<Body>| {
        let busy = activity.begin();
        // An async block would reserve memory for the handler's future twice.
        Handler::<(), ()>::call(handler.clone(), request, ())
            .map(move |response| response.map(|body| busy.until_sent(body)))
    };
    if is_http2 {
        let service = service_fn(move |request: Request<Incoming>| {
            let is_head = *request.method() == Method::HEAD;
            answer(request.map(Body::new))
                .map(move |response| finish::unless_aborted(finish::with_length(response, is_head)))
        });
        let connection = http2::Builder::new(Executor(tasks))
            .timer(TokioTimer::new())
            .keep_alive_interval(Some(Duration::from_secs(20)))
            .keep_alive_timeout(Duration::from_secs(20))
            .max_concurrent_streams(STREAMS_MAX)
            .max_header_list_size(u32::try_from(head_bytes_max).unwrap_or(u32::MAX))
            .serve_connection(TokioIo::new(stream), service);
        run(Box::pin(connection), &stop, |c| c.graceful_shutdown()).await;
    } else {
        http1::serve(Box::new(stream), answer, head_bytes_max, &stop).await;
    }
}

/// Runs an HTTP/2 connection to its end. When the agent stops, running requests get [`STOP_GRACE`]
/// to finish.
async fn run<C>(
    mut connection: Pin<Box<C>>,
    stop: &CancellationToken,
    shut: impl FnOnce(Pin<&mut C>),
) where
    C: Future<Output = hyper::Result<()>>,
{
    let ended = tokio::select! {
        biased;
        ended = connection.as_mut() => ended,
        () = stop.cancelled() => {
            shut(connection.as_mut());
            match tokio::time::timeout(STOP_GRACE, connection).await {
                Ok(ended) => ended,
                Err(_) => return,
            }
        }
    };
    if let Err(error) = ended {
        tracing::debug!(%error, "HTTP connection ended early");
    }
}

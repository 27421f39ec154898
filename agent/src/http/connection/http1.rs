//! Serves HTTP/1 connections with hyper.
//!
//! A client may close its sending side after its last request, and still read the responses. This
//! looks the same as a client that has gone. So all requests are completed, except those that might
//! never end: blocking queries, and responses without an end.

use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::Poll;

use axum::body::Body;
use futures_util::FutureExt as _;
use http::header::{self, HeaderValue};
use http::{Method, Request, Response};
use hyper::body::{Body as _, Incoming};
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use listener::GuardedStream;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_util::sync::CancellationToken;

use super::framing::RequestPart;
use super::hyper_stream::{HyperStream, StreamInHyper};
use super::server::STOP_GRACE;
use crate::http::response::finish::{self, EndlessBody};

/// Serves a connection until it ends. When `stop` is cancelled, a running request gets
/// [`STOP_GRACE`] to finish.
pub(super) async fn serve<S, A, F>(
    stream: Box<GuardedStream<S>>,
    answer: A,
    head_bytes_max: usize,
    stop: &CancellationToken,
) where
    S: AsyncRead + AsyncWrite + Unpin,
    A: Fn(Request<Body>) -> F,
    F: Future<Output = Response<Body>>,
{
    let stopping = AtomicBool::new(false);
    tokio::select! {
        biased;
        // This branch must be the first. Otherwise, `serve_requests` could miss that the agent
        // stops, if that happens just after it was polled.
        () = rt::only_when_woken(Box::pin(async {
            stop.cancelled().await;
            stopping.store(true, Ordering::Relaxed);
            tokio::time::sleep(STOP_GRACE).await;
        })) => {}
        ended = serve_requests(stream, &answer, head_bytes_max, &stopping) => {
            if let Err(error) = ended {
                tracing::debug!(%error, "HTTP connection ended early");
            }
        }
    }
}

/// Does the work of [`serve`]. `stopping` becomes true when the agent stops.
async fn serve_requests<S, A, F>(
    stream: Box<GuardedStream<S>>,
    answer: &A,
    head_bytes_max: usize,
    stopping: &AtomicBool,
) -> hyper::Result<()>
where
    S: AsyncRead + AsyncWrite + Unpin,
    A: Fn(Request<Body>) -> F,
    F: Future<Output = Response<Body>>,
{
    let shared = &Mutex::new(StreamInHyper { stream, part: RequestPart::Gap });
    // Whether the current request must end if the client has gone.
    let may_never_end = &AtomicBool::new(false);

    let service = service_fn(move |request: Request<Incoming>| {
        rt::lock(shared).part = RequestPart::body(request.body().size_hint().exact());
        may_never_end.store(is_blocking(&request), Ordering::Relaxed);

        let is_head = *request.method() == Method::HEAD;
        answer(request.map(boxed)).map(move |mut response| {
            let is_endless = response.extensions().get::<EndlessBody>().is_some();
            may_never_end.store(is_endless && !is_head, Ordering::Relaxed);
            if stopping.load(Ordering::Relaxed) {
                // The client must send its next request to another agent, or later.
                let close = HeaderValue::from_static("close");
                response.headers_mut().insert(header::CONNECTION, close);
            }
            // hyper writes the length of each body that it sends.
            finish::unless_aborted(if is_head {
                finish::with_length(response, true)
            } else {
                response
            })
        })
    });
    let mut connection = listener::http1_builder(head_bytes_max)
        .half_close(true)
        .serve_connection(TokioIo::new(HyperStream(shared)), service);

    let mut is_closing = false;
    poll_fn(|cx| {
        loop {
            if let Poll::Ready(ended) = Pin::new(&mut connection).poll(cx) {
                return Poll::Ready(ended);
            }
            if may_never_end.load(Ordering::Relaxed)
                && rt::lock(shared).stream.poll_abandoned(cx).is_ready()
            {
                return Poll::Ready(Ok(()));
            }
            if is_closing || !stopping.load(Ordering::Relaxed) {
                return Poll::Pending;
            }
            is_closing = true;
            Pin::new(&mut connection).graceful_shutdown();
        }
    })
    .await
}

/// Converts the body of a request. Most requests have none, and need no allocation then.
fn boxed(body: Incoming) -> Body {
    if body.is_end_stream() { Body::empty() } else { Body::new(body) }
}

/// Whether a request is a blocking query, which may wait for a change.
fn is_blocking(request: &Request<Incoming>) -> bool {
    let is_index = |param: &str| param.starts_with("index=") || param.starts_with("hash=");
    request.uri().query().is_some_and(|query| query.split('&').any(is_index))
        && matches!(*request.method(), Method::GET | Method::HEAD)
        && request.body().is_end_stream()
}

#[cfg(test)]
mod properties;

#[cfg(test)]
mod tests {
    use std::future::ready;
    use std::io;
    use std::sync::Arc;
    use std::time::Duration;

    use bytes::Bytes;
    use futures_util::stream;
    use http_body_util::BodyExt as _;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

    use super::*;
    use crate::http::connection::hyper_stream::READ_MAX;

    /// The beginning of a request.
    const GET: &str = "GET / HTTP/1.1\r\nHost: x\r\n";

    /// Returns everything that a client receives for these requests. The last one must close the
    /// connection. `pipe_bytes` is the most that is under way in each direction.
    async fn received<F: Future<Output = Response<Body>>>(
        requests: &str,
        pipe_bytes: usize,
        answer: impl Fn(Request<Body>) -> F,
    ) -> String {
        let (server, client) = tokio::io::duplex(pipe_bytes);
        let stream = Box::new(GuardedStream::new(server, Bytes::new(), Arc::default()));
        let stopping = AtomicBool::new(false);
        let serving = serve_requests(stream, &answer, 1 << 20, &stopping);

        let (mut reader, mut writer) = tokio::io::split(client);
        let mut text = String::new();
        let all = async {
            let sending = writer.write_all(requests.as_bytes());
            tokio::join!(serving, sending, reader.read_to_string(&mut text))
        };
        let ended = tokio::time::timeout(Duration::from_secs(60), all).await;

        let (served, sent, read) = ended.expect("the connection is closed in time");
        served.expect("no error");
        sent.expect("sent");
        read.expect("text");
        text
    }

    #[tokio::test]
    async fn requests_after_a_stream_are_answered() {
        let streamed = |_| {
            let parts = ["one", "twelve bytes"].map(|part| Ok::<_, io::Error>(Bytes::from(part)));
            ready(Response::new(Body::from_stream(stream::iter(parts))))
        };
        let requests = format!("{GET}\r\n{GET}\r\n{GET}Connection: close\r\n\r\n");
        let text = received(&requests, 64, streamed).await;

        let bodies = text.matches("\r\n\r\n3\r\none\r\nC\r\ntwelve bytes\r\n0\r\n\r\n");
        assert_eq!(bodies.count(), 3, "{text}");
        assert_eq!(text.matches("Connection: ").count(), 1, "{text}");
    }

    #[tokio::test]
    async fn characters_that_go_accepts_may_be_in_each_request_of_a_connection() {
        let echo =
            |request: Request<Body>| ready(Response::new(Body::from(request.uri().to_string())));
        let one = "GET /a?filter=Name==\"x\" HTTP/1.1\r\nHost: x\r\n";
        let requests = format!("{one}\r\n{one}\r\n{one}Connection: close\r\n\r\n");
        let text = received(&requests, 64, echo).await;

        assert_eq!(text.matches("/a?filter=Name==%22x%22").count(), 3, "{text}");
    }

    #[tokio::test]
    async fn large_body_does_not_enlarge_the_buffer_of_its_connection() {
        let longest_part = |request: Request<Body>| async move {
            let mut body = request.into_body();
            let mut longest = 0;
            while let Some(frame) = body.frame().await {
                longest = longest.max(frame.expect("complete").into_data().expect("data").len());
            }
            Response::new(Body::from(longest.to_string()))
        };
        let head = "PUT / HTTP/1.1\r\nHost: x\r\nConnection: close\r\nContent-Length: 500000";
        let request = format!("{head}\r\n\r\n{}", "a".repeat(500_000));
        let text = received(&request, 1 << 20, longest_part).await;

        assert!(text.ends_with(&format!("\r\n\r\n{READ_MAX}")), "{text}");
    }
}

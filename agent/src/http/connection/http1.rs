//! Serves HTTP/1 connections.
//!
//! `small_messages` handles most requests, and hyper all others. After it has handled a request,
//! hyper also gets the following ones of the connection, because only hyper knows where the body of
//! the request ends.
//!
//! hyper allocates two buffers of 8 KiB for each connection, and frees them only together with the
//! connection. An agent may have tens of thousands of requests that wait for minutes. So when a
//! request begins to wait, this module drops hyper's connection, and keeps only the socket and the
//! future of the response.
//!
//! A client may close its sending side after its last request, and still read the responses. This
//! looks the same as a client that has gone. So all requests are completed, except those that might
//! never end: blocking queries, and responses without an end.

use std::cell::Cell;
use std::future::{poll_fn, ready};
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, PoisonError};
use std::task::{self, Poll};

use axum::BoxError;
use axum::body::Body;
use futures_util::FutureExt as _;
use futures_util::future::Either;
use http::header::{self, HeaderMap, HeaderValue};
use http::{Method, Request, Response, Version};
use http_body_util::BodyExt as _;
use hyper::body::{Body as _, Incoming};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use listener::GuardedStream;
use rt::Clock;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt as _};
use tokio_util::sync::CancellationToken;

use super::framing::RequestPart;
use super::hyper_stream::{HyperStream, StreamInHyper};
use super::server::STOP_GRACE;
use super::small_messages::{self, COPIED_MAX};
use crate::http::request::path;
use crate::http::response::finish::{self, EndlessBody};

/// The request that hyper reads before it sends a response that already exists. hyper only sends
/// responses to requests that it has read.
///
/// How hyper sends a response depends only on the method, the version and the header `Connection`
/// of the request. They mean the same in all requests that [`small_messages::parse`] and
/// [`may_wait`] accept.
const SUBSTITUTE: &[u8] = b"GET / HTTP/1.1\r\n\r\n";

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
    F: Future<Output = Response<Body>> + Unpin,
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
        ended = serve_requests(stream, answer, head_bytes_max, &stopping) => {
            if let Err(error) = ended {
                tracing::debug!(%error, "HTTP connection ended early");
            }
        }
    }
}

/// Does the work of [`serve`]. `stopping` becomes true when the agent stops.
async fn serve_requests<S, A, F>(
    mut stream: Box<GuardedStream<S>>,
    answer: A,
    head_bytes_max: usize,
    stopping: &AtomicBool,
) -> Result<(), BoxError>
where
    S: AsyncRead + AsyncWrite + Unpin,
    A: Fn(Request<Body>) -> F,
    F: Future<Output = Response<Body>> + Unpin,
{
    let answer = &answer;
    let with_hyper = move |stream: Box<GuardedStream<S>>, response| {
        // Boxed, so that requests that wait do not reserve memory for it.
        Box::pin(serve_with_hyper(stream, response, answer, head_bytes_max, stopping))
    };
    loop {
        // Nothing is kept in memory for the next request before it arrives.
        let is_open = poll_fn(|cx| {
            if stream.received().is_empty() && stopping.load(Ordering::Relaxed) {
                return Poll::Ready(false);
            }
            stream.poll_peek(cx)
        });
        if !is_open.await {
            let _ = stream.shutdown().await;
            return Ok(());
        }
        let small = small_messages::parse(stream.received()).or_else(|| {
            stream.rewrite_received(path::escape_first_line);
            small_messages::parse(stream.received())
        });
        let answering = small.map(|(request, length)| {
            stream.skip(length);
            (is_blocking(&request), answer(request))
        });
        let (mut blocks, mut answering) = match answering {
            Some(answering) => answering,
            None => {
                let Some(waiting) = with_hyper(stream, None).await? else { return Ok(()) };
                stream = waiting.stream;
                (true, waiting.answering)
            }
        };
        loop {
            let Some(response) = wait(answering, blocks, &mut stream).await else {
                return Ok(());
            };
            let mut response = finish::unless_aborted(response)?;
            if stopping.load(Ordering::Relaxed) {
                // The client must send its next request to another agent, or later.
                let close = HeaderValue::from_static("close");
                response.headers_mut().insert(header::CONNECTION, close);
            }
            if let Some(head) = small_messages::encode_head(&response, Clock::system().wall()) {
                send(&mut stream, head, response.into_body()).await?;
                break;
            }
            let Some(waiting) = with_hyper(stream, Some(response)).await? else { return Ok(()) };
            (stream, blocks, answering) = (waiting.stream, true, waiting.answering);
        }
    }
}

/// A connection whose current request waits for a change, without hyper.
struct WaitingConnection<S, F> {
    stream: Box<GuardedStream<S>>,
    /// The future of the response.
    answering: F,
}

/// Lets hyper send this response, if there is one, and serve the connection until a request begins
/// to wait. Returns `None` if the connection has ended.
async fn serve_with_hyper<S, A, F>(
    mut stream: Box<GuardedStream<S>>,
    response: Option<Response<Body>>,
    answer: &A,
    head_bytes_max: usize,
    stopping: &AtomicBool,
) -> hyper::Result<Option<WaitingConnection<S, F>>>
where
    S: AsyncRead + AsyncWrite + Unpin,
    A: Fn(Request<Body>) -> F,
    F: Future<Output = Response<Body>> + Unpin,
{
    if response.is_some() {
        stream.put_back(SUBSTITUTE);
    }
    let response = Cell::new(response);
    let activity = stream.activity();
    let lent = Mutex::new(StreamInHyper { stream, part: RequestPart::Gap });
    // hyper polls the future of a request that may wait here, so that it can be taken away from
    // hyper.
    let waiting: Mutex<Option<F>> = Mutex::new(None);
    // Whether the current request must end if the client has gone.
    let may_never_end = AtomicBool::new(false);
    let (activity, shared, waiting, may_never_end) = (&activity, &lent, &waiting, &may_never_end);
    let finished = move |response: Response<Body>, is_head: bool| {
        let is_endless = response.extensions().get::<EndlessBody>().is_some();
        may_never_end.store(is_endless && !is_head, Ordering::Relaxed);
        finish::unless_aborted(finish::with_length(response, is_head))
    };
    let service = service_fn(move |request: Request<Incoming>| {
        rt::lock(shared).part = RequestPart::body(request.body().size_hint().exact());
        if let Some(response) = response.take() {
            // Otherwise, the substitute would count as the beginning of the next request.
            drop(activity.begin());
            return Either::Left(Either::Left(ready(finished(response, false))));
        }
        may_never_end.store(is_blocking(&request), Ordering::Relaxed);
        // hyper must stay until it has written all earlier responses.
        let may_wait = may_wait(&request) && !activity.is_writing();
        let is_head = *request.method() == Method::HEAD;
        let answering = answer(request.map(Body::new));
        if !may_wait {
            let answering = answering.map(move |response| finished(response, is_head));
            return Either::Left(Either::Right(answering));
        }
        *rt::lock(waiting) = Some(answering);
        Either::Right(poll_fn(move |cx| {
            let mut waiting = rt::lock(waiting);
            let Some(answering) = &mut *waiting else { return Poll::Pending };
            let response = task::ready!(answering.poll_unpin(cx));
            *waiting = None;
            Poll::Ready(finished(response, false))
        }))
    });
    let io = TokioIo::new(HyperStream(shared));
    let mut connection = Box::new(builder(head_bytes_max).serve_connection(io, service));
    let mut is_closing = false;
    let begins_to_wait = poll_fn(|cx| {
        loop {
            if let Poll::Ready(ended) = Pin::new(&mut *connection).poll(cx) {
                return Poll::Ready(ended.map(|()| None));
            }
            if let Some(answering) = rt::lock(waiting).take() {
                return Poll::Ready(Ok(Some(answering)));
            }
            if may_never_end.load(Ordering::Relaxed)
                && rt::lock(shared).stream.poll_abandoned(cx).is_ready()
            {
                return Poll::Ready(Ok(None));
            }
            if is_closing || !stopping.load(Ordering::Relaxed) {
                return Poll::Pending;
            }
            is_closing = true;
            Pin::new(&mut *connection).graceful_shutdown();
        }
    });
    let Some(answering) = begins_to_wait.await? else { return Ok(None) };
    // hyper has read nothing behind the head of this request.
    drop(connection);
    let StreamInHyper { stream, .. } = lent.into_inner().unwrap_or_else(PoisonError::into_inner);
    Ok(Some(WaitingConnection { stream, answering }))
}

fn builder(head_bytes_max: usize) -> http1::Builder {
    let mut builder = http1::Builder::new();
    builder
        // [`GuardedStream`] limits the time for the request head. Hyper's own timer would also close idle
        // connections.
        .header_read_timeout(None)
        .half_close(true)
        .title_case_headers(true)
        .max_buf_size(head_bytes_max.max(8192));
    builder
}

/// Whether a request is a blocking query, which may wait for a change.
fn is_blocking(request: &Request<impl hyper::body::Body>) -> bool {
    let is_index = |param: &str| param.starts_with("index=") || param.starts_with("hash=");
    request.uri().query().is_some_and(|query| query.split('&').any(is_index))
        && matches!(*request.method(), Method::GET | Method::HEAD)
        && request.body().is_end_stream()
}

/// Whether a request may wait for a change, and hyper can read [`SUBSTITUTE`] in its place.
fn may_wait(request: &Request<Incoming>) -> bool {
    is_blocking(request)
        && (request.method(), request.version()) == (&Method::GET, Version::HTTP_11)
        && stays_open(request.headers())
}

/// Whether the connection stays open after a request with these headers.
fn stays_open(headers: &HeaderMap) -> bool {
    let mut values = headers.get_all(header::CONNECTION).iter();
    values.all(|value| value.as_bytes().eq_ignore_ascii_case(b"keep-alive"))
}

/// Waits for a response. Returns `None` if the request `blocks` and its client has gone.
async fn wait<S, F>(
    mut answering: F,
    blocks: bool,
    stream: &mut GuardedStream<S>,
) -> Option<Response<Body>>
where
    S: AsyncRead + Unpin,
    F: Future<Output = Response<Body>> + Unpin,
{
    poll_fn(|cx| {
        if let Poll::Ready(response) = answering.poll_unpin(cx) {
            return Poll::Ready(Some(response));
        }
        if blocks { stream.poll_abandoned(cx).map(|()| None) } else { Poll::Pending }
    })
    .await
}

/// Sends a response with this encoded head.
async fn send<S>(
    stream: &mut GuardedStream<S>,
    head: Vec<u8>,
    mut body: Body,
) -> Result<(), BoxError>
where
    S: AsyncWrite + Unpin,
{
    let mut unsent = head;
    while let Some(frame) = body.frame().await {
        let Ok(part) = frame?.into_data() else { continue };
        if part.len() <= COPIED_MAX {
            unsent.extend_from_slice(&part);
            continue;
        }
        stream.write_all(&unsent).await?;
        unsent.clear();
        stream.write_all(&part).await?;
    }
    stream.write_all(&unsent).await?;
    stream.flush().await?;
    Ok(())
}

#[cfg(any(test, fuzzing))]
pub(super) mod comparison;
#[cfg(test)]
mod properties;

#[cfg(test)]
mod tests {
    use std::io;
    use std::sync::Arc;
    use std::time::Duration;

    use bytes::Bytes;
    use futures_util::stream;
    use http::StatusCode;
    use tokio::io::AsyncReadExt as _;

    use super::*;

    /// The beginning of a request.
    const GET: &str = "GET / HTTP/1.1\r\nHost: x\r\n";

    /// Returns everything that a client receives for these requests. The last one must close the
    /// connection.
    async fn received(requests: String, response: impl Fn() -> Response<Body>) -> String {
        // The pipe holds less than a response, so a response cannot be written at once.
        let (server, mut client) = tokio::io::duplex(64);
        let stream = Box::new(GuardedStream::new(server, requests.into(), Arc::default()));
        let stopping = AtomicBool::new(false);
        let answer = |_: Request<Body>| ready(response());
        let serving = serve_requests(stream, answer, 8_192, &stopping);
        let mut text = String::new();
        let both = async { tokio::join!(serving, client.read_to_string(&mut text)) };
        let ended = tokio::time::timeout(Duration::from_secs(60), both).await;
        let (served, read) = ended.expect("the connection is closed in time");
        served.expect("no error");
        read.expect("text");
        text
    }

    fn streamed() -> Body {
        let parts = ["one", "twelve bytes"].map(|part| Ok::<_, io::Error>(Bytes::from(part)));
        Body::from_stream(stream::iter(parts))
    }

    #[tokio::test]
    async fn responses_have_the_same_bytes_with_and_without_hyper() {
        let with_headers = |headers: &[(&'static str, &'static str)]| {
            let mut response = Response::new(Body::from("[]"));
            for (name, value) in headers {
                response.headers_mut().append(*name, HeaderValue::from_static(value));
            }
            response
        };
        let with_status = |status, body: Body| {
            let mut response = Response::new(body);
            *response.status_mut() = status;
            response
        };
        let responses: [&dyn Fn() -> Response<Body>; 9] = [
            &|| with_headers(&[("vary", "Accept-Encoding"), ("x-consul-index", "7")]),
            &|| with_headers(&[("x-a", "1"), ("www-authenticate", "b"), ("x-a", "2")]),
            &|| with_headers(&[("x-a", "1"), ("connection", "close")]),
            &|| with_headers(&[("date", "today"), ("x-a", "1")]),
            &|| with_status(StatusCode::NOT_FOUND, Body::empty()),
            &|| with_status(StatusCode::NOT_MODIFIED, Body::empty()),
            &|| with_status(StatusCode::OK, Body::from("a".repeat(COPIED_MAX + 1))),
            &|| with_status(StatusCode::OK, streamed()),
            &|| with_status(StatusCode::from_u16(499).expect("valid"), Body::from("x")),
        ];
        for response in responses {
            // `small_messages` does not accept requests with the header `Expect`.
            let [own, hypers] = ["", "Expect: x\r\n"].map(|header| {
                received(format!("{GET}{header}\r\n{GET}Connection: close\r\n\r\n"), response)
            });
            let [own, hypers] = [own.await, hypers.await].map(|text| {
                // The time may have changed in between.
                let without_time = |line: &str| match line.strip_suffix(" GMT") {
                    Some(date) => date[..date.len() - 8].to_owned(),
                    None => line.to_owned(),
                };
                text.split("\r\n").map(without_time).collect::<Vec<_>>()
            });
            assert!(own.iter().any(|line| line.starts_with("Date: ")), "{own:?}");
            assert_eq!(own, hypers);
        }
    }

    #[tokio::test]
    async fn requests_after_a_stream_are_answered() {
        let requests = format!("{GET}\r\n{GET}\r\n{GET}Connection: close\r\n\r\n");
        let text = received(requests, || Response::new(streamed())).await;
        let bodies = text.matches("\r\n\r\n3\r\none\r\nC\r\ntwelve bytes\r\n0\r\n\r\n");
        assert_eq!((bodies.count(), text.matches("Connection: ").count()), (3, 1), "{text}");
    }

    /// Returns the requests that the handler gets for these bytes, as text. The last request must
    /// close the connection.
    async fn handled(requests: String, only_hyper: bool) -> Vec<String> {
        let (server, mut client) = tokio::io::duplex(64);
        let stream = Box::new(GuardedStream::new(server, requests.into(), Arc::default()));
        let (stopping, texts) = (AtomicBool::new(false), Mutex::new(Vec::new()));
        let list = &texts;
        let answer = move |request: Request<Body>| {
            Box::pin(async move {
                let (head, body) = request.into_parts();
                let body = body.collect().await.expect("complete").to_bytes();
                rt::lock(list).push(format!("{head:?} {body:?}"));
                Response::new(Body::empty())
            })
        };
        let serving = async {
            if only_hyper {
                let served = serve_with_hyper(stream, None, &answer, 8_192, &stopping).await;
                served.map(drop).map_err(BoxError::from)
            } else {
                serve_requests(stream, answer, 8_192, &stopping).await
            }
        };
        let mut responses = Vec::new();
        let (served, read) = tokio::join!(serving, client.read_to_end(&mut responses));
        served.expect("no error");
        read.expect("closed");
        std::mem::take(&mut *rt::lock(&texts))
    }

    #[tokio::test]
    async fn characters_that_go_accepts_may_be_in_each_request_of_a_connection() {
        let one = "GET /a?filter=Name==\"x\" HTTP/1.1\r\nHost: x\r\n";
        let requests = handled(format!("{one}\r\n{one}\r\n{one}Connection: close\r\n\r\n"), false);
        let requests = requests.await;
        let right = requests.iter().filter(|text| text.contains("/a?filter=Name==%22x%22"));
        assert_eq!(right.count(), 3, "{requests:?}");
    }

    #[tokio::test]
    async fn requests_mean_the_same_with_and_without_hyper() {
        for request in [
            "GET /v1/kv/a?raw HTTP/1.1\r\nHost: x\r\n\r\n",
            "\r\nGET http://y/a HTTP/1.1\nhost:x\n\n",
            "DELETE / HTTP/1.1\r\nHost: x \r\nX-A: 1\r\nX-B:\r\nx-a:\t2, 3\r\n\r\n",
            "POST / HTTP/1.1\r\nHost: x\r\nConnection: Keep-Alive\r\nContent-Length: 0\r\n\r\n",
            "PUT / HTTP/1.1\r\nHost: x\r\nContent-Length: 003\r\n\r\nabc",
            // The body looks like a request.
            "PUT / HTTP/1.1\r\nHost: x\r\ncontent-length: 18\r\n\r\nGET / HTTP/1.1\r\n\r\n",
        ] {
            assert!(small_messages::parse(&request.into()).is_some(), "{request}");
            let [own, hypers] = [false, true].map(|only_hyper| {
                handled(format!("{request}{GET}Connection: close\r\n\r\n"), only_hyper)
            });
            let own = own.await;
            assert_eq!(own.len(), 2, "{own:?}");
            assert_eq!(own, hypers.await);
        }
    }
}

//! Tests of connections in memory, with a handler that sends back what it gets. In gRPC, that is the
//! first field of its message.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use ::http::Request;
use bytes::Bytes;
use cluster::appconfig::FileWatch;
use cluster::fake::{FakeServers, file_at};
use futures_util::stream;
use h2::client::SendRequest;
use model::LogIndex;
use model::appconfig::{AppClient, AppOp, AppRead, AppReply};
use model::backend::BoxFuture;
use model::row::AppFileIdV1;
use model::rpc::{ClientProtocol, Meta, Op, Reply, RpcError};
use proptest::prelude::*;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, DuplexStream};
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep, timeout};

use crate::grpc::{self, EncodedMessage, GrpcCode, GrpcStatus, MessageReader};
use crate::http::{self, Body, HttpProtocol, HttpRequest, HttpResponse, HttpResult, StatusCode};
use crate::{AdapterContext, ClientConnection};

/// Maximum size of a body or a message in these tests.
const BYTES_MAX: usize = 100;

/// The handler. It keeps the sender of the stream that a client opens at `/push`.
#[derive(Default)]
struct Echo(Mutex<Option<mpsc::Sender<Result<EncodedMessage, GrpcStatus>>>>);

impl HttpProtocol for Echo {
    fn router(self: Arc<Self>) -> axum::Router {
        axum::Router::new().fallback(async |mut request: HttpRequest| {
            HttpResult::Ok(http::text(StatusCode::OK, request.read_body(BYTES_MAX).await?))
        })
    }

    fn route_path(&self, request: &HttpRequest) -> HttpResult<String> {
        Ok(request.path().to_owned())
    }
}

impl Echo {
    fn handle(self: Arc<Self>, mut request: HttpRequest) -> BoxFuture<'static, HttpResponse> {
        Box::pin(async move {
            if request.path() == "/large" {
                return grpc::unary(Ok(EncodedMessage::encode(&Bytes::from(vec![0; 20 << 20]))));
            }
            if request.path() == "/push" {
                let (sender, mut receiver) = mpsc::channel(4);
                *rt::lock(&self.0) = Some(sender);
                let messages = stream::poll_fn(move |cx| receiver.poll_recv(cx));
                return grpc::streaming(request.connection, messages);
            }
            let message = grpc::read_message(&mut request, BYTES_MAX).await;
            grpc::unary(message.map(|message| EncodedMessage::encode(&message)))
        })
    }
}

fn context_with(servers: &FakeServers) -> Arc<AdapterContext> {
    Arc::new(AdapterContext::fake(ClientProtocol::NACOS, servers.backend()))
}

fn context() -> Arc<AdapterContext> {
    context_with(&FakeServers::new(|_| Err(RpcError::NoLeader)))
}

fn connection(context: &AdapterContext) -> Arc<ClientConnection> {
    Arc::new(ClientConnection::new(context, ([127, 0, 0, 1], 1).into(), None))
}

fn connect(context: &Arc<AdapterContext>, echo: Arc<Echo>) -> DuplexStream {
    let (client, server) = tokio::io::duplex(4_096);
    let served =
        http::server(context, echo.clone(), Some(Box::new(move |call| echo.clone().handle(call))));
    let served = served.serve(Box::new(server), connection(context));
    context.tasks.spawn("connection", served);
    client
}

async fn connect_http2(context: &Arc<AdapterContext>, echo: Arc<Echo>) -> SendRequest<Bytes> {
    let (client, driver) = h2::client::handshake(connect(context, echo)).await.expect("HTTP/2");
    context.tasks.spawn("client", async { drop(driver.await) });
    client
}

fn call_head(path: &str) -> Request<()> {
    let head = Request::post(format!("http://a{path}")).header("content-type", "application/grpc");
    head.body(()).expect("valid")
}

/// Makes a call with these bytes. Returns its status, and the bytes of the response.
async fn call(client: &mut SendRequest<Bytes>, bytes: &[u8]) -> (String, Vec<u8>) {
    let (response, mut request) = client.send_request(call_head("/echo"), false).expect("open");
    request.send_data(Bytes::copy_from_slice(bytes), true).expect("open");
    let (head, mut body) = response.await.expect("a response").into_parts();
    let mut received = Vec::new();
    while let Some(part) = body.data().await {
        received.extend_from_slice(&part.expect("open"));
    }
    let trailers = body.trailers().await.expect("open").unwrap_or(head.headers);
    (trailers["grpc-status"].to_str().expect("a number").to_owned(), received)
}

fn framed(flag: u8, message: &[u8]) -> Vec<u8> {
    [&[flag][..], &(message.len() as u32).to_be_bytes(), message].concat()
}

#[tokio::test(start_paused = true)]
async fn http_requests_beyond_the_limits_are_refused() {
    let post = |header: &str, length: usize, body: &[u8]| {
        let head =
            format!("POST / HTTP/1.1\r\nConnection: close\r\n{header}Content-Length: {length}");
        [head.as_bytes(), b"\r\n\r\n", body].concat()
    };
    let zipped = |plain: &[u8]| {
        let body = http::gzip(plain);
        post("Content-Encoding: gzip\r\n", body.len(), &body)
    };
    let context = context();
    for (request, start, end) in [
        (post("", 2, b"ok"), "HTTP/1.1 200", "ok"),
        (zipped(b"ok"), "HTTP/1.1 200", "ok"),
        (zipped(&[0; 10_000]), "HTTP/1.1 413", ""),
        (post("Content-Encoding: gzip\r\n", 2, b"ok"), "HTTP/1.1 400", ""),
        (post("", 50_000, &[0; 50_000]), "HTTP/1.1 413", ""),
        (post("", 1 << 30, b""), "HTTP/1.1 413", ""),
        (post("", 2, b"o"), "HTTP/1.1 408", ""),
        (post(&format!("A: {}\r\n", "a".repeat(200_000)), 0, b""), "HTTP/1.1 431", ""),
        (b"GET / HTTP/1.1\r\n".to_vec(), "", ""),
        (b"PRI * HTTP/2.0".to_vec(), "", ""),
    ] {
        let (mut client, mut response) = (connect(&context, Arc::default()), String::new());
        let _ = client.write_all(&request).await;
        let read = timeout(Duration::from_secs(15), client.read_to_string(&mut response));
        read.await.expect("closed in time").expect("text");
        assert!(response.starts_with(start) && response.ends_with(end), "{start}: {response}");
    }
}

#[tokio::test(start_paused = true)]
async fn grpc_connections_outlive_wrong_calls_and_idle_hours_but_not_the_agent() {
    let context = context();
    let mut client = connect_http2(&context, Arc::default()).await;
    for (request, status) in [
        (framed(0, &[0; BYTES_MAX + 1]), "8"),
        (framed(0, b"cut")[..6].to_vec(), "13"),
        (framed(1, b"zipped"), "12"),
        (framed(7, b""), "13"),
        (Vec::new(), "13"),
    ] {
        assert_eq!(call(&mut client, &request).await, (status.to_owned(), Vec::new()));
    }
    sleep(Duration::from_secs(3_600)).await;
    assert_eq!(
        call(&mut client, &framed(0, b"ok")).await,
        ("0".to_owned(), framed(0, b"\n\x02ok"))
    );
}

#[tokio::test(start_paused = true)]
async fn stream_ends_as_unavailable_when_the_agent_stops() {
    let context = context();
    let mut client = connect_http2(&context, Arc::default()).await;
    let (response, _request) = client.send_request(call_head("/push"), false).expect("open");
    let mut body = response.await.expect("headers").into_body();
    let (stopped, trailers) =
        tokio::join!(context.tasks.stop_and_wait(Duration::from_secs(4)), body.trailers());
    assert_eq!(trailers.expect("no reset").expect("trailers")["grpc-status"], "14");
    assert!(stopped.unfinished.is_empty());
}

#[tokio::test(start_paused = true)]
async fn stream_that_is_not_read_fills_its_queue_and_ends_with_its_call() {
    let (context, echo) = (context(), Arc::new(Echo::default()));
    let mut client = connect_http2(&context, Arc::clone(&echo)).await;
    let (response, request) = client.send_request(call_head("/push"), false).expect("open");
    let response = response.await.expect("the headers come before any message");
    let sender = rt::lock(&echo.0).take().expect("a stream");
    let (message, mut sent) = (EncodedMessage::encode(&vec![0_u8; 10_000]), 0);
    while timeout(Duration::from_secs(1), sender.send(Ok(message.clone()))).await.is_ok() {
        sent += 1;
        assert!(sent < 30, "the queue has no limit");
    }
    drop((request, response));
    timeout(Duration::from_secs(1), sender.closed()).await.expect("the stream is dropped");
}

#[tokio::test(start_paused = true)]
async fn unread_responses_have_a_budget_and_end_their_connection() {
    let context = context();
    let mut client = connect_http2(&context, Arc::default()).await;
    let mut unread = Vec::new();
    for number in 0..8 {
        let (response, _) = client.send_request(call_head("/large"), true).expect("open");
        let response = response.await.expect("headers");
        assert_eq!(grpc_status(&response), (number == 7).then_some(&b"14"[..]));
        unread.push(response);
    }
    let (same, other) =
        (connection(&context), ClientConnection::new(&context, ([127, 0, 0, 2], 1).into(), None));
    sleep(Duration::from_secs(29)).await;
    assert!(
        !same.outgoing.admits(1 << 20)
            && same.outgoing.admits(1 << 16)
            && other.outgoing.admits(1 << 20)
    );
    sleep(Duration::from_secs(12)).await;
    assert!(same.outgoing.admits(1 << 20) && client.ready().await.is_err());
}

fn grpc_status<B>(response: &::http::Response<B>) -> Option<&[u8]> {
    response.headers().get("grpc-status").map(|code| code.as_bytes())
}

#[tokio::test(start_paused = true)]
async fn without_room_a_stream_goes_on_as_slowly_as_its_client_reads() {
    let (context, echo) = (context(), Arc::new(Echo::default()));
    let _all = connection(&context).outgoing.charge(1 << 30);
    let mut client = connect_http2(&context, Arc::clone(&echo)).await;
    let (response, _request) = client.send_request(call_head("/push"), false).expect("open");
    let mut body = response.await.expect("headers").into_body();
    let sender = rt::lock(&echo.0).take().expect("a stream");
    for _ in 0..3 {
        sender.try_send(Ok(EncodedMessage::encode(&Bytes::from(vec![0; 1 << 20])))).expect("room");
    }
    drop(sender);
    let mut bytes = 0;
    while let Some(part) = body.data().await {
        let length = part.unwrap_or_else(|error| panic!("after {bytes} bytes: {error}")).len();
        bytes += length;
        sleep(Duration::from_micros(50) * length as u32).await;
        body.flow_control().release_capacity(length).expect("open");
    }
    assert!(bytes > 3 << 20);
}

#[tokio::test(start_paused = true)]
async fn unfinished_requests_have_a_budget() {
    use futures_util::{FutureExt as _, StreamExt as _};
    const MOST: usize = 4 << 20;
    let context = context();
    let start = || Bytes::from(framed(0, &vec![0; MOST])).split_to(2 << 20);
    let request = |body| HttpRequest::new(&context, Request::new(body), connection(&context));
    let unfinished = || {
        request(Body::from_stream(
            stream::iter([std::io::Result::Ok(start())]).chain(stream::pending()),
        ))
    };
    let _others = connection(&context).incoming.charge(125 << 20);
    let (mut form, mut call) = (unfinished(), MessageReader::new(&mut unfinished(), MOST));
    let mut form = Box::pin(form.read_body(MOST));
    assert!(form.as_mut().now_or_never().is_none() && call.next_message().now_or_never().is_none());

    assert_eq!(request(start().into()).read_body(MOST).await, Err(http::BodyError::Busy));
    let refused = grpc::read_message(&mut unfinished(), MOST).await;
    assert_eq!(refused.map_err(|status| status.code), Err(GrpcCode::ResourceExhausted));
    drop(form);
    assert!(request(start().into()).read_body(MOST).await.is_ok());
}

#[tokio::test(start_paused = true)]
async fn a_body_counts_with_its_plain_size_until_its_handler_ends() {
    let (context, plain) = (context(), vec![0; 1 << 20]);
    let request = |body: Bytes| {
        let request = Request::post("/").header("content-encoding", "gzip").body(body.into());
        HttpRequest::new(&context, request.expect("valid"), connection(&context))
    };
    let (form, call) = (|| request(http::gzip(&plain)), || request(framed(0, &plain).into()));
    let _others = connection(&context).incoming.charge(126 << 20);
    let mut running = (form(), call());
    assert!(running.0.read_body(1 << 20).await.is_ok());
    assert!(grpc::read_message(&mut running.1, 1 << 20).await.is_ok());
    assert_eq!(form().read_body(1 << 20).await.err(), Some(http::BodyError::Busy));
    assert!(grpc::read_message(&mut call(), 1 << 20).await.is_err());
    drop(running);
    assert!(form().read_body(1 << 20).await.is_ok());
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]
    #[test]
    fn messages_are_the_same_however_their_bytes_are_split(
        messages in prop::collection::vec(prop::collection::vec(any::<u8>(), 0..BYTES_MAX), 0..5),
        size in 1..300_usize,
        garbage in prop::collection::vec(any::<u8>(), 0..9),
    ) {
        let frame = |message: &Vec<u8>| match message.len() < 20 {
            true => framed(1, &http::gzip(message)),
            false => framed(0, message),
        };
        let bytes = [messages.iter().flat_map(frame).collect(), garbage.clone()].concat();
        let parts: Vec<Result<_, std::io::Error>> = bytes.chunks(size).map(|it| Ok(it.to_vec())).collect();
        let request = Request::post("/").header("grpc-encoding", "gzip");
        let request = request.body(Body::from_stream(stream::iter(parts))).expect("valid");
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build();
        runtime.expect("a runtime").block_on(async {
            let context = context();
            let mut request = HttpRequest::new(&context, request, connection(&context));
            let mut reader = MessageReader::new(&mut request, BYTES_MAX);
            for message in messages {
                assert_eq!(reader.next_message().await, Ok(Some(message.into())));
            }
            let end = reader.next_message().await.map_err(|status| status.code);
            match garbage.len() {
                0 => assert_eq!(end, Ok(None)),
                1..5 => assert_eq!(end, Err(GrpcCode::Internal)),
                _ => assert_ne!(end, Ok(None)),
            }
        });
    }
}

#[tokio::test(start_paused = true)]
async fn only_a_client_that_repeats_its_poll_is_slowed_down() {
    let context = context();
    let (connection, start) = (connection(&context), Instant::now());
    for poll in (0..100).chain([7; 5]) {
        connection.pace(&context, &[poll]).await;
    }
    assert_eq!(start.elapsed(), Duration::ZERO);
    connection.pace(&context, &[7]).await;
    assert_eq!(start.elapsed().as_secs(), 2);
}

#[tokio::test]
async fn long_polls_leave_connections_for_other_requests() {
    let context = context();
    context.agent.connections.set_per_address_max(32);
    let sender = context.sender(None, None);
    let poll = || connection(&context).admit_long_poll(&context, &sender).ok();
    let mut polls: Vec<_> = std::iter::from_fn(poll).collect();
    assert_eq!(polls.len(), 30);

    polls.pop();
    assert!(poll().is_some());
}

/// Returns servers on which the file `changing` has the release in `number`, and others release 1.
fn servers_with_files(number: &Arc<AtomicU64>) -> FakeServers {
    let number = Arc::clone(number);
    FakeServers::new(move |request| {
        let Op::AppConfig(op) = &request.op else { return Err(RpcError::NoLeader) };
        let AppOp::Read { read: AppRead::File(id), .. } = &**op else {
            return Err(RpcError::NoLeader);
        };
        let number = match &*id.name {
            "changing" => number.load(Ordering::Relaxed),
            _ => 1,
        };
        let meta = Meta::new(LogIndex(10 * number), request.consistency);
        Ok(Reply { meta, body: AppReply::File(Some(file_at(id, number))).into() })
    })
}

#[tokio::test(start_paused = true)]
async fn watch_reports_nothing_about_a_removed_file() {
    let number = Arc::new(AtomicU64::new(1));
    let servers = servers_with_files(&number);
    let context = context_with(&servers);
    let client = context.file_client(&context.sender(None, None), AppClient::default());
    let mut watch = FileWatch::new(&context.agent.cluster.files, client);
    let file = AppFileIdV1::new("shop", "changing");
    watch.add(file.clone());
    assert_eq!(watch.next_answer().await.0, file);
    watch.remove(&file);
    number.store(2, Ordering::Relaxed);
    servers.notify();
    assert!(timeout(Duration::from_secs(1), watch.next_answer()).await.is_err());
    assert_eq!(context.agent.cluster.view.subscribed(), 0);
}

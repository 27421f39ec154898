//! The fixed responses of the baseline in each protocol. They are about as long as Muster's.

use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use adapter::grpc::{EncodedMessage, unary};
use adapter::http::ConnectionTask;
use axum::Router;
use axum::routing::get;
use bytes::Bytes;
use http_body_util::BodyExt as _;
use hyper::Request;
use hyper::body::Incoming;
use hyper::header::CONTENT_TYPE;
use hyper::server::conn::{http1, http2};
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use hyper_util::service::TowerToHyperService;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpStream, UdpSocket};
use zookeeper_core::codec::{ConnectResponse, Reply, Response, Stat};

use crate::clients::client::VALUE_BYTES;
use crate::measurements::dns;

/// How long a request for `/sleep` waits. The benchmark uses such requests in place of blocking queries.
const SLEEP: Duration = Duration::from_secs(600);

/// The size of a gRPC response in bytes, by a word at the beginning of its request. The last entry is for
/// all other requests.
const GRPC_SIZES: [(&str, usize); 3] = [("ConfigQuery", 4_400), ("ServiceQuery", 4_000), ("", 320)];

/// Size of a DNS response, in bytes.
const DNS_BYTES: usize = 300;

pub(super) fn router() -> Router {
    // This is Consul's response for a key with a value of 256 bytes.
    let answer = Bytes::from(format!("[{{\"Value\":\"{}\"}}]", "x".repeat(410)));
    Router::new()
        .route("/sleep", get(async || tokio::time::sleep(SLEEP).await))
        .fallback(async move || ([(CONTENT_TYPE, "application/json")], answer))
}

pub(super) async fn http(stream: TcpStream, router: Router) -> hyper::Result<()> {
    let service = TowerToHyperService::new(router);
    http1::Builder::new().serve_connection(TokioIo::new(stream), service).await
}

/// Answers the first message of each call. The task of the connection works as in Muster.
pub(super) async fn grpc(stream: TcpStream) -> io::Result<()> {
    let message =
        |bytes: usize| EncodedMessage::encode(&format!("{:bytes$}", r#""resultCode":200"#));
    let messages = Arc::new(GRPC_SIZES.map(|(word, bytes)| (word, message(bytes))));
    let service = service_fn(move |mut request: Request<Incoming>| {
        let messages = Arc::clone(&messages);
        async move {
            let frame = request.body_mut().frame().await.transpose()?;
            let bytes = frame.and_then(|it| it.into_data().ok()).unwrap_or_default();
            let start = String::from_utf8_lossy(bytes.get(9..24).unwrap_or_default());
            let found = messages.iter().find(|(word, _)| start.contains(word));
            hyper::Result::Ok(unary(Ok(found.expect("the last one").1.clone())))
        }
    });
    let mut task = ConnectionTask::new(stream);
    let (executor, socket) = task.parts();
    let mut builder = http2::Builder::new(executor);
    task.run(pin!(builder.auto_date_header(false).serve_connection(socket, service))).await
}

/// Opens a session, and answers each further request as if it were `getData`. The client sends one
/// request at a time, and in one piece.
pub(super) async fn zookeeper(mut stream: TcpStream) -> io::Result<()> {
    let (mut request, mut session, mut reply) = (vec![0; 1_024], Vec::new(), Vec::new());
    ConnectResponse {
        timeout_ms: i32::MAX,
        session_id: 1,
        password: Bytes::new(),
        read_only: None,
    }
    .encode(&mut session);
    let data = Response::Data(Some(vec![0; VALUE_BYTES].into()), Stat::default());
    Reply { xid: 1, zxid: 1, result: Ok(data) }.encode(&mut reply);
    let mut next = &session;
    while stream.read(&mut request).await? > 0 {
        stream.write_all(next).await?;
        next = &reply;
    }
    Ok(())
}

/// Returns each query with the number of records that the client expects.
pub(super) async fn dns(socket: UdpSocket) -> io::Result<()> {
    let mut message = [0; DNS_BYTES];
    loop {
        let (_, client) = socket.recv_from(&mut message).await?;
        message[7] = dns::SIZE.instances as u8;
        socket.send_to(&message, client).await?;
    }
}

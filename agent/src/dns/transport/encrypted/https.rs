//! DNS over HTTPS (RFC 8484), with HTTP/2 and HTTP/1.1.

use std::io;
use std::net::IpAddr;
use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use bytes::Bytes;
use hickory_proto::op::Message;
use http::header::{self, HeaderValue};
use http::{Method, Request, Response, StatusCode};
use http_body_util::{BodyExt as _, Full, LengthLimitError, Limited};
use hyper::body::Incoming;
use hyper::server::conn::{http1, http2};
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use percent_encoding::percent_decode_str;
use rt::Tasks;
use rustls::ServerConfig;
use tokio::net::TcpStream;
use tokio::sync::{Notify, Semaphore, mpsc, oneshot};
use tokio::time::timeout;
use tokio_rustls::TlsAcceptor;

use super::certificate::CurrentCertificate;
use super::front::EncryptedClient;
use super::{EncryptedProtocol, EncryptedQuery, IDLE_TIME};

const PATH: &str = "/dns-query";
const MEDIA_TYPE: &str = "application/dns-message";

/// Name of HTTP/1.1 in the TLS handshake. Clients that name no protocol must use HTTP/2.
const HTTP_1: &[u8] = b"http/1.1";

/// Maximum size of the head of a request, and also of its body, in bytes. Queries have a few hundred
/// bytes.
const REQUEST_BYTES_MAX: u16 = 16 << 10;

/// Maximum number of unanswered requests on one connection.
const STREAMS_MAX: u32 = 128;

/// Maximum number of unanswered requests of all clients. Further requests get the status 503.
const REQUESTS_MAX: usize = 4_096;

/// Serves the connections of all clients.
pub(super) struct HttpsServer {
    acceptor: TlsAcceptor,
    queries: mpsc::Sender<EncryptedQuery>,
    requests: Semaphore,
    received: metrics::Counter,
    tasks: Tasks,
}

/// Runs each HTTP/2 stream as a task of the agent.
#[derive(Clone)]
struct StreamExecutor(Tasks);

impl<F: Future<Output = ()> + Send + 'static> hyper::rt::Executor<F> for StreamExecutor {
    fn execute(&self, future: F) {
        self.0.spawn_until_stop("dns-answer", future);
    }
}

impl HttpsServer {
    pub(super) fn new(
        certificate: CurrentCertificate,
        queries: mpsc::Sender<EncryptedQuery>,
        tasks: Tasks,
    ) -> Result<Arc<Self>, rustls::Error> {
        let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
        let mut config = ServerConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()?
            .with_no_client_auth()
            .with_cert_resolver(Arc::new(certificate));
        config.alpn_protocols = vec![b"h2".to_vec(), HTTP_1.to_vec()];
        Ok(Arc::new(Self {
            acceptor: TlsAcceptor::from(Arc::new(config)),
            queries,
            requests: Semaphore::new(REQUESTS_MAX),
            received: metrics::counter!("muster.dns.questions", "network" => EncryptedProtocol::Https.label()),
            tasks,
        }))
    }

    /// Serves a connection until the client ends it, or until it has been idle for [`IDLE_TIME`].
    pub(super) async fn serve(self: Arc<Self>, stream: TcpStream, from: IpAddr) -> io::Result<()> {
        stream.set_nodelay(true)?;
        let stream = timeout(IDLE_TIME, self.acceptor.accept(stream)).await??;
        let is_http_1 = stream.get_ref().1.alpn_protocol() == Some(HTTP_1);
        let (client, answered) = (EncryptedClient::new(from), Arc::new(Notify::new()));
        let executor = StreamExecutor(self.tasks.clone());
        let shared = (self, Arc::clone(&client), Arc::clone(&answered));
        let service = service_fn(move |request| {
            let (server, client, answered) = shared.clone();
            async move {
                let _unanswered = client.begin();
                let answer = server.answer(request, client.address).await;
                answered.notify_one();
                Ok::<_, !>(answer.map_or_else(refusal, success))
            }
        });
        let stream = TokioIo::new(stream);
        let serving = async move {
            if is_http_1 {
                let mut builder = http1::Builder::new();
                builder.header_read_timeout(None).half_close(true);
                builder.max_buf_size(REQUEST_BYTES_MAX.into());
                return builder.serve_connection(stream, service).await;
            }
            let mut builder = http2::Builder::new(executor);
            builder.max_concurrent_streams(STREAMS_MAX);
            builder.max_header_list_size(REQUEST_BYTES_MAX.into());
            builder.initial_connection_window_size(u32::from(u16::MAX));
            builder.serve_connection(stream, service).await
        };
        let idle = async {
            while timeout(IDLE_TIME, answered.notified()).await.is_ok() || client.waits() {}
        };
        tokio::select! {
            ended = serving => ended.map_err(io::Error::other),
            () = idle => Err(io::ErrorKind::TimedOut.into()),
        }
    }

    /// Returns the DNS response to a request, or the status with which the request is refused.
    async fn answer(
        &self,
        request: Request<Incoming>,
        address: IpAddr,
    ) -> Result<Vec<u8>, StatusCode> {
        let busy = StatusCode::SERVICE_UNAVAILABLE;
        let _permit = self.requests.try_acquire().map_err(|_| busy)?;
        let packet = packet(request).await?;
        let (answer, answered) = oneshot::channel();
        self.queries.try_send(EncryptedQuery { packet, address, answer }).map_err(|_| busy)?;
        self.received.increment(1);
        // A packet that is not a query has no answer.
        answered.await.ok().filter(|answer| !answer.is_empty()).ok_or(StatusCode::BAD_REQUEST)
    }
}

/// Returns the DNS query in a request. The header `Accept` is ignored, because every client must
/// understand [`MEDIA_TYPE`] (RFC 8484 §4.1).
async fn packet(request: Request<Incoming>) -> Result<Vec<u8>, StatusCode> {
    if request.uri().path() != PATH {
        return Err(StatusCode::NOT_FOUND);
    }
    if request.method() == Method::GET {
        let mut params = request.uri().query().unwrap_or_default().split('&');
        let text = params.find_map(|param| param.strip_prefix("dns=")).unwrap_or_default();
        let text = percent_decode_str(text).decode_utf8_lossy();
        let packet = URL_SAFE_NO_PAD.decode(text.trim_end_matches('='));
        return packet.map_err(|_| StatusCode::BAD_REQUEST);
    }
    if request.method() != Method::POST {
        return Err(StatusCode::METHOD_NOT_ALLOWED);
    }
    let label = request.headers().get(header::CONTENT_TYPE).and_then(|value| value.to_str().ok());
    let media_type = label.and_then(|label| label.split(';').next()).unwrap_or_default();
    if !media_type.trim().eq_ignore_ascii_case(MEDIA_TYPE) {
        return Err(StatusCode::UNSUPPORTED_MEDIA_TYPE);
    }
    let body = Limited::new(request.into_body(), REQUEST_BYTES_MAX.into()).collect();
    match timeout(IDLE_TIME, body).await {
        Ok(Ok(body)) => Ok(body.to_bytes().to_vec()),
        Ok(Err(error)) if error.is::<LengthLimitError>() => Err(StatusCode::PAYLOAD_TOO_LARGE),
        Ok(Err(_)) => Err(StatusCode::BAD_REQUEST),
        Err(_) => Err(StatusCode::REQUEST_TIMEOUT),
    }
}

/// Wraps a DNS response. HTTP caches may keep it for its shortest TTL (RFC 8484 §5.1).
fn success(answer: Vec<u8>) -> Response<Full<Bytes>> {
    let ttl = Message::from_vec(&answer).ok().and_then(|message| {
        message.answers.iter().chain(&message.authorities).map(|record| record.ttl).min()
    });
    let mut response = Response::new(Full::from(answer));
    let headers = response.headers_mut();
    headers.insert(header::CONTENT_TYPE, HeaderValue::from_static(MEDIA_TYPE));
    if let Ok(value) = HeaderValue::try_from(format!("max-age={}", ttl.unwrap_or(0))) {
        headers.insert(header::CACHE_CONTROL, value);
    }
    response
}

fn refusal(status: StatusCode) -> Response<Full<Bytes>> {
    let mut response = Response::new(Full::default());
    *response.status_mut() = status;
    if status == StatusCode::METHOD_NOT_ALLOWED {
        response.headers_mut().insert(header::ALLOW, HeaderValue::from_static("GET, POST"));
    }
    response
}

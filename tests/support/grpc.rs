//! A small gRPC client for tests and benchmarks. It needs tokio's runtime.

use std::fmt::Display;
use std::io::Read as _;

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use flate2::bufread::GzDecoder;
use h2::client::{ResponseFuture, SendRequest};
use h2::{RecvStream, SendStream};
use hyper::{HeaderMap, Request};
use percent_encoding::percent_decode;
use prost::Message;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpStream, ToSocketAddrs};
use tokio::task::AbortHandle;

/// Size of the prefix of a message: a flag for compression, and the length.
const PREFIX_BYTES: usize = 5;

/// The status of a failed call. A broken connection or stream has the code 14, `UNAVAILABLE`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GrpcError {
    pub code: u32,
    pub message: String,
}

impl GrpcError {
    fn broken(cause: impl Display) -> Self {
        Self { code: 14, message: cause.to_string() }
    }
}

impl From<GrpcError> for String {
    fn from(error: GrpcError) -> Self {
        format!("gRPC status {}: {}", error.code, error.message)
    }
}

/// One connection. Clones share it, and it ends when they and all calls are dropped.
#[derive(Debug, Clone)]
pub struct GrpcClient {
    requests: SendRequest<Bytes>,
    metadata: Vec<(&'static str, String)>,
    task: AbortHandle,
}

impl GrpcClient {
    pub async fn connect(address: impl ToSocketAddrs) -> Result<Self, GrpcError> {
        let stream = TcpStream::connect(address).await.map_err(GrpcError::broken)?;
        stream.set_nodelay(true).map_err(GrpcError::broken)?;
        Self::over(stream).await
    }

    /// Uses an open connection, such as one with TLS.
    pub async fn over(
        stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
    ) -> Result<Self, GrpcError> {
        let handshake = h2::client::Builder::new()
            .initial_window_size(4 << 20)
            .initial_connection_window_size(64 << 20)
            .handshake(stream);
        let (requests, connection) = handshake.await.map_err(GrpcError::broken)?;
        #[expect(clippy::disallowed_methods, reason = "the task ends with its connection")]
        let task = tokio::spawn(connection).abort_handle();
        Ok(Self { requests, metadata: Vec::new(), task })
    }

    /// Returns a client on the same connection that also sends this metadata.
    pub fn with(&self, name: &'static str, value: &str) -> Self {
        let mut client = self.clone();
        client.metadata.push((name, value.to_owned()));
        client
    }

    /// Closes the socket at once, as a killed program does.
    pub fn disconnect(&self) {
        self.task.abort();
    }

    /// Makes a unary call. `path` is `/SERVICE/METHOD`.
    pub async fn call<R: Message + Default>(
        &self,
        path: &str,
        request: &impl Message,
    ) -> Result<R, GrpcError> {
        R::decode(self.call_bytes(path, &request.encode_to_vec()).await?).map_err(GrpcError::broken)
    }

    /// Makes a unary call with an encoded message.
    pub async fn call_bytes(&self, path: &str, request: &[u8]) -> Result<Bytes, GrpcError> {
        let (mut sender, mut receiver) = self.open(path).await?;
        // If the server has refused the call already, its status says more than this error.
        let _ = sender.0.send_data(framed(request), true);
        let response = receiver.next_bytes().await?;
        while receiver.next_bytes().await?.is_some() {}
        response.ok_or_else(|| GrpcError::broken("the response has no message"))
    }

    /// Begins a streaming call. It is cancelled when both halves are dropped.
    pub async fn open(&self, path: &str) -> Result<(GrpcSender, GrpcReceiver), GrpcError> {
        let mut head = Request::post(format!("http://localhost{path}"))
            .header("content-type", "application/grpc")
            .header("te", "trailers");
        for (name, value) in &self.metadata {
            head = head.header(*name, value);
        }
        let head = head.body(()).map_err(GrpcError::broken)?;
        let mut requests = self.requests.clone().ready().await.map_err(GrpcError::broken)?;
        let (response, body) = requests.send_request(head, false).map_err(GrpcError::broken)?;
        let received = BytesMut::new();
        Ok((GrpcSender(body), GrpcReceiver { response, body: None, received, total_bytes: 0 }))
    }
}

/// Sends the messages of a call. It never waits, and buffers what the server does not read.
#[derive(Debug)]
pub struct GrpcSender(SendStream<Bytes>);

impl GrpcSender {
    pub fn send(&mut self, message: &impl Message) -> Result<(), GrpcError> {
        self.send_raw(framed(&message.encode_to_vec()))
    }

    /// Sends bytes as they are, without a prefix.
    pub fn send_raw(&mut self, bytes: Bytes) -> Result<(), GrpcError> {
        self.0.send_data(bytes, false).map_err(GrpcError::broken)
    }

    /// Ends the client's side of the call.
    pub fn finish(&mut self) -> Result<(), GrpcError> {
        self.0.send_data(Bytes::new(), true).map_err(GrpcError::broken)
    }
}

/// Receives the messages of a call.
#[derive(Debug)]
pub struct GrpcReceiver {
    response: ResponseFuture,
    /// The headers and the body, once the response has begun.
    body: Option<(HeaderMap, RecvStream)>,
    received: BytesMut,
    total_bytes: u64,
}

impl GrpcReceiver {
    /// Returns the size of all messages so far, as they were sent.
    pub fn total_bytes(&self) -> u64 {
        self.total_bytes
    }

    /// Returns the next message, or `None` if the call has ended with `OK`.
    pub async fn next<R: Message + Default>(&mut self) -> Result<Option<R>, GrpcError> {
        self.next_bytes().await?.map(R::decode).transpose().map_err(GrpcError::broken)
    }

    /// Like [`GrpcReceiver::next`], without decoding. Cancelling either loses nothing.
    pub async fn next_bytes(&mut self) -> Result<Option<Bytes>, GrpcError> {
        if self.body.is_none() {
            let (head, body) = (&mut self.response).await.map_err(GrpcError::broken)?.into_parts();
            self.body = Some((head.headers, body));
        }
        let (headers, body) = self.body.as_mut().expect("set above");
        loop {
            if let Some([flag, length @ ..]) = self.received.first_chunk::<PREFIX_BYTES>().copied()
                && let length = u32::from_be_bytes(length) as usize
                && self.received.len() >= PREFIX_BYTES + length
            {
                self.received.advance(PREFIX_BYTES);
                self.total_bytes += (PREFIX_BYTES + length) as u64;
                let message = self.received.split_to(length).freeze();
                return if flag == 0 { Ok(message) } else { unzipped(headers, &message) }.map(Some);
            }
            // A response without messages has its status in the headers.
            if headers.contains_key("grpc-status") {
                return status(headers).map(|()| None);
            }
            match body.data().await.transpose().map_err(GrpcError::broken)? {
                Some(part) => {
                    let _ = body.flow_control().release_capacity(part.len());
                    self.received.extend_from_slice(&part);
                }
                None => {
                    let trailers = body.trailers().await.map_err(GrpcError::broken)?;
                    *headers = trailers.unwrap_or_default();
                    return status(headers).map(|()| None);
                }
            }
        }
    }
}

/// Returns an encoded message with its prefix.
pub fn framed(message: &[u8]) -> Bytes {
    let mut framed = Vec::with_capacity(PREFIX_BYTES + message.len());
    framed.put_u8(0);
    framed.put_u32(u32::try_from(message.len()).expect("at most 4 GiB"));
    framed.extend_from_slice(message);
    framed.into()
}

fn unzipped(headers: &HeaderMap, message: &[u8]) -> Result<Bytes, GrpcError> {
    if headers.get("grpc-encoding").is_none_or(|encoding| encoding != "gzip") {
        return Err(GrpcError::broken("a message is compressed, but gzip was not announced"));
    }
    let mut plain = Vec::new();
    GzDecoder::new(message).read_to_end(&mut plain).map_err(GrpcError::broken)?;
    Ok(plain.into())
}

fn status(headers: &HeaderMap) -> Result<(), GrpcError> {
    let text = |name: &str| {
        let value = headers.get(name).map_or(&[][..], |value| value.as_bytes());
        percent_decode(value).decode_utf8_lossy().into_owned()
    };
    match text("grpc-status").parse() {
        Ok(0) => Ok(()),
        Ok(code) => Err(GrpcError { code, message: text("grpc-message") }),
        Err(_) => Err(GrpcError::broken("the response has no status")),
    }
}

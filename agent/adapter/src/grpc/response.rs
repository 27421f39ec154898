//! Encodes messages, and creates responses.

use std::pin::Pin;
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll, ready};

use axum::body::Body;
use bytes::Bytes;
use futures_util::stream::{self, BoxStream};
use futures_util::{FutureExt as _, Stream, StreamExt as _, TryStreamExt as _};
use http::{HeaderMap, HeaderValue, StatusCode};
use hyper::body::{Frame, SizeHint};

use super::status::STATUS;
use super::{GrpcCode, GrpcStatus};
use crate::ClientConnection;
use crate::http::{HttpRequest, HttpResponse, gzip, response};

/// Size of the prefix of a message: a flag for compression, and the length.
pub(super) const PREFIX_BYTES: usize = 5;

/// Size in bytes from which a list is compressed.
const COMPRESS_FROM: usize = 2 << 10;

/// The end of a stream whose connection the agent closes.
const CLOSING: GrpcStatus =
    GrpcStatus::fixed(GrpcCode::Unavailable, "the agent is closing this connection");

/// An encoded message with its prefix. Clones share the bytes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EncodedMessage {
    framed: Bytes,
    /// The same with gzip, which the first client that accepts it makes for all. `None` if the message
    /// is always sent as it is.
    compressed: Option<Arc<OnceLock<Bytes>>>,
}

impl EncodedMessage {
    /// Encodes a message of Protocol Buffers.
    pub fn encode(message: &impl prost::Message) -> Self {
        let length = message.encoded_len();
        let mut framed = Vec::with_capacity(PREFIX_BYTES + length);
        framed.push(0);
        framed.extend(u32::try_from(length).unwrap_or(u32::MAX).to_be_bytes());
        // A vector grows as needed, so this cannot fail.
        let _ = message.encode(&mut framed);
        Self { framed: framed.into(), compressed: None }
    }

    /// Has a long message compressed on the streams of [`streaming_lists`].
    #[must_use]
    pub fn compressible(self) -> Self {
        Self { compressed: (self.framed.len() >= COMPRESS_FROM).then(Arc::default), ..self }
    }

    /// Returns the encoded message without its prefix.
    pub fn payload(&self) -> &[u8] {
        self.framed.get(PREFIX_BYTES..).unwrap_or_default()
    }

    fn with_gzip(self) -> Self {
        let Some(compressed) = &self.compressed else { return self };
        let compress = || {
            let payload = gzip(self.payload());
            let length = u32::try_from(payload.len()).unwrap_or(u32::MAX).to_be_bytes();
            [&[1], &length[..], &payload[..]].concat().into()
        };
        Self { framed: compressed.get_or_init(compress).clone(), compressed: None }
    }
}

/// Creates the response to a unary call, or the error for any call.
pub fn unary(result: Result<EncodedMessage, GrpcStatus>) -> HttpResponse {
    match result {
        Ok(message) => grpc_response(Body::new(MessageBody::Single(message.framed))),
        Err(status) => {
            let mut response = grpc_response(Body::empty());
            status.write(response.headers_mut());
            response
        }
    }
}

/// Creates a response with the messages of a stream, up to its end or its first error.
///
/// If the connection is closed, or the agent stops, the response ends with `UNAVAILABLE`. A stream
/// should itself end without an error only after the client has ended its side: some clients do not
/// reconnect after `OK`.
///
/// The stream is only polled while the client reads, so it needs no queue and no task. It is dropped
/// when the client has gone.
pub fn streaming(
    connection: Arc<ClientConnection>,
    messages: impl Stream<Item = Result<EncodedMessage, GrpcStatus>> + Send + 'static,
) -> HttpResponse {
    let mut messages = Box::pin(messages);
    let mut closing =
        rt::only_when_woken(Box::pin(async move { connection.closing().await })).boxed();
    let messages = stream::poll_fn(move |cx| match messages.poll_next_unpin(cx) {
        Poll::Pending => closing.poll_unpin(cx).map(|()| Some(Err(CLOSING))),
        next => next,
    });
    grpc_response(Body::new(MessageBody::Stream(messages.boxed())))
}

/// Like [`streaming`], but [compressible](EncodedMessage::compressible) messages are sent with gzip if the
/// client accepts that.
pub fn streaming_lists(
    request: &HttpRequest,
    messages: impl Stream<Item = Result<EncodedMessage, GrpcStatus>> + Send + 'static,
) -> HttpResponse {
    let (connection, accepted) =
        (Arc::clone(&request.connection), request.header("grpc-accept-encoding"));
    if !accepted.unwrap_or_default().split(',').any(|name| name.trim() == "gzip") {
        return streaming(connection, messages);
    }
    let counter = metrics::counter!("muster.grpc.compressed");
    let compress = move |message: EncodedMessage| {
        counter.increment(message.compressed.is_some().into());
        message.with_gzip()
    };
    let mut response = streaming(connection, messages.map_ok(compress));
    response.headers_mut().insert("grpc-encoding", HeaderValue::from_static("gzip"));
    response
}

fn grpc_response(body: Body) -> HttpResponse {
    response(StatusCode::OK, "application/grpc", body)
}

/// Whether a response has the status `INTERNAL` or `UNAVAILABLE` in its headers.
pub(crate) fn is_server_error(response: &HttpResponse) -> bool {
    response.headers().get(STATUS).is_some_and(|code| matches!(code.as_bytes(), b"13" | b"14"))
}

/// The messages of a response, followed by the trailers.
enum MessageBody {
    Single(Bytes),
    Stream(BoxStream<'static, Result<EncodedMessage, GrpcStatus>>),
    /// The single message has been taken.
    Trailers,
    Ended,
}

impl hyper::body::Body for MessageBody {
    type Data = Bytes;
    type Error = !;

    fn size_hint(&self) -> SizeHint {
        // With an upper bound, hyper would send the header Content-Length.
        let mut hint = SizeHint::new();
        if let Self::Single(message) = self {
            hint.set_lower(message.len() as u64);
        }
        hint
    }

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, !>>> {
        let status = match &mut *self {
            Self::Single(message) => {
                let frame = Frame::data(std::mem::take(message));
                *self = Self::Trailers;
                return Poll::Ready(Some(Ok(frame)));
            }
            Self::Stream(messages) => match ready!(messages.poll_next_unpin(cx)) {
                Some(Ok(message)) => return Poll::Ready(Some(Ok(Frame::data(message.framed)))),
                Some(Err(status)) => status,
                None => GrpcStatus::OK,
            },
            Self::Trailers => GrpcStatus::OK,
            Self::Ended => return Poll::Ready(None),
        };
        *self = Self::Ended;
        let mut trailers = HeaderMap::new();
        status.write(&mut trailers);
        Poll::Ready(Some(Ok(Frame::trailers(trailers))))
    }
}

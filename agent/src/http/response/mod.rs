//! Successful responses of handlers. `finish` turns them, and errors, into HTTP responses. `parts`
//! produces large bodies while they are sent.

pub(super) mod finish;
pub(super) mod parts;

use std::sync::Arc;

use bytes::Bytes;
use futures_util::StreamExt as _;
use http::header::{HeaderName, HeaderValue};
use http::{HeaderMap, StatusCode};
use model::backend::ByteStream;
use model::rpc::Meta;
use tokio_util::sync::CancellationToken;

use self::parts::BodyParts;
use super::reads::watch_groups::FormattedBodies;

/// Number of headers for which a response has space from the start. Most responses have fewer.
const HEADERS: usize = 12;

/// Type of a body.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ContentType {
    /// Compact JSON. It is indented if the client asks for it.
    Json,
    /// Plain text.
    Text,
    /// The content type that the handler sets in its own headers.
    Custom,
}

/// A successful response of a handler: status, body and headers. The headers that every response
/// has are added later.
pub struct ApiResponse {
    pub(crate) status: StatusCode,
    pub(crate) content: ContentType,
    pub(crate) body: Bytes,
    /// Data that follows the body, and is sent while it is produced.
    pub(crate) stream: Option<ByteStream>,
    /// Whether `stream` only ends when the client disconnects or the agent stops.
    pub(crate) endless: bool,
    /// Parts that are sent instead of `body`, and their total size in bytes. Each part is encoded
    /// just before it is sent.
    pub(crate) parts: Option<(BodyParts, usize)>,
    pub(crate) headers: HeaderMap,
    /// Indented or compressed forms of the body that were already produced for other requests.
    /// `None` if this answer is not shared.
    pub(crate) forms: Option<Arc<FormattedBodies>>,
}

impl std::fmt::Debug for ApiResponse {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Self { status, content, body, stream, endless: _, parts, headers, forms: _ } = self;
        let streams = stream.is_some() || parts.is_some();
        write!(f, "ApiResponse {{ {status} {content:?} {body:?} {headers:?} streams: {streams} }}")
    }
}

impl ApiResponse {
    pub(super) fn new(status: StatusCode, content: ContentType, body: Bytes) -> Self {
        let headers = HeaderMap::with_capacity(HEADERS);
        Self {
            status,
            content,
            body,
            stream: None,
            endless: false,
            parts: None,
            headers,
            forms: None,
        }
    }

    /// 200 with compact JSON, already encoded.
    pub fn json(body: impl Into<Bytes>) -> Self {
        Self::new(StatusCode::OK, ContentType::Json, body.into())
    }

    /// 200 with an empty body.
    pub fn empty() -> Self {
        Self::new(StatusCode::OK, ContentType::Json, Bytes::new())
    }

    /// 200 with JSON `true` or `false`.
    pub fn bool(value: bool) -> Self {
        Self::json(Bytes::from_static(if value { b"true" } else { b"false" }))
    }

    /// 200 with plain text.
    pub fn text(body: impl Into<Bytes>) -> Self {
        Self::new(StatusCode::OK, ContentType::Text, body.into())
    }

    /// 200 with bytes of any other type.
    pub fn custom(body: impl Into<Bytes>, content_type: &'static str) -> Self {
        Self::new(StatusCode::OK, ContentType::Custom, body.into())
            .header(http::header::CONTENT_TYPE, HeaderValue::from_static(content_type))
    }

    /// 200 with a body of unknown length, which is sent while it is produced. If the stream ends
    /// with an error, the connection is closed, so that no client takes a partial body for a
    /// complete one.
    pub fn stream(body: ByteStream, content_type: &'static str) -> Self {
        Self { stream: Some(body), ..Self::custom(Bytes::new(), content_type) }
    }

    /// 200 with a body that has no end, such as the log of the agent. The client receives each part
    /// at once, even if the body is compressed.
    pub fn endless(body: ByteStream, content_type: &'static str) -> Self {
        Self { endless: true, ..Self::stream(body, content_type) }
    }

    /// 200 with an endless body that has one JSON object in each line.
    pub(crate) fn lines(body: ByteStream) -> Self {
        // The header asks nginx to pass on each line at once.
        let unbuffered = HeaderName::from_static("x-accel-buffering");
        Self::endless(body, "application/x-ndjson")
            .header(unbuffered, HeaderValue::from_static("no"))
    }

    /// Keeps `guard` until a streamed body has ended. Without such a body, drops it at once.
    pub(crate) fn holding(mut self, guard: Option<impl Send + 'static>) -> Self {
        if let Some(guard) = guard
            && let Some(body) = self.stream.take()
        {
            self.stream = Some(Box::pin(body.inspect(move |_| {
                let _held = &guard;
            })));
        }
        self
    }

    /// Ends an endless body when the agent stops, so that it does not delay the shutdown.
    pub(crate) fn until(mut self, stop: &CancellationToken) -> Self {
        if self.endless
            && let Some(body) = self.stream.take()
        {
            self.stream = Some(Box::pin(body.take_until(stop.clone().cancelled_owned())));
        }
        self
    }

    /// Ends an endless body as soon as `last_line` is ready, with this line.
    pub(crate) fn ending_with(
        mut self,
        last_line: impl Future<Output = Bytes> + Send + 'static,
    ) -> Self {
        if self.endless
            && let Some(body) = self.stream.take()
        {
            let running = Some((body, Box::pin(last_line)));
            self.stream = Some(Box::pin(futures_util::stream::unfold(running, |running| async {
                let (mut body, mut last_line) = running?;
                tokio::select! {
                    biased;
                    line = &mut last_line => Some((Ok(line), None)),
                    part = body.next() => Some((part?, Some((body, last_line)))),
                }
            })));
        }
        self
    }

    /// 200 with JSON of about `size` bytes. The JSON is encoded while it is sent, and it is never
    /// indented.
    pub(crate) fn json_parts(parts: BodyParts, size: usize) -> Self {
        Self { parts: Some((parts, size)), ..Self::json(Bytes::new()) }
    }

    /// Returns the status 404 with a text, as a response and not as an error, so that it can have
    /// the index with which the client waits for the object.
    pub(crate) fn not_found(text: impl Into<Bytes>) -> Self {
        Self::text(text).status(StatusCode::NOT_FOUND)
    }

    /// Adds a note in parentheses to the text of [`ApiResponse::not_found`]. An empty body stays empty.
    pub(crate) fn with_note(self, note: &str) -> Self {
        if self.content != ContentType::Text || self.body.is_empty() {
            return self;
        }
        let text = format!("{} ({note})", String::from_utf8_lossy(&self.body));
        Self { body: text.into(), forms: None, ..self }
    }

    /// 404 with an empty body and no content type: the object does not exist.
    pub fn missing() -> Self {
        Self::new(StatusCode::NOT_FOUND, ContentType::Custom, Bytes::new())
    }

    /// Sets the status.
    #[must_use]
    pub fn status(mut self, status: StatusCode) -> Self {
        self.status = status;
        self
    }

    /// Adds a header.
    #[must_use]
    pub fn header(mut self, name: HeaderName, value: HeaderValue) -> Self {
        self.headers.insert(name, value);
        self
    }

    /// Adds the header that tells the client that results were left out because its token lacks
    /// permissions.
    #[must_use]
    pub(crate) fn filtered(self) -> Self {
        const FILTERED: HeaderName = HeaderName::from_static("x-consul-results-filtered-by-acls");
        self.header(FILTERED, HeaderValue::from_static("true"))
    }

    /// Adds the header that says that the answer contains unhealthy instances, because too few are
    /// healthy (see [`model::catalog::protection`]).
    #[must_use]
    pub(crate) fn protected(self) -> Self {
        const PROTECTION: HeaderName = HeaderName::from_static("x-muster-protection");
        self.header(PROTECTION, HeaderValue::from_static("true"))
    }

    /// Adds the headers of a read: index, known leader, last contact, consistency.
    #[must_use]
    pub fn meta(mut self, meta: &Meta) -> Self {
        const INDEX: HeaderName = HeaderName::from_static("x-consul-index");
        const LEADER: HeaderName = HeaderName::from_static("x-consul-knownleader");
        const CONTACT: HeaderName = HeaderName::from_static("x-consul-lastcontact");
        const CONSISTENCY: HeaderName = HeaderName::from_static("x-consul-effective-consistency");
        const QUERY_BACKEND: HeaderName = HeaderName::from_static("x-consul-query-backend");
        // Never send index 0: a client that repeats its query with this index would get an answer
        // at once, again and again.
        self.headers.insert(INDEX, HeaderValue::from(meta.index.0.max(1)));
        let known = if meta.known_leader { "true" } else { "false" };
        self.headers.insert(LEADER, HeaderValue::from_static(known));
        // The leader's answers always contain 0. This common value needs no formatting.
        let contact = match meta.last_contact_ms {
            0 => HeaderValue::from_static("0"),
            ms => HeaderValue::from(ms),
        };
        self.headers.insert(CONTACT, contact);
        self.headers.insert(CONSISTENCY, HeaderValue::from_static(meta.consistency.label()));
        self.headers.insert(QUERY_BACKEND, HeaderValue::from_static("blocking-query"));
        if meta.filtered { self.filtered() } else { self }
    }
}

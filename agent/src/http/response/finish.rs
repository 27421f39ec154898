//! Turns an answer or an error into an HTTP response: content type, indentation, compression, and
//! the headers that all responses have.

use axum::body::Body;
use axum::response::Response;
use bytes::Bytes;
use futures_util::stream;
use http::header::{self, HeaderName, HeaderValue};
use http::{HeaderMap, Method, StatusCode};
use hyper::body::Body as _;
use model::api::json;
use model::backend::ByteStream;
use model::rpc::FailureKind;

use super::parts::{self, BodyParts};
use super::{ApiResponse, ContentType};
use crate::http::error::ApiError;

/// Shortest body that is compressed, in bytes.
const COMPRESS_FROM: usize = 1_400;

/// Longest body that is compressed at once, in bytes. A larger one would block other requests of
/// this thread for tens of milliseconds, so it is compressed while it is sent.
const COMPRESS_MAX: usize = 4 << 20;

/// Size in bytes above which a body is formatted away from the runtime's workers.
const LARGE_BYTES: usize = 1 << 20;

/// Format that the client wants for the body.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct BodyFormat {
    /// Indent JSON.
    pub(crate) pretty: bool,
    /// Indent JSON if the whole body is an object or an array.
    pub(crate) pretty_structures: bool,
    /// Compress the body if it is long enough.
    pub(crate) gzip: bool,
}

impl BodyFormat {
    /// Whether it takes more than about a millisecond to give an answer this format.
    pub(crate) fn is_slow_for(self, answer: &ApiResponse) -> bool {
        (self.pretty || self.pretty_structures || self.gzip) && answer.body.len() > LARGE_BYTES
    }
}

/// Converts an answer or an error to a response, without the headers that all responses have.
pub(crate) fn response(result: Result<ApiResponse, ApiError>, form: BodyFormat) -> Response {
    match result {
        Ok(answer) => success(answer, form),
        Err(error) => failure(&error),
    }
}

fn success(answer: ApiResponse, form: BodyFormat) -> Response {
    let ApiResponse { status, content, body, stream, endless, parts, headers, forms } = answer;
    let label = match content {
        ContentType::Json => Some("application/json"),
        ContentType::Text => Some("text/plain; charset=utf-8"),
        ContentType::Custom => None,
    };
    let json = content == ContentType::Json;
    let mut shaped = match &forms {
        Some(forms) => forms.shaped(form, || shape(body, json, form)),
        None => shape(body, json, form),
    };
    let large = parts.is_some() || shaped.body.len() > COMPRESS_MAX;
    let compress = form.gzip && !shaped.compressed && large;
    let parts = (compress || parts.is_some()).then(|| {
        let whole = shaped.body.clone();
        let make = move || {
            let plain = parts.map_or_else(|| parts::split(whole), |(parts, _)| parts);
            if compress { parts::compressed(plain) } else { plain }
        };
        match &forms {
            Some(forms) => forms.in_parts(form, make),
            None => make(),
        }
    });
    let compress_endless = endless && form.gzip;
    let stream = match compress_endless {
        true => stream.map(parts::compressed_at_once),
        false => stream.or_else(|| parts.map(as_stream)),
    };
    shaped.compressed |= compress || compress_endless;
    let mut response = match stream {
        Some(stream) => Response::new(Body::from_stream(stream)),
        None => bytes(shaped.body),
    };
    *response.status_mut() = status;
    *response.headers_mut() = headers;
    if endless {
        response.extensions_mut().insert(EndlessBody);
    }
    if let Some(label) = label {
        response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static(label));
    }
    if shaped.compressed {
        response.headers_mut().insert(header::CONTENT_ENCODING, HeaderValue::from_static("gzip"));
    }
    response
}

/// Marks a response whose body only ends when the client disconnects or the agent stops.
#[derive(Debug, Clone, Copy)]
pub(crate) struct EndlessBody;

/// Marks a response that is not sent. Its connection is closed, or its stream of HTTP/2 is reset.
#[derive(Debug, Clone, Copy, thiserror::Error)]
#[error("the request gets no response")]
pub(crate) struct AbortedRequest;

/// Returns a response with the mark [`AbortedRequest`].
pub(crate) fn aborted() -> Response {
    let mut response = bare(StatusCode::INTERNAL_SERVER_ERROR);
    response.extensions_mut().insert(AbortedRequest);
    response
}

/// Returns a response, unless it must not be sent.
pub(crate) fn unless_aborted(response: Response) -> Result<Response, AbortedRequest> {
    match response.extensions().get() {
        Some(&AbortedRequest) => Err(AbortedRequest),
        None => Ok(response),
    }
}

/// A body in the form that a client asked for.
#[derive(Debug, Clone)]
pub(crate) struct FormattedBody {
    pub(crate) body: Bytes,
    pub(crate) compressed: bool,
}

fn as_stream(parts: BodyParts) -> ByteStream {
    Box::pin(stream::iter(parts.map(Ok)))
}

fn shape(body: Bytes, json: bool, form: BodyFormat) -> FormattedBody {
    let mut shaped = FormattedBody { body, compressed: false };
    // With `-dev`, objects and arrays are indented for human readers. Plain values such as `true`
    // stay unchanged, because scripts compare them.
    let structured = matches!(shaped.body.first(), Some(b'{' | b'['));
    if json && !shaped.body.is_empty() && (form.pretty || (form.pretty_structures && structured)) {
        shaped.body = json::indented(&shaped.body).into();
    }
    if form.gzip && (COMPRESS_FROM..=COMPRESS_MAX).contains(&shaped.body.len()) {
        shaped = FormattedBody { body: listener::gzip(&shaped.body), compressed: true };
    }
    shaped
}

fn failure(error: &ApiError) -> Response {
    let mut response = text(error.status(), error.to_string());
    if let ApiError::Method { allow, .. } = error
        && let Ok(value) = HeaderValue::from_str(allow)
    {
        response.headers_mut().insert(header::ALLOW, value);
    }
    if let ApiError::Rpc(cause) = error {
        let kind = HeaderValue::from_static(cause.kind().name());
        response.headers_mut().insert(FailureKind::HEADER, kind);
    }
    // Both statuses are only used for rate limits and overload.
    if matches!(error.status(), StatusCode::TOO_MANY_REQUESTS | StatusCode::SERVICE_UNAVAILABLE) {
        response.headers_mut().insert(header::RETRY_AFTER, HeaderValue::from_static("1"));
    }
    response
}

/// Returns a response with this body.
pub(crate) fn bytes(body: Bytes) -> Response {
    Response::new(Body::from(body))
}

/// Returns a response without body and content type.
pub(crate) fn bare(status: StatusCode) -> Response {
    let mut response = bytes(Bytes::new());
    *response.status_mut() = status;
    response
}

/// Returns a plain text response.
pub(crate) fn text(status: StatusCode, body: impl Into<Bytes>) -> Response {
    let mut response = bytes(body.into());
    *response.status_mut() = status;
    response
        .headers_mut()
        .insert(header::CONTENT_TYPE, HeaderValue::from_static("text/plain; charset=utf-8"));
    response
}

/// Redirects with 301. The location stays percent-encoded. Like Go, answers a `GET` or `HEAD` with
/// a page that contains the link.
pub(crate) fn moved(method: &Method, path: &str, query: Option<&str>) -> Response {
    let location = match query {
        Some(query) => format!("{path}?{query}"),
        None => path.to_owned(),
    };
    let mut response = bare(StatusCode::MOVED_PERMANENTLY);
    if matches!(*method, Method::GET | Method::HEAD) {
        let link = location
            .replace('&', "&amp;")
            .replace('<', "&lt;")
            .replace('>', "&gt;")
            .replace('"', "&#34;")
            .replace('\'', "&#39;");
        let page = format!("<a href=\"{link}\">Moved Permanently</a>.\n\n");
        *response.body_mut() = bytes(page.into()).into_body();
        let html = HeaderValue::from_static("text/html; charset=utf-8");
        response.headers_mut().insert(header::CONTENT_TYPE, html);
    }
    if let Ok(value) = HeaderValue::from_str(&location) {
        response.headers_mut().insert(header::LOCATION, value);
    }
    response
}

/// Adds the headers that every read has, such as the index, to a response for which no server
/// returned data.
pub(crate) fn add_empty_meta(headers: &mut HeaderMap) {
    for (name, value) in
        [("x-consul-index", "1"), ("x-consul-knownleader", "false"), ("x-consul-lastcontact", "0")]
    {
        headers.insert(HeaderName::from_static(name), HeaderValue::from_static(value));
    }
}

/// Adds the headers that every response has: our own and those of the configuration.
/// `default_allow` is the default policy of the ACLs.
pub(crate) fn add_static_headers<'a>(
    headers: &mut HeaderMap,
    default_allow: bool,
    configured: impl IntoIterator<Item = (&'a String, &'a String)>,
) {
    const POLICY: HeaderName = HeaderName::from_static("x-consul-default-acl-policy");
    headers.insert(header::VARY, HeaderValue::from_static("Accept-Encoding"));
    headers.insert(POLICY, HeaderValue::from_static(if default_allow { "allow" } else { "deny" }));
    for (name, value) in configured {
        let name = HeaderName::from_bytes(name.as_bytes());
        if let (Ok(name), Ok(value)) = (name, HeaderValue::from_str(value)) {
            headers.entry(name).or_insert(value);
        }
    }
}

/// Adds the header `Content-Length`, if the length is known. Removes the body of a response to
/// `HEAD`.
pub(crate) fn with_length(mut response: Response, is_head: bool) -> Response {
    if let Some(length) = response.body().size_hint().exact() {
        let length = || HeaderValue::from(length);
        response.headers_mut().entry(header::CONTENT_LENGTH).or_insert_with(length);
    }
    if is_head {
        *response.body_mut() = Body::empty();
    }
    response
}

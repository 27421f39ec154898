//! A request: its path, headers, credentials and body.

use std::borrow::Cow;
use std::io::Read as _;
use std::net::IpAddr;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use axum::body::Body;
use axum::extract::RawPathParams;
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use flate2::read::MultiGzDecoder;
use http::{HeaderMap, Method, StatusCode, Uri};
use http_body_util::BodyExt as _;
use hyper::body::Body as _;
use model::Name;
use model::text::network::forwarded_client;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode, percent_decode_str};
use tokio::time::timeout;

use super::HttpParams;
use crate::memory::{EXHAUSTED, MemoryAccount, MemoryCharge};
use crate::{AdapterContext, ClientConnection};

/// Longest pause between two parts of a body, or of a gRPC message.
pub(crate) const BODY_PAUSE_MAX: Duration = Duration::from_secs(10);

/// Longest time for a whole body.
pub(crate) const BODY_TIME_MAX: Duration = Duration::from_secs(60);

/// Maximum number of bytes above the limit that are read and discarded, so that the client gets the
/// response instead of a reset connection.
const DRAIN_MAX: usize = 16 << 20;

/// A request of HTTP/1, HTTP/2 or gRPC. Handlers get it as their last extractor.
pub struct HttpRequest {
    /// The method.
    pub method: Method,
    /// Path and query string, as the client sent them. They can contain secrets, so never log them.
    pub uri: Uri,
    /// The headers, which are also the metadata of a gRPC call.
    pub headers: HeaderMap,
    /// The mutex is never locked. It lets futures hold a reference to the request.
    pub(super) body: Mutex<Body>,
    pub(super) parts: Option<RawPathParams>,
    /// Counts the body that was read, because its handler keeps it or its parsed form.
    pub(crate) charge: Option<MemoryCharge>,
    /// The client's address: that of the connection, or the one that a trusted proxy names.
    pub client: IpAddr,
    /// The connection on which the request arrived.
    pub connection: Arc<ClientConnection>,
}

/// Why a body could not be read.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum BodyError {
    /// The body has more than this number of bytes, before or after decompression.
    #[error("the body of the request is larger than {0} bytes")]
    TooLarge(usize),
    /// The client sends too slowly.
    #[error("the body of the request did not arrive in time")]
    TooSlow,
    /// The connection ended within the body.
    #[error("the body of the request is incomplete")]
    Incomplete,
    /// The body is not compressed as its header says.
    #[error("the body of the request is not valid gzip")]
    Encoding,
    /// A form has another character set.
    #[error("the form is not UTF-8")]
    NotUtf8,
    /// The parts of a form are not delimited as its header says.
    #[error("the multipart form is malformed")]
    Multipart,
    /// The memory budget has no room for the body.
    #[error("{}", EXHAUSTED)]
    Busy,
}

impl BodyError {
    /// Returns the usual status for this error.
    pub fn status(self) -> StatusCode {
        match self {
            Self::TooLarge(_) => StatusCode::PAYLOAD_TOO_LARGE,
            Self::Busy => StatusCode::TOO_MANY_REQUESTS,
            Self::TooSlow => StatusCode::REQUEST_TIMEOUT,
            Self::Incomplete | Self::Encoding | Self::NotUtf8 | Self::Multipart => {
                StatusCode::BAD_REQUEST
            }
        }
    }
}

impl HttpRequest {
    /// Wraps a request that has arrived on a connection.
    pub fn new(
        context: &AdapterContext,
        request: http::Request<Body>,
        connection: Arc<ClientConnection>,
    ) -> Self {
        let (http::request::Parts { method, uri, headers, .. }, body) = request.into_parts();
        let (mut client, proxies) = (connection.peer.ip(), &context.agent.trusted_proxies);
        if !proxies.is_empty()
            && let Some(forwarded) = headers.get_all("x-forwarded-for").iter().next_back()
        {
            client = forwarded_client(client, forwarded.as_bytes(), proxies);
        }
        Self {
            method,
            uri,
            headers,
            body: Mutex::new(body),
            parts: None,
            charge: None,
            client,
            connection,
        }
    }

    /// Returns the path, which is not decoded. In gRPC, it is `/SERVICE/METHOD`.
    pub fn path(&self) -> &str {
        self.uri.path()
    }

    /// Returns the decoded parts of the path, without empty ones.
    pub fn segments(&self) -> impl Iterator<Item = Cow<'_, str>> {
        let parts = self.path().split('/').filter(|part| !part.is_empty());
        parts.map(|part| percent_decode_str(part).decode_utf8_lossy())
    }

    /// Returns the path after the parts `prefix`, without empty parts and with uniform escapes.
    pub fn path_below(&self, prefix: &[&str]) -> Option<String> {
        const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b':');
        let (mut parts, mut path) = (self.segments(), String::with_capacity(self.path().len()));
        parts.by_ref().take(prefix.len()).eq(prefix.iter().copied()).then_some(())?;
        for part in parts {
            path.push('/');
            path.extend(percent_encoding::utf8_percent_encode(&part, ESCAPED));
        }
        Some(path)
    }

    /// Returns the decoded part of the path that the route calls `{name}`; empty if it has none.
    pub fn part(&self, name: &str) -> &str {
        self.parts.iter().flatten().find(|(own, _)| *own == name).map_or("", |(_, part)| part)
    }

    /// Returns the parameters of the query string.
    pub fn query(&self) -> HttpParams {
        HttpParams::parse(self.uri.query().unwrap_or_default().as_bytes())
    }

    /// Returns the first value of a header, if it is UTF-8.
    pub fn header(&self, name: &str) -> Option<&str> {
        str::from_utf8(self.headers.get(name)?.as_bytes()).ok()
    }

    /// Whether the content type is this one, whatever its case and parameters.
    pub fn has_content_type(&self, wanted: &str) -> bool {
        let own = self.header("content-type").and_then(|own| own.split(';').next());
        own.is_some_and(|own| own.trim().eq_ignore_ascii_case(wanted))
    }

    /// Whether the client accepts a response that is compressed with gzip.
    pub fn accepts_gzip(&self) -> bool {
        listener::accepts_gzip(&self.headers)
    }

    /// Returns the user and the password of the header `Authorization: Basic`.
    pub fn basic_auth(&self) -> Option<(String, String)> {
        let decoded = BASE64_STANDARD.decode(self.authorization("basic")?).ok()?;
        // Java's older clients encode the text as Latin-1.
        let text = String::from_utf8(decoded)
            .unwrap_or_else(|error| error.as_bytes().iter().copied().map(char::from).collect());
        let (user, password) = text.split_once(':')?;
        Some((user.to_owned(), password.to_owned()))
    }

    /// Returns the secret of the token for the header `Authorization: Basic`, if its password is right.
    pub async fn token_of_password(&self, context: &AdapterContext) -> Option<Name> {
        let (user, password) = self.basic_auth()?;
        let sender = context.log_in(&user, &password, Some(self.client)).await.ok()?;
        Some(sender.token)
    }

    /// Returns the token of the header `Authorization: Bearer`.
    pub fn bearer_token(&self) -> Option<&str> {
        self.authorization("bearer")
    }

    fn authorization(&self, scheme: &str) -> Option<&str> {
        let (own, credentials) = self.header("authorization")?.split_once(' ')?;
        own.eq_ignore_ascii_case(scheme).then(|| credentials.trim())
    }

    pub(crate) fn take_body(&mut self) -> Body {
        std::mem::take(self.body.get_mut().unwrap_or_else(PoisonError::into_inner))
    }

    /// Returns the parameters of the query string, followed by those of the body if it is a form.
    pub async fn read_params(&mut self, bytes_max: usize) -> Result<HttpParams, BodyError> {
        let mut params = self.query();
        if self.has_content_type("application/x-www-form-urlencoded") {
            let form = self.read_body(bytes_max).await?;
            percent_decode(&form).decode_utf8().map_err(|_| BodyError::NotUtf8)?;
            params.append(&form);
        } else if self.has_content_type("multipart/form-data") {
            let form = self.read_body(bytes_max).await?;
            let content_type = self.header("content-type").unwrap_or_default();
            // Some tools send this type with all parameters in the query string.
            if !form.is_empty() {
                Box::pin(params.append_parts(content_type, form)).await?;
            }
        }
        Ok(params)
    }

    /// Reads the whole body, and decompresses it if its encoding is gzip. A second call returns no
    /// bytes.
    pub async fn read_body(&mut self, bytes_max: usize) -> Result<Bytes, BodyError> {
        let body = self.take_body();
        let announced = usize::try_from(body.size_hint().lower()).unwrap_or(usize::MAX);
        let drained = if self.headers.contains_key("expect") { 0 } else { DRAIN_MAX };
        if announced > bytes_max.saturating_add(drained) {
            return Err(BodyError::TooLarge(bytes_max));
        }
        let bytes =
            timeout(BODY_TIME_MAX, collect(body, bytes_max, &self.connection.incoming)).await;
        let bytes = bytes.map_err(|_| BodyError::TooSlow)??;
        let encoding = self.header("content-encoding").unwrap_or_default();
        // Some clients name their character set in this header, so ignore all other values.
        let is_gzip = encoding.eq_ignore_ascii_case("gzip") && !bytes.is_empty();
        let bytes = if is_gzip { gunzip(&bytes, bytes_max)? } else { bytes };
        let has_room = self.connection.incoming.recharge(&mut self.charge, bytes.len());
        has_room.then_some(bytes).ok_or(BodyError::Busy)
    }
}

async fn collect(
    mut body: Body,
    bytes_max: usize,
    account: &Arc<MemoryAccount>,
) -> Result<Bytes, BodyError> {
    let (mut all, mut length, mut charge) = (Ok(Vec::new()), 0_usize, None);
    while !body.is_end_stream() && length <= bytes_max.saturating_add(DRAIN_MAX) {
        let frame = timeout(BODY_PAUSE_MAX, body.frame()).await.map_err(|_| BodyError::TooSlow)?;
        let Some(frame) = frame else { break };
        let Ok(part) = frame.map_err(|_| BodyError::Incomplete)?.into_data() else { continue };
        length = length.saturating_add(part.len());
        if length > bytes_max {
            (all, charge) = (Err(BodyError::TooLarge(bytes_max)), None);
        } else if let Ok(bytes) = &mut all {
            match account.recharge(&mut charge, length) {
                true => bytes.extend_from_slice(&part),
                false => all = Err(BodyError::Busy),
            }
        }
    }
    all.map(Bytes::from)
}

/// Decompresses at most `bytes_max` bytes.
pub(crate) fn gunzip(compressed: &[u8], bytes_max: usize) -> Result<Bytes, BodyError> {
    let mut plain = Vec::new();
    let mut decoder = MultiGzDecoder::new(compressed).take((bytes_max as u64).saturating_add(1));
    decoder.read_to_end(&mut plain).map_err(|_| BodyError::Encoding)?;
    if plain.len() > bytes_max { Err(BodyError::TooLarge(bytes_max)) } else { Ok(plain.into()) }
}

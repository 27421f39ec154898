//! Parses small requests, and encodes the heads of their responses, without hyper.
//!
//! Most requests arrive in one piece, and the length of their response is known before it is sent.
//! Such a request would pay for much that it does not use: hyper supports bodies in several parts,
//! upgrades of the protocol, and requests that arrive while others are answered.
//!
//! The functions of this module return `None` for everything else, and `http1` then lets hyper do
//! the work. hyper also decides how to answer invalid requests. Both use the same parser, and write
//! the same bytes.

use std::cell::RefCell;
use std::io::Write as _;
use std::mem::MaybeUninit;
use std::time::{Duration, UNIX_EPOCH};

use axum::body::Body;
use axum::extract::Request;
use axum::response::Response;
use bytes::Bytes;
use http::header::{self, HeaderMap, HeaderName, HeaderValue};
use http::{Method, StatusCode, Uri};
use hyper::body::Body as _;

use crate::http::request::options::parse_u64;

/// Maximum number of headers in a small request.
const HEADERS_MAX: usize = 32;

/// Expected length of the head of a response, in bytes.
const HEAD_BYTES: usize = 512;

/// Longest body that is copied behind the head of its response, in bytes. Sending both at once is
/// worth the copy.
pub(crate) const COPIED_MAX: usize = 16 << 10;

thread_local! {
    /// A second of Unix time, and the same time as text for the header `Date`.
    static DATE: RefCell<(u64, String)> = const { RefCell::new((0, String::new())) };
}

/// Parses the request at the beginning of `received`. Returns the request, and its length in bytes.
pub(crate) fn parse(received: &Bytes) -> Option<(Request, usize)> {
    let mut space = [MaybeUninit::<httparse::Header<'_>>::uninit(); HEADERS_MAX];
    let mut head = httparse::Request::new(&mut []);
    let parsed = head.parse_with_uninit_headers(received, &mut space);
    let Ok(httparse::Status::Complete(head_bytes)) = parsed else { return None };
    if head.version != Some(1) {
        return None;
    }
    let method = match head.method? {
        "GET" => Method::GET,
        "PUT" => Method::PUT,
        "POST" => Method::POST,
        "DELETE" => Method::DELETE,
        _ => return None,
    };
    // `Uri` would drop `#` and everything behind it, but Consul treats it as part of the target.
    let target = head.path.filter(|target| !target.contains('#'))?;
    let uri = Uri::from_maybe_shared(received.slice_ref(target.as_bytes())).ok()?;
    let mut headers = HeaderMap::with_capacity(head.headers.len());
    let mut body_bytes = 0;
    for field in head.headers.iter() {
        let name = HeaderName::from_bytes(field.name.as_bytes()).ok()?;
        match name {
            header::TRANSFER_ENCODING | header::EXPECT | header::UPGRADE => return None,
            header::CONNECTION if !field.value.eq_ignore_ascii_case(b"keep-alive") => return None,
            header::CONTENT_LENGTH if headers.contains_key(header::CONTENT_LENGTH) => return None,
            header::CONTENT_LENGTH => {
                let length = parse_u64(std::str::from_utf8(field.value).ok()?)?;
                body_bytes = usize::try_from(length).ok()?;
            }
            _ => {}
        }
        let value = HeaderValue::from_maybe_shared(received.slice_ref(field.value)).ok()?;
        headers.append(name, value);
    }
    let end = head_bytes.checked_add(body_bytes)?;
    if end > received.len() {
        return None;
    }
    let body = match body_bytes {
        0 => Body::empty(),
        _ => Body::from(received.slice(head_bytes..end)),
    };
    let mut request = Request::new(body);
    (*request.method_mut(), *request.uri_mut()) = (method, uri);
    *request.headers_mut() = headers;
    Some((request, end))
}

/// Encodes the head of the response to a request that [`parse`] has returned. `now` is the Unix
/// time. There is room for a body of up to [`COPIED_MAX`] bytes in the returned buffer.
pub(crate) fn encode_head(response: &Response, now: Duration) -> Option<Vec<u8>> {
    let length = response.body().size_hint().exact()?;
    let status = response.status();
    if status.is_informational()
        || matches!(status, StatusCode::NO_CONTENT | StatusCode::NOT_MODIFIED)
    {
        return None;
    }
    let copied_bytes = usize::try_from(length).ok().filter(|bytes| *bytes <= COPIED_MAX);
    let mut head = Vec::with_capacity(HEAD_BYTES + copied_bytes.unwrap_or(0));
    head.extend_from_slice(b"HTTP/1.1 ");
    head.extend_from_slice(status.as_str().as_bytes());
    head.push(b' ');
    head.extend_from_slice(status.canonical_reason().unwrap_or("<none>").as_bytes());
    head.extend_from_slice(b"\r\n");
    for (name, value) in response.headers() {
        if matches!(
            *name,
            header::CONNECTION
                | header::CONTENT_LENGTH
                | header::DATE
                | header::TRAILER
                | header::TRANSFER_ENCODING
        ) {
            return None;
        }
        write_name(&mut head, name.as_str());
        head.extend_from_slice(b": ");
        head.extend_from_slice(value.as_bytes());
        head.extend_from_slice(b"\r\n");
    }
    write!(head, "Content-Length: {length}\r\nDate: ").ok()?;
    write_date(&mut head, now.as_secs());
    head.extend_from_slice(b"\r\n\r\n");
    Some(head)
}

/// Writes the name of a header with capital letters, such as `Content-Type`.
fn write_name(out: &mut Vec<u8>, name: &str) {
    let mut is_first = true;
    out.extend(name.bytes().map(|byte| {
        let letter = if is_first { byte.to_ascii_uppercase() } else { byte };
        is_first = byte == b'-';
        letter
    }));
}

fn write_date(out: &mut Vec<u8>, second: u64) {
    DATE.with_borrow_mut(|(known, text)| {
        if *known != second || text.is_empty() {
            *text = httpdate::fmt_http_date(UNIX_EPOCH + Duration::from_secs(second));
            *known = second;
        }
        out.extend_from_slice(text.as_bytes());
    });
}

#[cfg(test)]
mod tests {
    use http_body_util::BodyExt as _;

    use super::*;

    #[tokio::test]
    async fn whole_requests_are_parsed() {
        let get = "GET /v1/kv/a?raw HTTP/1.1\r\nHost: x\r\nconnection: Keep-Alive\r\n\r\n";
        let put = "PUT /v1/kv/a HTTP/1.1\r\nHost: x\r\nContent-Length: 3\r\n\r\nabc";
        for (request, body, rest) in
            [(get, "", ""), (get, "", "GET /next"), (put, "abc", ""), (put, "abc", "def")]
        {
            let received = Bytes::from(format!("{request}{rest}"));
            let (parsed, length) = parse(&received).expect(request);
            assert_eq!(length, request.len());
            let (head, found) = parsed.into_parts();
            let line = format!("{} {} {:?}\r\n", head.method, head.uri, head.version);
            assert!(request.starts_with(&line), "{line}");
            assert_eq!(head.headers[header::HOST], "x");
            assert_eq!(head.headers.len(), 2);
            assert_eq!(found.collect().await.expect("in memory").to_bytes(), body);
        }
    }

    #[test]
    fn unusual_requests_are_left_to_hyper() {
        let many = format!("Host: x\r\n{}\r\n", "A: b\r\n".repeat(HEADERS_MAX));
        for (line, headers) in [
            ("GET / HTTP/1.1", "Host: x"),
            ("GET / HTTP/1.1", "Host: x\r\nConnection: close\r\n\r\n"),
            ("GET / HTTP/1.1", "Host: x\r\nConnection: keep-alive, Upgrade\r\n\r\n"),
            ("GET / HTTP/1.1", "Host: x\r\nUpgrade: h2c\r\n\r\n"),
            ("GET / HTTP/1.1", &*many),
            ("GET / HTTP/1.1", "Host : x\r\n\r\n"),
            ("GET /< HTTP/1.1", "Host: x\r\n\r\n"),
            ("DELETE /k#a HTTP/1.1", "Host: x\r\n\r\n"),
            ("GET / HTTP/1.0", "Host: x\r\n\r\n"),
            ("HEAD / HTTP/1.1", "Host: x\r\n\r\n"),
            ("PUT / HTTP/1.1", "Host: x\r\nContent-Length: 4\r\n\r\nabc"),
            ("PUT / HTTP/1.1", "Host: x\r\nContent-Length: 3\r\nContent-Length: 3\r\n\r\nabc"),
            ("PUT / HTTP/1.1", "Host: x\r\nContent-Length: +3\r\n\r\nabc"),
            ("PUT / HTTP/1.1", "Host: x\r\nContent-Length: 18446744073709551615\r\n\r\nabc"),
            ("PUT / HTTP/1.1", "Host: x\r\nContent-Length: 3\r\nExpect: 100-continue\r\n\r\nabc"),
            ("PUT / HTTP/1.1", "Host: x\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\n"),
        ] {
            let received = Bytes::from(format!("{line}\r\n{headers}"));
            assert!(parse(&received).is_none(), "{line} {headers}");
        }
    }
}

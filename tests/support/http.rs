//! A minimal HTTP/1.1 client with one connection per request. It uses only the standard library, so
//! a test sees exactly what was sent and received.

use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use serde_json::Value;

/// Time limit for opening a connection.
const CONNECT_MAX: Duration = Duration::from_secs(30);

/// A response.
#[derive(Debug, Clone)]
pub struct Answer {
    pub status: u16,
    pub headers: Vec<(String, String)>,
    pub body: Vec<u8>,
}

impl Answer {
    /// Returns a header's value, or an empty string if it is absent.
    pub fn header(&self, name: &str) -> &str {
        self.headers
            .iter()
            .find(|(found, _)| found.eq_ignore_ascii_case(name))
            .map_or("", |(_, value)| value)
    }

    /// Returns the value of `X-Consul-Index`, or 0 if it is absent.
    pub fn index(&self) -> u64 {
        self.header("X-Consul-Index").parse().unwrap_or(0)
    }

    /// Returns the body as text.
    pub fn text(&self) -> String {
        String::from_utf8_lossy(&self.body).into_owned()
    }

    /// Parses the body as JSON. If it is something else, such as an error text, returns it as an
    /// error.
    pub fn try_json(&self) -> Result<Value, String> {
        serde_json::from_slice(&self.body)
            .map_err(|error| format!("{error}: {} {}", self.status, self.text()))
    }

    /// Parses the body as JSON; panics with the text if it is invalid.
    #[track_caller]
    pub fn json(&self) -> Value {
        self.try_json().unwrap_or_else(|error| panic!("{error}"))
    }
}

/// Sends a request and waits at most 75 s for the response.
pub fn http(address: &str, method: &str, path: &str, body: &[u8]) -> Result<Answer, String> {
    http_in(None, address, method, path, body)
}

/// Like [`http`], in a namespace.
pub fn http_in(
    namespace: Option<&str>,
    address: &str,
    method: &str,
    path: &str,
    body: &[u8],
) -> Result<Answer, String> {
    let header = namespace.map(|name| ("X-Consul-Namespace", name));
    request(address, method, path, header.as_slice(), body, Duration::from_secs(75))
}

/// Sends a request with additional headers and its own time limit.
pub fn request(
    address: &str,
    method: &str,
    path: &str,
    headers: &[(&str, &str)],
    body: &[u8],
    limit: Duration,
) -> Result<Answer, String> {
    let mut head = format!(
        "{method} {path} HTTP/1.1\r\nConnection: close\r\nContent-Length: {}\r\n",
        body.len()
    );
    let has_host = headers.iter().any(|(name, _)| name.eq_ignore_ascii_case("host"));
    for (name, value) in headers.iter().chain((!has_host).then_some(&("Host", address))) {
        head.push_str(&format!("{name}: {value}\r\n"));
    }
    head.push_str("\r\n");
    let raw = exchange(address, &[head.as_bytes(), body].concat(), limit)?;
    parse(&raw)
}

/// Sends raw bytes and reads until the server closes the connection.
pub fn exchange(address: &str, bytes: &[u8], limit: Duration) -> Result<Vec<u8>, String> {
    let address: SocketAddr = address.parse().map_err(|error| format!("{address}: {error}"))?;
    let mut stream =
        TcpStream::connect_timeout(&address, CONNECT_MAX).map_err(|error| error.to_string())?;
    stream.set_read_timeout(Some(limit)).map_err(|error| error.to_string())?;
    // Ignore a write error: a server that refuses a body may respond and close the connection
    // before it has read the whole body.
    let _ = stream.write_all(bytes);
    let mut raw = Vec::new();
    match stream.read_to_end(&mut raw) {
        Err(error) if raw.is_empty() => Err(error.to_string()),
        _ => Ok(raw),
    }
}

fn parse(raw: &[u8]) -> Result<Answer, String> {
    let end = raw
        .windows(4)
        .position(|four| four == b"\r\n\r\n")
        .ok_or_else(|| format!("no head in {} bytes", raw.len()))?;
    let head = String::from_utf8_lossy(&raw[..end]).into_owned();
    let mut lines = head.lines();
    let status = lines
        .next()
        .and_then(|line| line.split(' ').nth(1))
        .and_then(|code| code.parse().ok())
        .ok_or_else(|| format!("no status in {head}"))?;
    let headers: Vec<(String, String)> = lines
        .filter_map(|line| line.split_once(": "))
        .map(|(name, value)| (name.to_owned(), value.to_owned()))
        .collect();
    let mut body = raw[end + 4..].to_vec();
    let chunked = headers.iter().any(|(name, value)| {
        name.eq_ignore_ascii_case("transfer-encoding") && value.eq_ignore_ascii_case("chunked")
    });
    if chunked {
        body = unchunk(&body)?;
    }
    Ok(Answer { status, headers, body })
}

fn unchunk(mut rest: &[u8]) -> Result<Vec<u8>, String> {
    let mut body = Vec::new();
    loop {
        let line = rest.iter().position(|byte| *byte == b'\n').ok_or("chunk without length")?;
        let length = String::from_utf8_lossy(&rest[..line]);
        let length = usize::from_str_radix(length.trim(), 16).map_err(|error| error.to_string())?;
        rest = &rest[line + 1..];
        if length == 0 {
            return Ok(body);
        }
        body.extend_from_slice(rest.get(..length).ok_or("chunk cut short")?);
        rest = rest.get(length + 2..).ok_or("chunk cut short")?;
    }
}

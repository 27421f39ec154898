//! The open connections of a program, and requests over HTTP/1.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use rt::net::TcpStream;
use serde_json::Value;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use super::http2::GrpcConnection;
use super::nacos_grpc::NacosSession;

/// The token and the idle connections of a program. A request takes its connection out, so that one
/// that is given up closes it.
#[derive(Default)]
pub(in crate::outage) struct Connections {
    pub(super) token: Arc<str>,
    http: BTreeMap<SocketAddr, TcpStream>,
    pub(super) polaris: Option<GrpcConnection>,
    pub(super) nacos: Option<NacosSession>,
}

/// A request over HTTP/1.
pub(super) struct HttpRequest<'a> {
    pub(super) to: SocketAddr,
    pub(super) method: &'a str,
    pub(super) path: &'a str,
    /// The value of the header `Authorization`.
    pub(super) credentials: String,
    /// `null` for no body.
    pub(super) body: &'a Value,
}

pub(in crate::outage) struct HttpResponse {
    pub(super) status: u16,
    pub(super) index: Option<u64>,
    pub(super) body: Vec<u8>,
}

impl Connections {
    pub(in crate::outage) fn new(token: Arc<str>) -> Self {
        Self { token, ..Self::default() }
    }

    /// Sends a request. As HTTP libraries do, repeats it if an idle connection turns out to be broken.
    pub(super) async fn send(&mut self, request: HttpRequest<'_>) -> Result<HttpResponse, String> {
        let HttpRequest { to, method, path, credentials, body } = request;
        let body = if body.is_null() { String::new() } else { body.to_string() };
        let authorization = match &*self.token {
            "" => String::new(),
            _ => format!("Authorization: {credentials}\r\n"),
        };
        let request = format!(
            "{method} {path} HTTP/1.1\r\nHost: {to}\r\nAccept: application/json\r\n{authorization}\
             Content-Type: application/json\r\nContent-Length: {}\r\n\r\n{body}",
            body.len()
        );
        if let Some(mut idle) = self.http.remove(&to)
            && let Ok(response) = exchange(&mut idle, &request).await
        {
            self.http.insert(to, idle);
            return Ok(response);
        }
        let mut stream = TcpStream::connect(to).await.map_err(|error| error.to_string())?;
        let response = exchange(&mut stream, &request).await.map_err(|error| error.to_string())?;
        self.http.insert(to, stream);
        Ok(response)
    }
}

impl HttpResponse {
    /// Fails unless the status is a success.
    pub(super) fn success(self) -> Result<Self, String> {
        match self.status {
            200..300 => Ok(self),
            status => Err(format!("{status} {:.160}", String::from_utf8_lossy(&self.body).trim())),
        }
    }

    /// Returns false for the status 404, and fails for other errors.
    pub(super) fn found(self) -> Result<bool, String> {
        if self.status == 404 { Ok(false) } else { self.success().map(|_| true) }
    }

    /// Returns the body of a success.
    pub(in crate::outage) fn json(self) -> Result<Value, String> {
        serde_json::from_slice(&self.success()?.body).map_err(|error| error.to_string())
    }
}

async fn exchange(stream: &mut TcpStream, request: &str) -> io::Result<HttpResponse> {
    stream.write_all(request.as_bytes()).await?;
    let mut received = Vec::with_capacity(4_096);
    loop {
        if stream.read_buf(&mut received).await? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        if let Some(response) = parse(&received) {
            return Ok(response);
        }
    }
}

/// Returns `None` while the response is incomplete.
fn parse(received: &[u8]) -> Option<HttpResponse> {
    let mut headers = [httparse::EMPTY_HEADER; 32];
    let mut head = httparse::Response::new(&mut headers);
    let httparse::Status::Complete(length) = head.parse(received).expect("agents speak HTTP")
    else {
        return None;
    };
    let header = |name: &str| {
        let found = head.headers.iter().find(|header| header.name.eq_ignore_ascii_case(name))?;
        str::from_utf8(found.value).ok()
    };
    let number = |name| header(name).and_then(|text| text.parse::<u64>().ok());
    let body = match header("transfer-encoding") {
        Some(_) => join_chunks(&received[length..])?,
        None => received[length..].get(..number("content-length").unwrap_or(0) as usize)?.to_vec(),
    };
    Some(HttpResponse { status: head.code?, index: number("x-consul-index"), body })
}

fn join_chunks(mut rest: &[u8]) -> Option<Vec<u8>> {
    let mut body = Vec::new();
    loop {
        let size = httparse::parse_chunk_size(rest).expect("agents speak HTTP");
        let httparse::Status::Complete((start, size)) = size else { return None };
        let end = start + size as usize;
        body.extend_from_slice(rest.get(start..end)?);
        rest = rest.get(end + 2..)?;
        if size == 0 {
            return Some(body);
        }
    }
}

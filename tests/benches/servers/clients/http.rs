//! A minimal HTTP/1.1 client with one connection and one request at a time.

use std::io;
use std::net::SocketAddr;

use rustls::pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

use crate::clients::target::Target;
use crate::measurements::encryption::SERVER_NAME;

/// Maximum size of a response, in bytes.
const ANSWER_BYTES_MAX: usize = 64 << 20;
/// Maximum number of headers in a response.
const HEADERS_MAX: usize = 24;
/// Minimum free space in the buffer before each read, in bytes. Most responses then need one read.
const READ_BYTES: usize = 16 << 10;

/// A connection with or without TLS.
trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Stream for T {}

/// A connection to a server.
pub(crate) struct Http {
    stream: Box<dyn Stream>,
    /// Header lines of each request, such as that with the token.
    headers: String,
    request: Vec<u8>,
    answer: Vec<u8>,
    index: u64,
}

impl Http {
    pub(crate) async fn connect(to: SocketAddr) -> io::Result<Self> {
        let stream = TcpStream::connect(to).await?;
        stream.set_nodelay(true)?;
        Ok(Self::over(Box::new(stream), String::new()))
    }

    /// Connects with the token and the TLS settings of the target.
    pub(crate) async fn open(target: &Target) -> io::Result<Self> {
        let headers = match &*target.token {
            "" => target.headers.to_owned(),
            secret => format!("X-Consul-Token: {secret}\r\n{}", target.headers),
        };
        let stream = TcpStream::connect(target.address).await?;
        stream.set_nodelay(true)?;
        let Some(config) = &target.tls else { return Ok(Self::over(Box::new(stream), headers)) };
        let name = ServerName::try_from(SERVER_NAME).map_err(io::Error::other)?;
        let stream = TlsConnector::from(config.clone()).connect(name, stream).await?;
        Ok(Self::over(Box::new(stream), headers))
    }

    fn over(stream: Box<dyn Stream>, headers: String) -> Self {
        Self { stream, headers, request: Vec::new(), answer: Vec::new(), index: 0 }
    }

    /// Sends this token, and no other header of the target, with the following requests.
    pub(crate) fn use_token(&mut self, secret: &str) {
        self.headers = format!("X-Consul-Token: {secret}\r\n");
    }

    /// Sends a request. Returns status and body of the response.
    pub(crate) async fn ask(
        &mut self,
        method: &str,
        path: &str,
        body: &[u8],
    ) -> io::Result<(u16, Vec<u8>)> {
        let head = self.begin(method, path, body).await?;
        let body = match head.body_bytes {
            Some(length) => self.take(head.bytes, length).await?.to_vec(),
            None => self.chunks(head.bytes).await?,
        };
        Ok((head.status, body))
    }

    /// Sends a request whose response is a stream, which [`Http::next_chunk`] then reads.
    pub(crate) async fn open_stream(
        &mut self,
        method: &str,
        path: &str,
        body: &[u8],
    ) -> io::Result<()> {
        let head = self.begin(method, path, body).await?;
        self.answer.drain(..head.bytes);
        if head.status == 200 && head.body_bytes.is_none() {
            return Ok(());
        }
        let text = String::from_utf8_lossy(&self.answer);
        Err(io::Error::other(format!("{method} {path}: {} {text}", head.status)))
    }

    /// Waits for the next part of a stream.
    pub(crate) async fn next_chunk(&mut self) -> io::Result<Vec<u8>> {
        let mut chunk = Vec::new();
        let end = self.chunk(0, &mut chunk).await?.ok_or(io::ErrorKind::UnexpectedEof)?;
        self.answer.drain(..end);
        Ok(chunk)
    }

    /// Sends a request, and waits for the head of the response.
    async fn begin(&mut self, method: &str, path: &str, body: &[u8]) -> io::Result<Head> {
        self.request.clear();
        let head = format!(
            "{method} {path} HTTP/1.1\r\nHost: localhost\r\n{}Content-Length: {}\r\n\r\n",
            self.headers,
            body.len()
        );
        self.request.extend_from_slice(head.as_bytes());
        self.request.extend_from_slice(body);
        self.stream.write_all(&self.request).await?;
        // The TLS stream may have buffered the end of the request.
        self.stream.flush().await?;
        self.answer.clear();
        let head = loop {
            self.more().await?;
            if let Some(head) = Head::parse(&self.answer)? {
                break head;
            }
        };
        self.index = head.index;
        Ok(head)
    }

    /// Waits for a part of the response, and returns it.
    async fn take(&mut self, at: usize, length: usize) -> io::Result<&[u8]> {
        while self.answer.len() < at.saturating_add(length) {
            self.more().await?;
        }
        Ok(&self.answer[at..at + length])
    }

    /// Reads a chunked body (RFC 9112 §7.1) that begins at this position of the response.
    async fn chunks(&mut self, mut at: usize) -> io::Result<Vec<u8>> {
        let mut body = Vec::new();
        while let Some(next) = self.chunk(at, &mut body).await? {
            at = next;
        }
        Ok(body)
    }

    /// Appends the chunk at this position to `body`. Returns the position of the next chunk, or
    /// `None` after the last one.
    async fn chunk(&mut self, at: usize, body: &mut Vec<u8>) -> io::Result<Option<usize>> {
        loop {
            let line = httparse::parse_chunk_size(&self.answer[at..]);
            let httparse::Status::Complete((line_bytes, length)) =
                line.map_err(|_| io::ErrorKind::InvalidData)?
            else {
                self.more().await?;
                continue;
            };
            let length = usize::try_from(length).unwrap_or(usize::MAX).min(ANSWER_BYTES_MAX);
            // A line break follows each chunk, also the last one, which is empty.
            body.extend_from_slice(&self.take(at + line_bytes, length + 2).await?[..length]);
            return Ok((length > 0).then_some(at + line_bytes + length + 2));
        }
    }

    /// Sends a request without waiting for the response.
    pub(crate) async fn send(&mut self, path: &str) -> io::Result<()> {
        let head = format!("GET {path} HTTP/1.1\r\nHost: localhost\r\n\r\n");
        self.stream.write_all(head.as_bytes()).await
    }

    /// Returns `X-Consul-Index` of the last response, or 0 if it had none.
    pub(crate) fn index(&self) -> u64 {
        self.index
    }

    async fn more(&mut self) -> io::Result<()> {
        self.answer.reserve(READ_BYTES);
        let too_long = self.answer.len() > ANSWER_BYTES_MAX;
        if too_long || self.stream.read_buf(&mut self.answer).await? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        Ok(())
    }
}

/// The head of a response.
struct Head {
    /// Length of the head in bytes.
    bytes: usize,
    status: u16,
    /// `None` if the body is chunked.
    body_bytes: Option<usize>,
    /// `X-Consul-Index`, or 0.
    index: u64,
}

impl Head {
    /// Parses the beginning of a response. Returns `None` if the head is not complete yet.
    fn parse(received: &[u8]) -> io::Result<Option<Self>> {
        let mut headers = [httparse::EMPTY_HEADER; HEADERS_MAX];
        let mut head = httparse::Response::new(&mut headers);
        let parsed = head.parse(received).map_err(io::Error::other)?;
        let httparse::Status::Complete(bytes) = parsed else { return Ok(None) };
        let number = |name: &str| {
            let header =
                head.headers.iter().find(|header| header.name.eq_ignore_ascii_case(name))?;
            std::str::from_utf8(header.value).ok()?.parse::<u64>().ok()
        };
        Ok(Some(Self {
            bytes,
            status: head.code.ok_or(io::ErrorKind::InvalidData)?,
            body_bytes: match head.code {
                Some(204 | 304) => Some(0),
                _ => number("content-length").and_then(|length| length.try_into().ok()),
            },
            index: number("x-consul-index").unwrap_or(0),
        }))
    }
}

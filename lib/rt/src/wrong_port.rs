//! Tells a browser, or a client of the HTTP API, that it has reached a port for another protocol.

use std::time::Duration;

use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};

/// Says where the web UI and the HTTP API are.
pub const WHERE_HTTP_IS: &str =
    "Muster's web UI and HTTP API are at another port, usually 8500, or 8501 for HTTPS";
/// Time limit for sending the response and reading the rest of the request.
const RESPOND_MAX: Duration = Duration::from_secs(1);
/// Most bytes of the request that are read.
const REQUEST_BYTES_MAX: u64 = 16 << 10;

/// Whether the first four bytes of a connection are those of an HTTP request.
pub fn is_http(first: &[u8]) -> bool {
    matches!(first, b"GET " | b"PUT " | b"POST" | b"HEAD" | b"DELE")
}

/// Returns an HTTP response that says what the port is for.
pub fn response(purpose: &str) -> String {
    format!("HTTP/1.0 400 Bad Request\r\n\r\nThis port is for {purpose}. {WHERE_HTTP_IS}.\n")
}

/// Sends the [`response`], and closes the connection.
pub async fn respond(stream: &mut (impl AsyncRead + AsyncWrite + Unpin), purpose: &str) {
    let work = async {
        stream.write_all(response(purpose).as_bytes()).await?;
        stream.shutdown().await?;
        // Closing with unread bytes would reset the connection before the client has read.
        tokio::io::copy(&mut stream.take(REQUEST_BYTES_MAX), &mut tokio::io::sink()).await
    };
    let _ = Box::pin(tokio::time::timeout(RESPOND_MAX, work)).await;
}

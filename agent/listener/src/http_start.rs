//! The beginning of an HTTP connection, on Consul's port and on those of the adapters.

use bytes::{Bytes, BytesMut};
use hyper::server::conn::http1;
use tokio::io::{AsyncRead, AsyncReadExt as _};

use crate::guard::{HEAD, PEEK_BYTES};

/// The first bytes of an HTTP/2 connection (RFC 9113 §3.4).
pub const HTTP2_PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";

/// The lowest limit for the head of a request that hyper accepts, in bytes.
const HEAD_BYTES_MIN: usize = 8 << 10;

/// Reads until it is clear whether a connection begins with [`HTTP2_PREFACE`]. Returns `None` if the
/// client disconnects, or needs longer than [`HEAD`].
pub async fn first_bytes(stream: &mut (impl AsyncRead + Unpin)) -> Option<Bytes> {
    let reading = async {
        let mut front = BytesMut::with_capacity(PEEK_BYTES);
        while front.len() < HTTP2_PREFACE.len() && HTTP2_PREFACE.starts_with(&front) {
            stream.read_buf(&mut front).await.ok().filter(|length| *length > 0)?;
        }
        Some(front.freeze())
    };
    tokio::time::timeout(HEAD, reading).await.ok()?
}

/// Returns hyper's settings for HTTP/1 on a [`GuardedStream`](crate::GuardedStream).
pub fn http1_builder(head_bytes_max: usize) -> http1::Builder {
    let mut builder = http1::Builder::new();
    builder
        // The stream limits the time for a head. hyper's own timer would also close idle connections.
        .header_read_timeout(None)
        .title_case_headers(true)
        .max_buf_size(head_bytes_max.max(HEAD_BYTES_MIN));
    builder
}

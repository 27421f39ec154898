//! The beginning of an HTTP connection, on Consul's port and on those of the adapters.

use bytes::{Bytes, BytesMut};
use hyper::server::conn::http1;
use tokio::io::{AsyncRead, AsyncReadExt as _};
use tokio::time::timeout;

use crate::guard::{HEAD, IDLE, PEEK_BYTES};

/// The first bytes of an HTTP/2 connection (RFC 9113 §3.4).
pub const HTTP2_PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";

/// The lowest limit for the head of a request that hyper accepts, in bytes.
const HEAD_BYTES_MIN: usize = 8 << 10;

/// Reads until it is clear whether a connection begins with [`HTTP2_PREFACE`]. Returns `None` if the
/// client disconnects, stays idle for too long, or needs longer than [`HEAD`] from its first byte.
pub async fn first_bytes(stream: &mut (impl AsyncRead + Unpin)) -> Option<Bytes> {
    // Pools and proxies connect ahead of time.
    let mut front = BytesMut::with_capacity(PEEK_BYTES);
    timeout(IDLE, stream.read_buf(&mut front)).await.ok()?.ok().filter(|length| *length > 0)?;

    let reading = async {
        while front.len() < HTTP2_PREFACE.len() && HTTP2_PREFACE.starts_with(&front) {
            stream.read_buf(&mut front).await.ok().filter(|length| *length > 0)?;
        }
        Some(front.freeze())
    };
    timeout(HEAD, reading).await.ok()?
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

#[cfg(test)]
mod tests {
    use tokio::io::AsyncWriteExt as _;
    use tokio::time::{Instant, sleep};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn the_time_for_a_head_begins_with_its_first_byte() {
        // Columns: the silence, the bytes after it, whether they are accepted, and when that is decided.
        for (silence, sent, is_accepted, end) in [
            (HEAD * 6, "GET /", true, HEAD * 6),
            (HEAD * 6, "PRI", false, HEAD * 7),
            (IDLE * 2, "GET /", false, IDLE),
        ] {
            let (mut client, mut server) = tokio::io::duplex(64);
            let began = Instant::now();
            let sending = async {
                sleep(silence).await;
                client.write_all(sent.as_bytes()).await.expect("sent");
            };
            let reading = async { (first_bytes(&mut server).await.is_some(), began.elapsed()) };

            assert_eq!(tokio::join!(sending, reading).1, (is_accepted, end), "{sent}");
        }
    }
}

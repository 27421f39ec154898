//! Joins the writes of an HTTP/2 connection.
//!
//! The library flushes after each frame with more than 256 bytes of data. So the trailers of most gRPC
//! responses would need a system call and a packet of their own, and would wake the client again.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, ready};

use bytes::{Buf as _, BytesMut};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// Size in bytes from which the gathered bytes are sent before further ones are accepted.
const GATHERED_BYTES_MAX: usize = 64 << 10;

/// Further space in a new buffer, in bytes. It is enough for the trailers.
const SPARE_BYTES: usize = 128;

/// A stream that ignores flushes. Its owner keeps a clone, and decides when to send.
pub struct GatheredWrites<S>(Arc<Mutex<BufferedStream<S>>>);

struct BufferedStream<S> {
    stream: S,
    /// Has no memory while it is empty, because most connections are idle.
    unsent: BytesMut,
    needs_flush: bool,
}

impl<S> Clone for GatheredWrites<S> {
    fn clone(&self) -> Self {
        Self(Arc::clone(&self.0))
    }
}

impl<S: AsyncWrite + Unpin> GatheredWrites<S> {
    pub(super) fn new(stream: S) -> Self {
        let buffered = BufferedStream { stream, unsent: BytesMut::new(), needs_flush: false };
        Self(Arc::new(Mutex::new(buffered)))
    }

    pub(super) fn unsent_bytes(&self) -> usize {
        rt::lock(&self.0).unsent.len()
    }

    pub(super) fn has_unsent(&self, part: &[u8]) -> bool {
        rt::lock(&self.0).unsent.windows(part.len()).any(|window| window == part)
    }

    /// Sends all that was written.
    pub(super) fn poll_send(&self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        rt::lock(&self.0).poll_send(cx)
    }
}

impl<S: AsyncWrite + Unpin> BufferedStream<S> {
    fn poll_send(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        while !self.unsent.is_empty() {
            match ready!(Pin::new(&mut self.stream).poll_write(cx, &self.unsent))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                sent => self.unsent.advance(sent),
            }
        }
        if self.needs_flush {
            self.unsent = BytesMut::new();
            ready!(Pin::new(&mut self.stream).poll_flush(cx))?;
            self.needs_flush = false;
        }
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for GatheredWrites<S> {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut rt::lock(&self.0).stream).poll_read(cx, buf)
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for GatheredWrites<S> {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(cx, &[IoSlice::new(buf)])
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        parts: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let buffered = &mut *rt::lock(&self.0);
        if buffered.unsent.len() >= GATHERED_BYTES_MAX {
            ready!(buffered.poll_send(cx))?;
        }
        let bytes = parts.iter().map(|part| part.len()).sum();
        if buffered.unsent.capacity() == 0 {
            buffered.unsent.reserve(bytes + SPARE_BYTES);
        }
        parts.iter().for_each(|part| buffered.unsent.extend_from_slice(part));
        buffered.needs_flush = true;
        Poll::Ready(Ok(bytes))
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let buffered = &mut *rt::lock(&self.0);
        ready!(buffered.poll_send(cx))?;
        Pin::new(&mut buffered.stream).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;

    use futures_util::FutureExt as _;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, duplex};

    use super::*;

    #[tokio::test]
    async fn flushed_frames_leave_together() {
        let (near, mut far) = duplex(100);
        let (mut writes, mut received) = (GatheredWrites::new(near), Vec::new());
        for frame in [&b"data, "[..], b"trailers"] {
            writes.write_all(frame).await.and(writes.flush().await).expect("accepted");
        }
        assert!(far.read_buf(&mut received).now_or_never().is_none());
        poll_fn(|cx| writes.poll_send(cx)).await.expect("sent");
        far.read_buf(&mut received).await.expect("read");
        assert_eq!(received, b"data, trailers");
    }

    #[tokio::test]
    async fn a_client_that_does_not_read_stops_the_writes_and_loses_nothing() {
        let (near, mut far) = duplex(100);
        let (mut writes, mut written, mut received) =
            (GatheredWrites::new(near), Vec::new(), Vec::new());
        for frame in (0..=u8::MAX).map(|number| [number; 1_000]) {
            let Some(accepted) = writes.write(&frame).now_or_never() else { break };
            written.extend_from_slice(&frame[..accepted.expect("accepted")]);
        }
        assert!(written.len() <= GATHERED_BYTES_MAX + 1_000);
        tokio::try_join!(writes.shutdown(), far.read_to_end(&mut received)).expect("an end");
        assert!(received == written);
    }
}

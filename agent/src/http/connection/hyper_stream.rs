//! The connection as hyper sees it.
//!
//! hyper rejects some characters in the first line of a request, and drops everything from `#` on.
//! To escape them in each request, the stream must know where requests begin. So hyper gets no byte
//! behind a head until it has told the length of the body.

use std::io;
use std::pin::Pin;
use std::sync::Mutex;
use std::task::{Context, Poll, ready};

use listener::GuardedStream;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use super::framing::RequestPart;
use crate::http::request::path;

/// Maximum number of bytes that hyper gets at once. One more would fill its buffer of 8 KiB, and
/// hyper would double the buffer for the life of the connection. Tens of thousands of connections may
/// wait for a change after they have sent a large value.
pub(super) const READ_MAX: usize = (8 << 10) - 1;

/// A connection while hyper serves it.
pub(super) struct StreamInHyper<S> {
    pub(super) stream: Box<GuardedStream<S>>,
    /// Where hyper is in the current request.
    pub(super) part: RequestPart,
}

/// hyper's access to a connection. The mutex is never contended: it lets the task of the connection
/// use the stream, too.
pub(super) struct HyperStream<'a, S>(pub(super) &'a Mutex<StreamInHyper<S>>);

impl<S: AsyncRead + Unpin> AsyncRead for HyperStream<'_, S> {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let mut lent = rt::lock(self.0);
        let StreamInHyper { stream, part } = &mut *lent;
        if let RequestPart::Data { left, .. } = *part
            && stream.received().is_empty()
        {
            let most = usize::try_from(left).unwrap_or(usize::MAX).min(READ_MAX);
            let mut data = ReadBuf::new(buf.initialize_unfilled_to(most.min(buf.remaining())));
            ready!(Pin::new(&mut **stream).poll_read(cx, &mut data))?;
            let length = part.advance(data.filled());
            buf.advance(length);
            return Poll::Ready(Ok(()));
        }
        if !ready!(stream.poll_peek(cx)) {
            return Poll::Ready(Ok(()));
        }
        // The first round passes over no byte if a request begins here.
        let mut length = 0;
        while length == 0 && buf.remaining() > 0 {
            if *part == RequestPart::FirstLine {
                stream.rewrite_received(path::escape_first_line);
            }
            let received = stream.received();
            length = part.advance(received.get(..buf.remaining()).unwrap_or(received));
        }
        stream.read_received(length, buf);
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for HyperStream<'_, S> {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut *rt::lock(self.0).stream).poll_write(cx, buf)
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut *rt::lock(self.0).stream).poll_write_vectored(cx, bufs)
    }

    fn is_write_vectored(&self) -> bool {
        rt::lock(self.0).stream.is_write_vectored()
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut *rt::lock(self.0).stream).poll_flush(cx)
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut *rt::lock(self.0).stream).poll_shutdown(cx)
    }
}

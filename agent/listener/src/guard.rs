//! Timeouts for a connection: it is closed if the client sends a request's head too slowly, stays
//! idle for too long, or does not read the response.

use std::future::Future;
use std::io;
use std::mem::MaybeUninit;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use axum::body::Body;
use bytes::Bytes;
use http_body_util::BodyExt as _;
use hyper::body::Body as _;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::{Instant, Sleep, sleep_until};

/// Longest time for a request's head, from its first byte.
pub const HEAD: Duration = Duration::from_secs(10);

/// Maximum idle time between requests. The connection pools of clients close idle connections
/// earlier than this. Consul has no such limit.
pub(crate) const IDLE: Duration = Duration::from_secs(600);

/// Time within which a client must accept at least one byte of the response.
const WRITE_STALL: Duration = Duration::from_secs(30);

/// How long a request without an end of its own continues after the client has closed its sending
/// side. The client has probably gone, but it may also wait for a response that is nearly ready.
const CLOSED_GRACE: Duration = Duration::from_secs(1);

/// Size of the buffer in which [`GuardedStream::poll_peek`] receives the beginning of a request, in
/// bytes. Most requests are smaller.
pub(crate) const PEEK_BYTES: usize = 4_096;

/// Maximum bytes of pipelined requests that are kept in order to notice the end of the connection behind them.
const AHEAD_BYTES_MAX: usize = 16 << 10;

/// The current activity of a connection.
#[derive(Debug, Default)]
pub struct ConnectionActivity {
    /// Number of requests that are being answered.
    busy: AtomicUsize,
    /// Number of all requests since the connection was opened.
    begun: AtomicUsize,
}

impl ConnectionActivity {
    /// Counts a request as being answered until the returned guard is dropped.
    #[inline]
    pub fn begin(self: &Arc<Self>) -> RequestGuard {
        self.busy.fetch_add(1, Ordering::Relaxed);
        self.begun.fetch_add(1, Ordering::Relaxed);
        RequestGuard(Arc::clone(self))
    }

    #[inline]
    fn busy(&self) -> bool {
        self.busy.load(Ordering::Relaxed) > 0
    }

    #[inline]
    fn begun(&self) -> usize {
        self.begun.load(Ordering::Relaxed)
    }
}

/// Counts a request as being answered until this guard is dropped.
pub struct RequestGuard(Arc<ConnectionActivity>);

impl RequestGuard {
    /// Counts the request as being answered until its response has been sent. Otherwise, a
    /// connection would seem idle while the client waits for the next part of a stream.
    #[inline]
    pub fn until_sent(self, body: Body) -> Body {
        if body.size_hint().exact().is_some() {
            return body;
        }
        Body::new(body.map_frame(move |frame| {
            let _busy = &self;
            frame
        }))
    }
}

impl Drop for RequestGuard {
    #[inline]
    fn drop(&mut self) {
        self.0.busy.fetch_sub(1, Ordering::Relaxed);
    }
}

/// A stream with timeouts. `front` holds bytes that were already read from `inner`. Reads return
/// these bytes first.
pub struct GuardedStream<S> {
    inner: S,
    front: Bytes,
    activity: Arc<ConnectionActivity>,
    /// `Some` if bytes have arrived that may belong to the head of the next request. Contains the
    /// number of requests that had begun at that time.
    head_since: Option<usize>,
    read: StallTimer,
    write: StallTimer,
    /// Ends [`CLOSED_GRACE`] after the end of the requests was noticed.
    closed: Option<Pin<Box<Sleep>>>,
}

/// A timer that is cheap to restart, because a restart only changes `deadline`. The runtime's timer
/// (`sleep`) is reset only if it would end after the deadline, or has ended before the deadline.
#[derive(Default)]
struct StallTimer {
    deadline: Option<Instant>,
    sleep: Option<Pin<Box<Sleep>>>,
}

impl StallTimer {
    /// Returns true once `limit` has passed since the first poll after [`StallTimer::stop`].
    #[inline]
    fn poll(&mut self, cx: &mut Context<'_>, limit: Duration) -> bool {
        let deadline = *self.deadline.get_or_insert_with(|| Instant::now() + limit);
        let sleep = self.sleep.get_or_insert_with(|| Box::pin(sleep_until(deadline)));
        if sleep.deadline() > deadline {
            sleep.as_mut().reset(deadline);
        }
        while sleep.as_mut().poll(cx).is_ready() {
            if Instant::now() >= deadline {
                return true;
            }
            sleep.as_mut().reset(deadline);
        }
        false
    }

    #[inline]
    fn stop(&mut self) {
        self.deadline = None;
    }
}

impl<S> GuardedStream<S> {
    /// Adds timeouts to `inner`. `front` holds the bytes that were already read from `inner`.
    pub fn new(inner: S, front: Bytes, activity: Arc<ConnectionActivity>) -> Self {
        Self {
            inner,
            front,
            activity,
            head_since: None,
            read: StallTimer::default(),
            write: StallTimer::default(),
            closed: None,
        }
    }

    /// Returns what the connection is doing.
    pub fn activity(&self) -> Arc<ConnectionActivity> {
        Arc::clone(&self.activity)
    }

    /// Returns the bytes that were received but not read yet.
    pub fn received(&self) -> &Bytes {
        &self.front
    }

    /// Replaces [`GuardedStream::received`] by what `rewrite` makes of it.
    pub fn rewrite_received(&mut self, rewrite: impl FnOnce(Bytes) -> Bytes) {
        self.front = rewrite(std::mem::take(&mut self.front));
    }

    /// Moves the first bytes of [`GuardedStream::received`] to `buf`, which must have room for them.
    pub fn read_received(&mut self, length: usize, buf: &mut ReadBuf<'_>) {
        buf.put_slice(&self.front.split_to(length));
        // While a request is being answered, these bytes are its body.
        if !self.activity.busy() {
            self.begin_head();
        }
    }

    /// Starts the time limit for the head of the next request, unless earlier bytes of this head
    /// have started it.
    fn begin_head(&mut self) {
        let begun = Some(self.activity.begun());
        if self.head_since != begun {
            self.head_since = begun;
            self.read.stop();
        }
    }
}

impl<S: AsyncRead + Unpin> GuardedStream<S> {
    /// Waits until there are bytes to read, and leaves them for the next reads. Keeps no buffer in
    /// memory while it waits. Returns false if the connection has ended.
    pub fn poll_peek(&mut self, cx: &mut Context<'_>) -> Poll<bool> {
        if !self.front.is_empty() {
            return Poll::Ready(true);
        }
        self.poll_receive(cx)
    }

    /// Adds bytes to [`GuardedStream::received`]. Returns false if the connection has ended.
    fn poll_receive(&mut self, cx: &mut Context<'_>) -> Poll<bool> {
        let mut space = [MaybeUninit::uninit(); PEEK_BYTES];
        let mut buf = ReadBuf::uninit(&mut space);
        let read = ready!(self.poll_inner(cx, &mut buf));

        let is_open = read.is_ok() && !buf.filled().is_empty();
        if is_open {
            self.front = [&self.front[..], buf.filled()].concat().into();
        }
        Poll::Ready(is_open)
    }

    fn poll_receive_ahead(&mut self, cx: &mut Context<'_>) -> Poll<bool> {
        if self.front.len() > AHEAD_BYTES_MAX { Poll::Pending } else { self.poll_receive(cx) }
    }

    /// Waits until the client has closed at least its sending side, and `CLOSED_GRACE` has passed.
    /// Never ends if the client has sent more than `AHEAD_BYTES_MAX` of further requests.
    pub fn poll_abandoned(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        while self.closed.is_none() && ready!(self.poll_receive_ahead(cx)) {}
        let grace = || Box::pin(tokio::time::sleep(CLOSED_GRACE));
        self.closed.get_or_insert_with(grace).as_mut().poll(cx)
    }

    /// Reads from the connection itself, within the time limits.
    fn poll_inner(&mut self, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let read = Pin::new(&mut self.inner).poll_read(cx, buf);
        // While a request is being answered, this timeout does not apply. The request's body has
        // time limits of its own, and any other read only waits for the client to disconnect.
        if self.activity.busy() {
            self.head_since = None;
            self.read.stop();
            return read;
        }
        let begun = self.activity.begun();
        if self.head_since.is_some_and(|since| since != begun) {
            self.head_since = None;
            self.read.stop();
        }
        if read.is_ready() {
            self.begin_head();
            return read;
        }
        let limit = if self.head_since.is_some() { HEAD } else { IDLE };
        if self.read.poll(cx, limit) {
            return Poll::Ready(Err(io::ErrorKind::TimedOut.into()));
        }
        Poll::Pending
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for GuardedStream<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let this = &mut *self;
        if !this.front.is_empty() {
            this.read_received(this.front.len().min(buf.remaining()), buf);
            return Poll::Ready(Ok(()));
        }
        this.poll_inner(cx, buf)
    }
}

impl<S: AsyncWrite + Unpin> GuardedStream<S> {
    fn watch_write<T>(
        &mut self,
        cx: &mut Context<'_>,
        written: Poll<io::Result<T>>,
    ) -> Poll<io::Result<T>> {
        if written.is_ready() {
            self.write.stop();
            return written;
        }
        if self.write.poll(cx, WRITE_STALL) {
            return Poll::Ready(Err(io::ErrorKind::TimedOut.into()));
        }
        Poll::Pending
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for GuardedStream<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &[u8],
    ) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.inner).poll_write(cx, buf);
        self.watch_write(cx, written)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.inner).poll_write_vectored(cx, bufs);
        self.watch_write(cx, written)
    }

    fn is_write_vectored(&self) -> bool {
        self.inner.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let flushed = Pin::new(&mut self.inner).poll_flush(cx);
        self.watch_write(cx, flushed)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        // TLS sends a last message here, and must wait if the client does not read.
        let done = Pin::new(&mut self.inner).poll_shutdown(cx);
        self.watch_write(cx, done)
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::time::timeout;

    use super::*;

    /// A TLS connection whose client reads nothing.
    struct Unread;

    impl AsyncWrite for Unread {
        fn poll_write(
            self: Pin<&mut Self>,
            _: &mut Context<'_>,
            _: &[u8],
        ) -> Poll<io::Result<usize>> {
            Poll::Pending
        }

        fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
            Poll::Pending
        }

        fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
            Poll::Pending
        }
    }

    #[tokio::test(start_paused = true)]
    async fn client_that_reads_nothing_cannot_keep_a_connection_open() {
        let mut stream = GuardedStream::new(Unread, Bytes::new(), Arc::default());
        let done = timeout(2 * WRITE_STALL, stream.shutdown()).await.expect("closed in time");
        assert_eq!(done.expect_err("not read").kind(), io::ErrorKind::TimedOut);
    }

    #[tokio::test(start_paused = true)]
    async fn each_head_has_its_own_time_limit() {
        let (server, mut client) = tokio::io::duplex(64);
        let activity: Arc<ConnectionActivity> = Arc::default();
        let mut stream =
            GuardedStream::new(server, Bytes::from_static(b"a"), Arc::clone(&activity));
        let half = HEAD / 2;
        assert_eq!(stream.read_u8().await.expect("the first head"), b'a');
        assert!(timeout(half, stream.read_u8()).await.is_err(), "still open");
        client.write_all(b"b").await.expect("open");
        assert_eq!(stream.read_u8().await.expect("the rest of the first head"), b'b');
        drop(activity.begin());
        // The beginning of the second head has arrived together with the first request, whose
        // response has taken longer than the time limit.
        stream.front = Bytes::from_static(b"c");
        tokio::time::sleep(2 * HEAD).await;
        assert_eq!(stream.read_u8().await.expect("the second head"), b'c');
        assert!(timeout(half, stream.read_u8()).await.is_err(), "still open");
        let late = timeout(HEAD, stream.read_u8()).await.expect("closed in time");
        assert_eq!(late.expect_err("closed").kind(), io::ErrorKind::TimedOut);
    }
}

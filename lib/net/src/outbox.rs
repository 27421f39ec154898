//! Frames that wait to be written to a connection. All queued frames are combined into one write.

use std::future::poll_fn;
use std::io;
use std::sync::Mutex;
use std::task::{Context, Poll, Waker};

use bytes::BytesMut;
use tokio::io::{AsyncWrite, AsyncWriteExt};
use tokio::sync::Notify;

use crate::frame::Frame;

/// Maximum capacity that the buffer keeps while nothing is queued.
const IDLE_BYTES: usize = 64 << 10;

/// A queue of encoded frames. Many tasks add frames, and one task writes them to the connection.
///
/// Invariant: the queue contains at most `mark` bytes plus one frame. Small frames (credit, cancel,
/// errors) are an exception: they are queued even if the queue is full. Their number is limited by
/// the number of open calls.
#[derive(Debug)]
pub(crate) struct Outbox {
    queue: Mutex<FrameQueue>,
    drained: Notify,
    mark: usize,
}

#[derive(Debug, Default)]
struct FrameQueue {
    bytes: BytesMut,
    closed: bool,
    /// Wakes the task that writes the frames. `None` while this task does not wait for frames.
    writer: Option<Waker>,
}

/// Error: the connection is closed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct ConnectionClosed;

impl Outbox {
    /// Creates a queue that accepts frames while it contains less than `mark` bytes.
    pub(crate) fn new(mark: usize) -> Self {
        Self { queue: Mutex::default(), drained: Notify::new(), mark }
    }

    fn with<T>(&self, act: impl FnOnce(&mut FrameQueue) -> T) -> T {
        act(&mut rt::lock(&self.queue))
    }

    /// Queues a frame, regardless of how much is queued already.
    pub(crate) fn push(&self, frame: &Frame) -> Result<(), ConnectionClosed> {
        self.push_below(usize::MAX, frame).map(drop)
    }

    /// Queues a frame if there is space in the queue. Returns whether there was.
    pub(crate) fn push_if_room(&self, frame: &Frame) -> Result<bool, ConnectionClosed> {
        self.push_below(self.mark, frame)
    }

    /// Queues a frame if less than `mark` bytes are queued. Returns whether the frame was queued.
    fn push_below(&self, mark: usize, frame: &Frame) -> Result<bool, ConnectionClosed> {
        let (room, writer) = self.with(|queue| {
            if queue.closed {
                return Err(ConnectionClosed);
            }
            if queue.bytes.len() >= mark {
                return Ok((false, None));
            }
            frame.encode(&mut queue.bytes);
            Ok((true, queue.writer.take()))
        })?;
        if let Some(writer) = writer {
            writer.wake();
        }
        Ok(room)
    }

    /// Waits until there is space in the queue, then queues a frame.
    pub(crate) async fn push_when_room(&self, frame: &Frame) -> Result<(), ConnectionClosed> {
        loop {
            let drained = self.drained.notified();
            if self.push_if_room(frame)? {
                return Ok(());
            }
            drained.await;
        }
    }

    /// Returns whether there is space for another frame. Also returns true if the queue is closed,
    /// so that no task waits for space.
    pub(crate) fn has_room(&self) -> bool {
        self.with(|queue| queue.closed || queue.bytes.len() < self.mark)
    }

    /// Waits until [`Outbox::has_room`] returns true.
    pub(crate) async fn room(&self) {
        loop {
            let drained = self.drained.notified();
            if self.has_room() {
                return;
            }
            drained.await;
        }
    }

    /// Closes the queue for further frames. Frames that are already queued are still written.
    pub(crate) fn close(&self) {
        let writer = self.with(|queue| {
            queue.closed = true;
            queue.writer.take()
        });
        if let Some(writer) = writer {
            writer.wake();
        }
        self.drained.notify_waiters();
    }

    /// Stops new frames from waking the task that writes them, until this task waits for frames
    /// again. Never completes.
    ///
    /// The task of an accepted connection answers most requests itself, and also writes the
    /// answers. It polls this future first and [`Outbox::write_to`] last, so it finds the answers
    /// without being woken. If it woke itself, it would have to run again, and the runtime would
    /// wake another thread to take over the task. Together, this costs more than a short request.
    pub(crate) async fn suppress_wakes(&self) -> ! {
        poll_fn(|_| {
            let writer = self.with(|queue| queue.writer.take());
            drop(writer);
            Poll::Pending
        })
        .await
    }

    /// Writes the queued frames until the queue is closed and empty.
    ///
    /// The runtime runs this task right after the one that has queued the first frame. If
    /// `has_many_senders` returns true, all other tasks that are ready may queue theirs first.
    pub(crate) async fn write_to(
        &self,
        writer: &mut (impl AsyncWrite + Unpin),
        has_many_senders: impl Fn() -> bool,
    ) -> io::Result<()> {
        let mut batch = BytesMut::new();
        loop {
            poll_fn(|context| self.poll_queued(context)).await;
            if has_many_senders() {
                tokio::task::yield_now().await;
            }
            self.with(|queue| std::mem::swap(&mut queue.bytes, &mut batch));
            if batch.is_empty() {
                return Ok(());
            }
            writer.write_all(&batch).await?;
            // TLS may still hold some of these bytes in its own buffer.
            writer.flush().await?;
            if batch.capacity() > IDLE_BYTES {
                batch = BytesMut::new();
            } else {
                batch.clear();
            }
            self.drained.notify_waiters();
        }
    }

    /// Waits until frames are queued or the queue is closed.
    fn poll_queued(&self, context: &mut Context<'_>) -> Poll<()> {
        self.with(|queue| {
            if queue.bytes.is_empty() && !queue.closed {
                queue.writer = Some(context.waker().clone());
                return Poll::Pending;
            }
            Poll::Ready(())
        })
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;
    use std::sync::Arc;
    use std::sync::atomic::{AtomicUsize, Ordering};
    use std::task::Wake;

    use super::*;

    #[derive(Default)]
    struct Wakes(AtomicUsize);

    impl Wake for Wakes {
        fn wake(self: Arc<Self>) {
            self.0.fetch_add(1, Ordering::Relaxed);
        }
    }

    #[test]
    fn frames_wake_the_writer_only_while_it_waits() {
        let wakes: Arc<Wakes> = Arc::default();
        let waker = Waker::from(Arc::clone(&wakes));
        let mut context = Context::from_waker(&waker);
        let woken = || wakes.0.swap(0, Ordering::Relaxed);
        let (outbox, mut written) = (Outbox::new(1_000), Vec::<u8>::new());
        let push = |id| outbox.push(&Frame::End { id }).expect("open");
        {
            let mut writing = pin!(outbox.write_to(&mut written, || false));
            let mut suppressed = pin!(outbox.suppress_wakes());
            assert!(writing.as_mut().poll(&mut context).is_pending());
            push(1);
            push(2);
            assert_eq!(woken(), 1, "once for both frames");
            assert!(writing.as_mut().poll(&mut context).is_pending());
            // The task runs again for another reason, and queues a frame itself.
            assert!(suppressed.as_mut().poll(&mut context).is_pending());
            push(3);
            assert!(writing.as_mut().poll(&mut context).is_pending());
            assert_eq!(woken(), 0);
            push(4);
            outbox.close();
            assert_eq!(woken(), 1);
            assert!(matches!(writing.as_mut().poll(&mut context), Poll::Ready(Ok(()))));
        }
        let mut expected = BytesMut::new();
        (1..=4).for_each(|id| Frame::End { id }.encode(&mut expected));
        assert_eq!(written, expected);
    }

    #[test]
    fn the_writer_lets_many_senders_queue_their_frames_first() {
        let mut context = Context::from_waker(Waker::noop());
        for has_many_senders in [false, true] {
            let (outbox, mut written) = (Outbox::new(1_000), Vec::<u8>::new());
            let mut writing = pin!(outbox.write_to(&mut written, || has_many_senders));
            let mut writes_all = |id| {
                outbox.push(&Frame::End { id }).expect("open");
                assert!(writing.as_mut().poll(&mut context).is_pending());
                outbox.with(|queue| queue.bytes.is_empty())
            };
            assert_eq!([writes_all(1), writes_all(2)], [!has_many_senders, true]);
        }
    }
}

//! Runs an HTTP/2 connection and its streams in one task. They share one lock anyway, and so a call needs
//! no task of its own, and many responses leave in one write.
//!
//! The task yields between the steps of a call: reading, answering, encoding and sending. Together their
//! code does not fit into the processor's caches. In this way, a busy thread takes one step for many
//! connections in a row, which saves a third of the time.

use std::future::poll_fn;
use std::io;
use std::net::IpAddr;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, Wake, Waker};

use futures_util::stream::FuturesUnordered;
use futures_util::task::AtomicWaker;
use futures_util::{FutureExt as _, StreamExt as _};
use hyper_util::rt::TokioIo;
use model::backend::BoxFuture;
use tokio::io::AsyncWrite;
use tokio::task::coop::unconstrained;
use tokio::task::yield_now;

use super::gathered_writes::GatheredWrites;
use super::malformed_request;

/// Maximum number of bytes that wait for the step of sending. A push can reach thousands of connections
/// at once, and each has its own copy then.
const WAITING_BYTES_MAX: usize = 8 << 10;

/// The streams that hyper has accepted, and that have not been polled yet.
#[derive(Clone, Default)]
pub struct NewStreams(Arc<Mutex<Vec<BoxFuture<'static, ()>>>>);

impl<F: Future<Output = ()> + Send + 'static> hyper::rt::Executor<F> for NewStreams {
    fn execute(&self, stream: F) {
        rt::lock(&self.0).push(Box::pin(stream));
    }
}

/// The waker of one part of the task, so that the other part is not polled in vain.
struct PartWaker {
    is_woken: AtomicBool,
    task: Arc<AtomicWaker>,
}

impl Wake for PartWaker {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        self.is_woken.store(true, Ordering::Release);
        self.task.wake();
    }
}

impl PartWaker {
    fn is_woken(&self) -> bool {
        self.is_woken.load(Ordering::Acquire)
    }

    /// Whether the part must be polled now.
    fn take(&self) -> bool {
        self.is_woken.swap(false, Ordering::AcqRel)
    }
}

/// What belongs to an HTTP/2 connection apart from hyper's future.
pub struct ConnectionTask<S> {
    socket: GatheredWrites<S>,
    new: NewStreams,
    running: FuturesUnordered<BoxFuture<'static, ()>>,
    /// The address of the client, until hyper has accepted one of its requests.
    unproven_client: Option<IpAddr>,
}

impl<S: AsyncWrite + Unpin> ConnectionTask<S> {
    /// Takes over the socket of a new connection.
    pub fn new(socket: S) -> Self {
        let socket = GatheredWrites::new(socket);
        Self {
            socket,
            new: NewStreams::default(),
            running: FuturesUnordered::new(),
            unproven_client: None,
        }
    }

    /// Names the client for the warning that its first request is malformed.
    pub(super) fn of_client(self, client: IpAddr) -> Self {
        Self { unproven_client: Some(client), ..self }
    }

    /// Returns the executor and the socket from which hyper makes its future.
    pub fn parts(&self) -> (NewStreams, TokioIo<GatheredWrites<S>>) {
        (self.new.clone(), TokioIo::new(self.socket.clone()))
    }

    /// Runs until the connection ends. It can be cancelled and called again.
    pub async fn run(
        &mut self,
        mut connection: Pin<&mut impl Future<Output = hyper::Result<()>>>,
    ) -> io::Result<()> {
        let task = Arc::new(AtomicWaker::new());
        let part = || Arc::new(PartWaker { is_woken: true.into(), task: Arc::clone(&task) });
        let (streams, frames) = (part(), part());
        let [streams_waker, frames_waker] =
            [&streams, &frames].map(|it| Waker::from(Arc::clone(it)));
        loop {
            until(&task, || streams.is_woken() || frames.is_woken()).await;
            if streams.take() {
                self.poll_streams(&mut Context::from_waker(&streams_waker));
                yield_now().await;
            }
            if !frames.take() {
                continue;
            }
            let state = connection.as_mut().poll(&mut Context::from_waker(&frames_waker));
            if let Some(client) = self.unproven_client {
                malformed_request::report(&self.socket, client);
            }
            for stream in rt::lock(&self.new.0).drain(..) {
                self.unproven_client = None;
                self.running.push(stream);
                streams.wake_by_ref();
            }
            // hyper's future must not be polled after its end, so nothing may cancel this call then.
            if state.is_pending() && self.socket.unsent_bytes() <= WAITING_BYTES_MAX {
                yield_now().await;
            }
            // A full socket wakes the connection later. After an error, the last frames have its reason.
            let sent = self.socket.poll_send(&mut Context::from_waker(&frames_waker));
            match (state, sent) {
                (Poll::Ready(ended), _) => return ended.map_err(io::Error::other),
                (_, Poll::Ready(Err(error))) => return Err(error),
                _ => {}
            }
        }
    }

    fn poll_streams(&mut self, cx: &mut Context<'_>) {
        // With tokio's budget, thousands of woken streams would be polled many times in vain.
        while let Poll::Ready(Some(())) = unconstrained(self.running.next()).poll_unpin(cx) {}
    }
}

/// Waits for a condition whose changes wake `task`.
async fn until(task: &AtomicWaker, is_met: impl Fn() -> bool) {
    poll_fn(|cx| {
        if !is_met() {
            task.register(cx.waker());
        }
        if is_met() { Poll::Ready(()) } else { Poll::Pending }
    })
    .await;
}

//! Tells a stream which of its watchers to poll, so that quiet ones cost it no time.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::task::{Wake, Waker};

use futures_util::task::AtomicWaker;

/// The watchers of one stream that were woken, in that order.
#[derive(Default)]
pub(super) struct ReadyWatchers {
    ids: Mutex<VecDeque<i64>>,
    stream: AtomicWaker,
}

/// The waker of one watcher.
pub(super) struct WatcherWaker {
    id: i64,
    is_listed: AtomicBool,
    ready: Arc<ReadyWatchers>,
}

impl ReadyWatchers {
    /// Takes the next watcher. If there is none, `stream` is woken once there is.
    pub(super) fn take(&self, stream: &Waker) -> Option<i64> {
        self.stream.register(stream);
        rt::lock(&self.ids).pop_front()
    }
}

impl WatcherWaker {
    pub(super) fn new(ready: &Arc<ReadyWatchers>, id: i64) -> Arc<Self> {
        Arc::new(Self { id, is_listed: AtomicBool::new(false), ready: Arc::clone(ready) })
    }

    /// Returns the waker for a poll of the watcher, which has just been taken from the list.
    pub(super) fn for_poll(self: &Arc<Self>) -> Waker {
        self.is_listed.store(false, Ordering::SeqCst);
        Waker::from(Arc::clone(self))
    }

    /// Lists the watcher, unless it is listed already. Returns whether it was not.
    pub(super) fn enlist(&self) -> bool {
        let is_new = !self.is_listed.swap(true, Ordering::SeqCst);
        if is_new {
            rt::lock(&self.ready.ids).push_back(self.id);
        }
        is_new
    }
}

impl Wake for WatcherWaker {
    fn wake(self: Arc<Self>) {
        if self.enlist() {
            self.ready.stream.wake();
        }
    }
}

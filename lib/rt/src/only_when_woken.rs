//! Futures that are awaited for a long time next to busy ones.

use std::future::{Future, poll_fn};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Wake, Waker};

/// Wakes a task, and remembers that it did.
struct OwnWaker {
    task: Waker,
    woken: AtomicBool,
}

impl Wake for OwnWaker {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        self.woken.store(true, Ordering::Release);
        self.task.wake_by_ref();
    }
}

/// Awaits `future`, but polls it only after it has woken the task.
///
/// `tokio::select!` polls all its futures, whichever of them has woken the task. That is slow if a
/// task is woken often, and one of the futures takes a lock at each poll that all tasks share. A
/// future that waits for the end of the process does so.
pub fn only_when_woken<F: Future + Unpin>(mut future: F) -> impl Future<Output = F::Output> {
    let mut last: Option<Arc<OwnWaker>> = None;
    poll_fn(move |cx| {
        if let Some(last) = &last
            && !last.woken.load(Ordering::Acquire)
            && last.task.will_wake(cx.waker())
        {
            return Poll::Pending;
        }
        let own = Arc::new(OwnWaker { task: cx.waker().clone(), woken: AtomicBool::new(false) });
        let waker = Waker::from(Arc::clone(&own));
        last = Some(own);
        Pin::new(&mut future).poll(&mut Context::from_waker(&waker))
    })
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use tokio::sync::oneshot;

    use super::*;

    #[tokio::test]
    async fn future_is_not_polled_when_another_one_has_woken_the_task() {
        let (end, mut ended) = oneshot::channel();
        let polls = Cell::new(0);
        let rare = only_when_woken(poll_fn(|cx| {
            polls.set(polls.get() + 1);
            Pin::new(&mut ended).poll(cx)
        }));
        let busy = async {
            for _ in 0..9 {
                tokio::task::yield_now().await;
            }
            end.send("the end").expect("still awaited");
            std::future::pending::<()>().await;
        };
        tokio::select! {
            biased;
            text = rare => assert_eq!(text, Ok("the end")),
            () = busy => {}
        }
        assert_eq!(polls.get(), 2);
    }
}

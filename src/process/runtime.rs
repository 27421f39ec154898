//! The threads that run the tasks of an agent.

use std::io;

use tokio::runtime::{Builder, Runtime};

/// A thread takes every second task from the queue that all threads share. A change may wake thousands of
/// blocking queries, and most of them wait there, because the queue of a single thread is short.
///
/// With 1, a thread would use its own queue only while the shared one is empty. Up to 128 tasks in it would then
/// not run at all for as long as the agent is overloaded, and these may be timers or connections to servers.
const SHARED_QUEUE_INTERVAL: u32 = 2;

pub(super) fn build() -> io::Result<Runtime> {
    rt::start_ticks();
    Builder::new_multi_thread()
        .global_queue_interval(SHARED_QUEUE_INTERVAL)
        .on_thread_start(rt::allocations::begin_batches)
        .on_thread_stop(rt::allocations::end_batches)
        .enable_all()
        .build()
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicUsize, Ordering};
    use std::time::Duration;

    use rt::Tasks;
    use tokio::sync::Barrier;
    use tokio::time::sleep;

    use super::*;

    /// Lets the task run again at the end of its thread's queue, as one does that always has work.
    async fn stay_busy() {
        let mut has_run = false;
        std::future::poll_fn(|cx| {
            if std::mem::replace(&mut has_run, true) {
                return std::task::Poll::Ready(());
            }
            cx.waker().wake_by_ref();
            std::task::Poll::Pending
        })
        .await;
    }

    #[test]
    fn every_task_runs_during_an_overload() {
        let runtime = build().expect("threads");
        let count = 1_000 * runtime.metrics().num_workers();
        let start = Arc::new(Barrier::new(count));
        let served = Arc::new(AtomicUsize::new(0));

        runtime.block_on(async {
            let tasks = Tasks::new();
            for _ in 0..count {
                let start = Arc::clone(&start);
                let served = Arc::clone(&served);
                tasks.spawn_until_stop("busy", async move {
                    start.wait().await;
                    for round in 0..=u64::MAX {
                        served.fetch_add(usize::from(round == 20), Ordering::Relaxed);
                        stay_busy().await;
                    }
                });
            }

            for _ in 0..3_000 {
                if served.load(Ordering::Relaxed) < count {
                    sleep(Duration::from_millis(10)).await;
                }
            }
            assert_eq!(served.load(Ordering::Relaxed), count);
        });
    }
}

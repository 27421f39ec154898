//! Runs work on many rows away from the runtime's workers, a few pieces at a time. A worker that is busy
//! for a tenth of a second would delay all small requests, also if other workers are idle: it may be the
//! one that watches the sockets.
//!
//! On a runtime with a single thread, as in simulations, the work runs at once.

use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::sync::Semaphore;

/// Limits the pieces of work in the whole process, so that they leave processor time for other requests.
static TURNS: Semaphore = Semaphore::const_new(2);

/// Runs `work` on another thread. A panic continues in the caller.
pub async fn large_work<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
    if !has_workers() {
        return work();
    }
    let turn = TURNS.acquire().await;
    match tokio::task::spawn_blocking(move || (work(), turn).0)
        .await
        .map_err(|it| it.try_into_panic())
    {
        Ok(result) => result,
        Err(Ok(panic)) => std::panic::resume_unwind(panic),
        // The runtime shuts down, and drops this task too.
        Err(Err(_)) => std::future::pending().await,
    }
}

/// Like [`large_work`], for work that borrows. The caller's whole task waits meanwhile, so it must not
/// serve other requests.
pub async fn large_work_in_place<T>(work: impl FnOnce() -> T) -> T {
    if !has_workers() {
        return work();
    }
    let _turn = TURNS.acquire().await;
    tokio::task::block_in_place(work)
}

fn has_workers() -> bool {
    Handle::current().runtime_flavor() == RuntimeFlavor::MultiThread
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc::sync_channel;
    use std::time::Duration;

    use super::*;
    use crate::Tasks;

    #[tokio::test(flavor = "multi_thread", worker_threads = 1)]
    async fn the_only_worker_runs_other_tasks_meanwhile() {
        for is_in_place in [false, true] {
            let (tasks, (signal, signalled)) = (Tasks::new(), sync_channel(1));
            let ((begin, begun), (end, ended)) =
                (tokio::sync::oneshot::channel(), tokio::sync::oneshot::channel());
            let work = move || {
                begin.send(()).is_ok() && signalled.recv_timeout(Duration::from_secs(10)).is_ok()
            };
            tasks.spawn("large", async move {
                _ = end.send(match is_in_place {
                    true => large_work_in_place(work).await,
                    false => large_work(work).await,
                });
            });
            begun.await.expect("the work begins");
            tasks.spawn("small", async move { _ = signal.send(()) });
            assert_eq!(ended.await, Ok(true));
        }
    }
}

//! Runs work that blocks its thread. A simulation has only one thread, and runs the work there, so
//! that its seed decides when the work ends.

use tokio::task::JoinHandle;

/// Runs `work` on a thread for blocking work. The work starts even if the result is not awaited.
pub fn spawn_blocking<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> JoinHandle<T> {
    #[cfg(feature = "sim")]
    if let Some(host) = crate::host::SimHost::current() {
        #[expect(clippy::disallowed_methods, reason = "the task stands for a thread")]
        return tokio::spawn(host.run(async move { work() }));
    }
    tokio::task::spawn_blocking(work)
}

/// Runs `work` on this thread, after the runtime has moved the thread's other tasks to another one.
pub fn block_in_place<T>(work: impl FnOnce() -> T) -> T {
    #[cfg(feature = "sim")]
    if crate::host::SimHost::current().is_some() {
        return work();
    }
    tokio::task::block_in_place(work)
}

//! Runs Raft on a thread of its own. The process's other threads also serve requests, run scripts
//! and encode responses. On a busy machine, Raft's heartbeats must not wait for that work.
//!
//! A write passes through several of Raft's tasks, each of which wakes the next one. On a single
//! thread, this is cheap. With two threads, each message from outside would wake both of them, and
//! the second one would mostly find nothing to do.

use std::future::Future;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use rt::Tasks;
use tokio::runtime::{Builder, Handle};
use tokio::sync::oneshot;
use tokio::time::Instant;

/// Time that one sample of the thread's saturation covers.
const SATURATION_PERIOD: Duration = Duration::from_secs(5);

/// An async runtime with its own thread. The thread ends when the last clone of this value is
/// dropped.
#[derive(Clone)]
pub(super) struct RaftRuntime {
    handle: Handle,
    _open: Arc<oneshot::Sender<()>>,
}

impl RaftRuntime {
    /// Starts the thread.
    pub(super) fn open() -> io::Result<Self> {
        // The name is that of the threads for blocking work.
        let runtime =
            Builder::new_current_thread().thread_name("raft-blocking").enable_all().build()?;
        let handle = runtime.handle().clone();
        let (open, closed) = oneshot::channel::<()>();
        std::thread::Builder::new().name("raft".to_owned()).spawn(move || {
            runtime.block_on(async {
                tokio::select! {
                    biased;
                    _ = closed => {}
                    () = measure_saturation() => {}
                }
            });
            runtime.shutdown_background();
        })?;
        Ok(Self { handle, _open: Arc::new(open) })
    }

    /// Returns the handle that starts tasks on Raft's thread.
    pub(super) fn handle(&self) -> &Handle {
        &self.handle
    }

    /// Runs `work` on Raft's thread. Tasks that `work` starts run there too. Returns `None` if
    /// `work` panicked or the process is stopping.
    pub(super) async fn run<T: Send + 'static>(
        &self,
        tasks: &Tasks,
        work: impl Future<Output = T> + Send + 'static,
    ) -> Option<T> {
        let (done, result) = oneshot::channel();
        {
            let _here = self.handle.enter();
            tasks.spawn("raft start", async move {
                let _ = done.send(work.await);
            });
        }
        result.await.ok()
    }
}

/// Records the share of its time in which the current thread is busy.
async fn measure_saturation() {
    let saturation = metrics::histogram!("raft.thread.main.saturation");
    let runtime = Handle::current().metrics();
    loop {
        let began = Instant::now();
        let busy_before = runtime.worker_total_busy_duration(0);
        rt::sleep_until_tick(SATURATION_PERIOD).await;

        let busy = runtime.worker_total_busy_duration(0).saturating_sub(busy_before);
        saturation.record(busy.div_duration_f64(began.elapsed()).min(1.0));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn work_runs_on_the_threads_of_the_runtime() {
        let (runtime, tasks) = (RaftRuntime::open().expect("threads"), Tasks::new());
        let name = || std::thread::current().name().map(str::to_owned);
        let found = runtime.run(&tasks, async move { name() }).await;
        assert_eq!(found, Some(Some("raft".to_owned())));
        assert_ne!(name(), Some("raft".to_owned()));
        assert_eq!(runtime.run(&tasks, async { panic!("a defect") }).await, None::<()>);
        drop(runtime);
    }
}

//! The thread that applies commands which take long (see `long_commands`). Meanwhile, Raft's thread
//! sends and answers heartbeats, and appends the next entries.
//!
//! It is always the same thread, because the allocator keeps separate memory for each thread. If
//! several threads took turns, each would free the memory of another one. That is slower, and leaves
//! more memory unused.

use std::io;

use tokio::sync::{mpsc, oneshot};

use super::log::ThreadMode;

type Job = Box<dyn FnOnce() + Send>;

/// A thread that starts when it is first needed, and ends when this value is dropped.
pub(super) struct ApplyThread {
    stepping: ThreadMode,
    /// `None` until the thread runs. Callers wait while the queue is full.
    jobs: Option<mpsc::Sender<Job>>,
}

impl ApplyThread {
    pub(super) fn new(stepping: ThreadMode) -> Self {
        Self { stepping, jobs: None }
    }

    /// Runs `work` on the thread. In a simulation, or if the system refuses to start the thread,
    /// runs it directly.
    pub(super) async fn run<T: Send + 'static>(
        &mut self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> io::Result<T> {
        if self.jobs.is_none() && self.stepping == ThreadMode::Threads {
            self.jobs = start()
                .inspect_err(|error| {
                    tracing::warn!(%error, "cannot start a thread; heartbeats may be delayed");
                })
                .ok();
        }
        let Some(jobs) = &self.jobs else { return Ok(work()) };
        let (done, result) = oneshot::channel();
        let job = move || {
            // Ignore the error. The caller only stops waiting when the server stops.
            let _ = done.send(work());
        };
        let ended = || io::Error::other("the thread that applies commands has ended");
        jobs.send(Box::new(job)).await.map_err(|_| ended())?;
        result.await.map_err(|_| ended())
    }
}

fn start() -> io::Result<mpsc::Sender<Job>> {
    let (jobs, mut queue) = mpsc::channel::<Job>(1);
    std::thread::Builder::new().name("raft-apply".to_owned()).spawn(move || {
        while let Some(job) = queue.blocking_recv() {
            rt::fatal_on_panic("state machine", job);
        }
    })?;
    Ok(jobs)
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc::channel;
    use std::thread::current;
    use std::time::Duration;

    use super::*;

    #[tokio::test]
    async fn all_work_runs_on_one_other_thread_except_in_simulations() {
        let (mut thread, id) = (ApplyThread::new(ThreadMode::Threads), || current().id());
        let first = thread.run(id).await.expect("done");
        assert_ne!(first, current().id());
        assert_eq!(thread.run(id).await.expect("done"), first);
        let simulated = ApplyThread::new(ThreadMode::Inline).run(id).await;
        assert_eq!(simulated.expect("done"), current().id());
    }

    #[tokio::test]
    async fn other_tasks_run_during_the_work() {
        let mut thread = ApplyThread::new(ThreadMode::Threads);
        let (send, sent) = channel();
        let long = thread.run(move || sent.recv_timeout(Duration::from_secs(60)));
        let (long, _) = tokio::join!(biased; long, async { send.send(7) });
        assert_eq!(long.expect("done"), Ok(7));
    }
}

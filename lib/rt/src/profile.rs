//! Measures how long tasks keep a thread busy, while a [`TaskProfile`] exists.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

/// Whether there is a profile. If there is none, tasks are not measured, which saves time.
static ACTIVE: AtomicBool = AtomicBool::new(false);
/// The times since [`TaskProfile::take`] was last called; `None` if there is no profile.
static TIMES: Mutex<Option<TaskTimes>> = Mutex::new(None);

/// The time that tasks have taken, by the name of the task.
pub type TaskTimes = BTreeMap<&'static str, TaskTime>;

/// The time that all tasks with the same name have taken.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct TaskTime {
    /// Number of runs. A run ends when the task has to wait for something.
    pub runs: u64,
    /// Total time of these runs.
    pub total: Duration,
    /// Time of the longest run. Other tasks of the same thread had to wait for it.
    pub longest: Duration,
}

/// Measures all tasks of the process until this value is dropped.
#[derive(Debug)]
pub struct TaskProfile(());

impl TaskProfile {
    /// Begins to measure. Returns `None` if there is another profile.
    pub fn start() -> Option<Self> {
        let mut times = crate::lock(&TIMES);
        if times.is_some() {
            return None;
        }
        *times = Some(TaskTimes::new());
        ACTIVE.store(true, Ordering::Relaxed);
        Some(Self(()))
    }

    /// Returns the times since the last call, or since the start.
    pub fn take(&self) -> TaskTimes {
        crate::lock(&TIMES).as_mut().map(std::mem::take).unwrap_or_default()
    }
}

impl Drop for TaskProfile {
    fn drop(&mut self) {
        ACTIVE.store(false, Ordering::Relaxed);
        *crate::lock(&TIMES) = None;
    }
}

/// Runs a part of a task. Measures it if there is a profile.
pub(crate) fn measured<T>(name: &'static str, run: impl FnOnce() -> T) -> T {
    if !ACTIVE.load(Ordering::Relaxed) {
        return run();
    }
    #[expect(clippy::disallowed_methods, reason = "the real time is wanted, also in a simulation")]
    let started = Instant::now();
    let result = run();
    let took = started.elapsed();
    if let Some(times) = &mut *crate::lock(&TIMES) {
        let time = times.entry(name).or_default();
        time.runs += 1;
        time.total += took;
        time.longest = time.longest.max(took);
    }
    result
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Tasks;

    #[tokio::test]
    async fn tasks_are_measured_while_there_is_a_profile() {
        let tasks = Tasks::new();
        let run = async || {
            let (ended, end) = tokio::sync::oneshot::channel();
            tasks.spawn("busy", async move {
                for _ in 0..2 {
                    std::thread::sleep(Duration::from_millis(2));
                    tokio::task::yield_now().await;
                }
                let _ = ended.send(());
            });
            end.await.expect("it ends");
        };
        run().await;
        let profile = TaskProfile::start().expect("the only one");
        assert!(TaskProfile::start().is_none());
        run().await;
        let time = profile.take()["busy"];
        assert_eq!(time.runs, 3);
        assert!(time.longest >= Duration::from_millis(2) && time.total >= time.longest);
        assert_eq!(profile.take().get("busy"), None, "nothing has run since then");
        drop(profile);
        assert!(TaskProfile::start().is_some());
    }
}

//! Shows what uses the processors: the tasks and the threads of this process.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

use model::api::json::{Json, indented};
use model::text::duration::GoDuration;
use rt::os::{self, ThreadTimes};
use rt::{TaskProfile, TaskTime};
use tokio::time::{Instant, sleep_until};

/// Time that each result covers.
const INTERVAL: Duration = Duration::from_secs(10);

/// Measures tasks and threads until it is dropped.
pub(crate) struct RunningProfile {
    tasks: TaskProfile,
    threads: ThreadTimes,
    since: Instant,
}

impl RunningProfile {
    /// Begins to measure. Returns `None` if another client already does so.
    pub(crate) async fn start() -> Option<Self> {
        let tasks = TaskProfile::start()?;
        Some(Self { tasks, threads: threads().await, since: Instant::now() })
    }

    /// Waits for the end of the interval, and returns its values as indented JSON.
    pub(crate) async fn next(&mut self) -> Vec<u8> {
        sleep_until(self.since + INTERVAL).await;
        let threads = std::mem::replace(&mut self.threads, threads().await);
        let took = std::mem::replace(&mut self.since, Instant::now()).elapsed();
        let tasks = self.tasks.take().into_iter().collect();
        let mut text = indented(&json(took, used(&threads, &self.threads), tasks));
        text.push(b'\n');
        text
    }
}

/// Reads the processor times of all threads.
async fn threads() -> ThreadTimes {
    tokio::task::spawn_blocking(os::thread_times).await.unwrap_or_default()
}

/// Returns the number of threads with each name, and the processor time that they have used between
/// two calls of [`threads`].
fn used(before: &ThreadTimes, after: &ThreadTimes) -> Vec<(String, (u64, Duration))> {
    let mut used: BTreeMap<&String, (u64, Duration)> = BTreeMap::new();
    for (id, (name, time)) in after {
        let earlier = before.get(id).map_or(Duration::ZERO, |(_, time)| *time);
        let (count, total) = used.entry(name).or_default();
        *count += 1;
        *total += time.saturating_sub(earlier);
    }
    used.into_iter().map(|(name, used)| (name.clone(), used)).collect()
}

/// Encodes the values, with the largest times first.
fn json(
    took: Duration,
    mut threads: Vec<(String, (u64, Duration))>,
    mut tasks: Vec<(&str, TaskTime)>,
) -> Vec<u8> {
    threads.sort_by_key(|(_, (_, time))| Reverse(*time));
    tasks.sort_by_key(|(_, time)| Reverse(time.total));
    Json::build_object(|top| {
        top.text("Duration", &go(took));
        top.name("Threads").array(&threads, |out, (name, (count, time))| {
            out.object(|fields| {
                fields.text("Name", name);
                fields.number("Count", *count);
                fields.text("Time", &go(*time));
            });
        });
        top.name("Tasks").array(&tasks, |out, (name, time)| {
            out.object(|fields| {
                fields.text("Name", name);
                fields.number("Runs", time.runs);
                fields.text("Time", &go(time.total));
                fields.text("Longest", &go(time.longest));
            });
        });
    })
}

/// Formats a duration as Go does, in whole microseconds.
fn go(duration: Duration) -> String {
    let ns = i64::try_from(duration.as_micros()).unwrap_or(i64::MAX).saturating_mul(1_000);
    GoDuration(ns).to_string()
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    #[test]
    fn largest_times_come_first() {
        let thread = |name: &str, ms| (name.to_owned(), Duration::from_millis(ms));
        let before = [("1".to_owned(), thread("worker", 100))].into();
        let after = [("1", "worker", 120), ("2", "worker", 5), ("3", "log", 30)];
        let after = after.map(|(id, name, ms)| (id.to_owned(), thread(name, ms))).into();
        let time = |us| {
            let time = Duration::from_micros(us);
            TaskTime { runs: 2, total: time, longest: time }
        };
        let tasks = vec![("dns", time(7)), ("http", time(2_500))];
        let text = super::json(INTERVAL, used(&before, &after), tasks);
        let found: Value = serde_json::from_slice(&text).expect("JSON");
        let wanted = json!({
            "Duration": "10s",
            "Threads": [{"Name": "log", "Count": 1, "Time": "30ms"},
                {"Name": "worker", "Count": 2, "Time": "25ms"}],
            "Tasks": [{"Name": "http", "Runs": 2, "Time": "2.5ms", "Longest": "2.5ms"},
                {"Name": "dns", "Runs": 2, "Time": "7µs", "Longest": "7µs"}],
        });
        assert_eq!(found, wanted);
    }

    #[tokio::test]
    async fn threads_of_this_process_are_found() {
        assert!(!threads().await.is_empty());
    }
}

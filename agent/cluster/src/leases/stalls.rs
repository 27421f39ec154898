//! Notices that this process has not run for a while, as when its virtual machine is paused.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use rt::{Clock, Tasks};
use tokio::time::{Instant, sleep};

/// Time between two looks at the clock.
const LOOK: Duration = Duration::from_secs(1);

/// A gap of this length between two looks is a stall. Clients of Nacos give up a connection that has not
/// answered for this long.
const STALL_MIN: Duration = Duration::from_secs(3);

/// Measures the gaps in which this process does not run. It has no task until [`StallWatch::start`].
#[derive(Default)]
pub(super) struct StallWatch(Arc<Mutex<Option<LatestLook>>>);

#[derive(Clone, Copy)]
struct LatestLook {
    time: Instant,
    has_ended_stall: bool,
}

impl StallWatch {
    /// Begins to watch, unless that has been done.
    pub(super) fn start(&self, clock: &Clock, tasks: &Tasks) {
        let mut latest = rt::lock(&self.0);
        if latest.is_some() {
            return;
        }
        let mut look = *latest.insert(LatestLook { time: clock.now(), has_ended_stall: false });
        let (shared, clock) = (Arc::clone(&self.0), clock.clone());
        tasks.spawn_until_stop("stalls", async move {
            loop {
                sleep(LOOK).await;
                let time = clock.now();
                look = LatestLook { time, has_ended_stall: time - look.time >= STALL_MIN };
                *rt::lock(&shared) = Some(look);
            }
        });
    }

    /// Whether a stall has ended within the last [`LOOK`].
    pub(super) fn has_just_stalled(&self, now: Instant) -> bool {
        rt::lock(&self.0).is_some_and(|look| look.has_ended_stall || now - look.time >= STALL_MIN)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_a_long_gap_is_a_stall_and_only_until_the_next_look() {
        let (watch, clock, tasks) = (StallWatch::default(), Clock::system(), Tasks::new());
        assert!(!watch.has_just_stalled(clock.now() + STALL_MIN), "it has not started");
        watch.start(&clock, &tasks);
        sleep(STALL_MIN * 2).await;
        assert!(!watch.has_just_stalled(clock.now()));
        tokio::time::advance(STALL_MIN).await;
        assert!(watch.has_just_stalled(clock.now()));
        sleep(LOOK * 2).await;
        assert!(!watch.has_just_stalled(clock.now()));
    }
}

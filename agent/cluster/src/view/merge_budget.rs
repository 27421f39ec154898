//! Limits the processor time for merging answers with what peers say (no I/O).
//!
//! Each change of an instance makes its whole service be merged again. When all clients move at once, that would
//! take half of the agent's time. So a merge waits while the budget is used up, and then has all changes since.

use std::time::Duration;

/// Merges may take one part in this many of a core's time.
const PARTS: u32 = 4;

/// Budget that is saved in quiet times. So the changes of a usual outage are merged at once.
const SAVED_MAX: Duration = Duration::from_secs(1);

/// Longest wait of a merge.
const PAUSE_MAX: Duration = Duration::from_secs(1);

/// The budget of all entries. Times are durations since any start.
#[derive(Debug, Default)]
pub(super) struct MergeBudget {
    /// The time until which the merges so far use up the budget.
    used_until: Duration,
}

impl MergeBudget {
    /// Records a merge that has just ended.
    pub(super) fn on_merge(&mut self, now: Duration, took: Duration) {
        let used_until = self.used_until.max(now) + took * PARTS;
        self.used_until = used_until.min(now + SAVED_MAX + PAUSE_MAX);
    }

    /// Returns how long the next merge must wait.
    pub(super) fn pause(&self, now: Duration) -> Duration {
        self.used_until.saturating_sub(now + SAVED_MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn merges_wait_only_after_a_burst_and_never_for_long() {
        let ms = Duration::from_millis;
        let mut budget = MergeBudget::default();
        // Columns: the time, the duration of a merge, and the pause after it, in milliseconds.
        for (now, took, pause) in
            [(0, 250, 0), (0, 50, 200), (200, 50, 200), (400, 5_000, 1_000), (2_400, 250, 0)]
        {
            budget.on_merge(ms(now), ms(took));
            assert_eq!(budget.pause(ms(now)), ms(pause), "at {now} ms");
        }
    }
}

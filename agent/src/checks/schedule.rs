//! Decides when each check runs next, with one heap for all checks of the node.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap};
use std::time::Duration;

use model::Name;
use tokio::time::Instant;

/// Outdated entries are removed when the heap has more than `2 * checks + VOID_MAX` entries.
const VOID_MAX: usize = 1_024;

/// A check's [`RunGrid`] has at least this many points in each interval.
const POINTS_MIN: u32 = 20;

/// Longest time between two points of a [`RunGrid`].
const STEP_MAX: Duration = Duration::from_millis(250);

/// Points in time at which checks run together. A probe in a group of twenty costs a third as much as one that
/// wakes the agent by itself.
#[derive(Debug, Clone, Copy)]
pub(crate) struct RunGrid {
    pub(crate) origin: Instant,
}

impl RunGrid {
    /// Returns the point that is nearest to `at`, so that intervals keep their length on average.
    pub(crate) fn nearest(self, at: Instant, interval: Duration) -> Instant {
        let step = (interval / POINTS_MIN).min(STEP_MAX);
        let latest = at + step / 2;
        let since = latest.saturating_duration_since(self.origin);
        latest
            - Duration::from_nanos_u128(since.as_nanos().checked_rem(step.as_nanos()).unwrap_or(0))
    }
}

/// The next runs of all checks. Each registration of a check has its own generation number, and an
/// entry with an old number is outdated. An outdated entry stays in the heap until its time comes,
/// and is then ignored. This makes it cheap to remove a check.
#[derive(Debug, Default)]
pub(crate) struct CheckSchedule {
    heap: BinaryHeap<Reverse<(Instant, Name, u64)>>,
    live: BTreeMap<Name, u64>,
}

impl CheckSchedule {
    /// Schedules the next run of a check. Entries from other registrations of the check become
    /// outdated.
    pub(crate) fn plan(&mut self, id: &Name, generation: u64, at: Instant) {
        self.live.insert(id.clone(), generation);
        self.heap.push(Reverse((at, id.clone(), generation)));
        // Remove outdated entries now and then. Otherwise, the heap would grow if a check is
        // registered again and again.
        if self.heap.len() > 2 * self.live.len() + VOID_MAX {
            let live = &self.live;
            self.heap.retain(|Reverse((_, id, generation))| live.get(id) == Some(generation));
        }
    }

    /// Removes a check.
    pub(crate) fn forget(&mut self, id: &str) {
        self.live.remove(id);
    }

    /// True if this generation is the latest registration of the check, and the check still exists.
    pub(crate) fn is_live(&self, id: &str, generation: u64) -> bool {
        self.live.get(id) == Some(&generation)
    }

    /// Returns the next check that is due, if any.
    pub(crate) fn pop_due(&mut self, now: Instant) -> Option<(Name, u64)> {
        while self.next().is_some_and(|at| at <= now) {
            let Reverse((_, id, generation)) = self.heap.pop()?;
            if self.is_live(&id, generation) {
                return Some((id, generation));
            }
        }
        None
    }

    /// Returns the time of the next entry, which may be outdated. `None` if the heap is empty.
    pub(crate) fn next(&self) -> Option<Instant> {
        self.heap.peek().map(|Reverse((at, _, _))| *at)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn checks_share_their_times_and_move_by_a_small_part_of_the_interval() {
        let grid = RunGrid { origin: Instant::now() };
        for (interval_ms, points) in [(1_000, 21), (5_000, 21), (60_000, 241), (0, 1)] {
            let interval = Duration::from_millis(interval_ms);
            let mut times = std::collections::BTreeSet::new();
            for due in (0..=interval_ms).map(|ms| grid.origin + Duration::from_millis(ms)) {
                let at = grid.nearest(due, interval);
                assert!(at.max(due) - at.min(due) <= interval / 40, "{interval:?}");
                times.insert(at);
            }
            assert_eq!(times.len(), points, "{interval:?}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn runs_are_returned_in_order_of_time_without_outdated_ones() {
        let now = Instant::now();
        let second = Duration::from_secs(1);
        let (a, b): (Name, Name) = ("a".into(), "b".into());
        let mut schedule = CheckSchedule::default();
        schedule.plan(&b, 1, now + 2 * second);
        schedule.plan(&a, 2, now + second);
        assert_eq!(schedule.next(), Some(now + second));
        assert_eq!(schedule.pop_due(now), None);
        assert_eq!(schedule.pop_due(now + 3 * second), Some((a.clone(), 2)));
        assert_eq!(schedule.pop_due(now + 3 * second), Some((b.clone(), 1)));
        schedule.plan(&a, 3, now + 4 * second);
        schedule.plan(&a, 4, now + 5 * second);
        schedule.plan(&b, 5, now + 4 * second);
        schedule.forget("b");
        assert_eq!(schedule.pop_due(now + 4 * second), None);
        assert_eq!(schedule.pop_due(now + 5 * second), Some((a, 4)));
        assert_eq!(schedule.next(), None);
        for generation in 0..10_000 {
            schedule.plan(&b, generation, now + 9 * second);
        }
        assert!(schedule.heap.len() < 2_000, "{}", schedule.heap.len());
        assert_eq!(schedule.pop_due(now + 9 * second), Some((b, 9_999)));
    }
}

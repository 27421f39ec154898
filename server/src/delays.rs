//! Remembers when requests had to wait: for the disk, in the queue of proposals, or for a leader.
//! So the log can say what made a request slow, without measuring each part of each request.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::time::Instant;

/// Minimum duration of a delay that is remembered.
const DELAY_MIN: Duration = Duration::from_millis(50);

/// A disk is called slow if a flush takes this long. Elections have shorter timeouts.
const SLOW_FLUSH: Duration = Duration::from_millis(500);

/// Number of delays that are remembered.
const DELAYS_MAX: usize = 128;

/// The reason why a request waits.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DelayCause {
    /// The log was being written to the disk.
    Disk,
    /// Proposals waited until Raft accepted them.
    Queue,
    /// The cluster had no leader, as far as this server knew.
    Leader,
}

impl DelayCause {
    const ALL: [Self; 3] = [Self::Disk, Self::Queue, Self::Leader];
}

/// The recent delays of a server. Clones share them.
#[derive(Debug, Clone, Default)]
pub struct RecentDelays(Arc<Mutex<History>>);

#[derive(Debug, Default)]
struct History {
    past: VecDeque<(DelayCause, Instant, Instant)>,
    /// Delays that are not over yet.
    open: Vec<(DelayCause, Instant)>,
    /// Duration of the log's last flush.
    last_flush: Duration,
}

/// How long a request has waited for each cause. The times can overlap.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct WaitTimes {
    /// Time for writing the log to the disk.
    pub disk: Duration,
    /// Time in the queue of proposals.
    pub queue: Duration,
    /// Time without a leader.
    pub leader: Duration,
}

impl RecentDelays {
    /// Records that a delay begins now.
    pub(crate) fn begin(&self, cause: DelayCause, now: Instant) {
        let mut history = rt::lock(&self.0);
        if history.open.iter().all(|(open, _)| *open != cause) {
            history.open.push((cause, now));
        }
    }

    /// Records that the delay that has begun with [`RecentDelays::begin`] is over.
    pub(crate) fn end(&self, cause: DelayCause, now: Instant) {
        let mut history = rt::lock(&self.0);
        if let Some(at) = history.open.iter().position(|(open, _)| *open == cause) {
            let (_, from) = history.open.swap_remove(at);
            history.add(cause, from, now);
            if cause == DelayCause::Disk {
                history.last_flush = now.saturating_duration_since(from);
            }
        }
    }

    /// Returns how long a flush of the log takes at present: the last one, or the running one if that
    /// has taken longer.
    pub(crate) fn flush_time(&self) -> Duration {
        let history = rt::lock(&self.0);
        history.last_flush.max(history.running_flush())
    }

    /// Returns how long the running flush of the log has taken so far, or zero if none runs.
    pub(crate) fn running_flush(&self) -> Duration {
        rt::lock(&self.0).running_flush()
    }

    /// Returns whether the disk is so slow that the log should name it as the cause of trouble.
    pub(crate) fn is_disk_slow(&self) -> bool {
        self.flush_time() >= SLOW_FLUSH
    }

    /// Records a delay that is over.
    pub(crate) fn record(&self, cause: DelayCause, from: Instant, to: Instant) {
        if to.saturating_duration_since(from) >= DELAY_MIN {
            rt::lock(&self.0).add(cause, from, to);
        }
    }

    /// Returns for how long each cause delayed requests between these two times.
    pub(crate) fn between(&self, from: Instant, to: Instant) -> WaitTimes {
        let history = rt::lock(&self.0);
        let [disk, queue, leader] = DelayCause::ALL.map(|cause| history.total(cause, from, to));
        WaitTimes { disk, queue, leader }
    }
}

impl History {
    fn running_flush(&self) -> Duration {
        let running = self.open.iter().find(|(cause, _)| *cause == DelayCause::Disk);
        running.map_or(Duration::ZERO, |(_, from)| rt::Clock::system().now() - *from)
    }

    fn add(&mut self, cause: DelayCause, from: Instant, to: Instant) {
        if to.saturating_duration_since(from) < DELAY_MIN {
            return;
        }
        if self.past.len() == DELAYS_MAX {
            self.past.pop_front();
        }
        self.past.push_back((cause, from, to));
    }

    /// Returns how much of the time from `start` to `end` was a delay with this cause.
    fn total(&self, cause: DelayCause, start: Instant, end: Instant) -> Duration {
        let open = self.open.iter().map(|(cause, from)| (*cause, *from, end));
        let delays = self.past.iter().copied().chain(open);
        let mut parts: Vec<(Instant, Instant)> = delays
            .filter(|(found, from, to)| *found == cause && *from < end && *to > start)
            .map(|(_, from, to)| (from.max(start), to.min(end)))
            .collect();
        parts.sort();
        // Delays can overlap. Count their common time only once.
        let mut counted = start;
        let mut total = Duration::ZERO;
        for (from, to) in parts {
            total += to.saturating_duration_since(from.max(counted));
            counted = counted.max(to);
        }
        total
    }
}

impl WaitTimes {
    /// Returns a time in milliseconds for the log, or `None` if the request has hardly waited.
    pub(crate) fn shown(time: Duration) -> Option<u64> {
        (time >= DELAY_MIN).then(|| rt::millis(time))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn delays_during_a_request_are_added_up_once() {
        let start = Instant::now();
        let at = |ms| start + Duration::from_millis(ms);
        let delays = RecentDelays::default();
        delays.record(DelayCause::Disk, at(0), at(1_000));
        delays.record(DelayCause::Disk, at(900), at(1_100));
        delays.record(DelayCause::Disk, at(1_200), at(1_210));
        delays.record(DelayCause::Queue, at(2_000), at(3_000));
        delays.begin(DelayCause::Leader, at(1_500));
        let ms = Duration::from_millis;
        for (from, to, disk, queue, leader) in [
            (0, 1_300, 1_100, 0, 0),
            (500, 1_050, 550, 0, 0),
            (1_300, 1_400, 0, 0, 0),
            (1_000, 2_500, 100, 500, 1_000),
        ] {
            let waited = WaitTimes { disk: ms(disk), queue: ms(queue), leader: ms(leader) };
            assert_eq!(delays.between(at(from), at(to)), waited, "{from} {to}");
        }
        delays.end(DelayCause::Leader, at(1_600));
        delays.end(DelayCause::Leader, at(9_000));
        assert_eq!(delays.between(at(1_000), at(9_999)).leader, ms(100));
    }

    #[test]
    fn old_delays_are_forgotten() {
        let (start, delays) = (Instant::now(), RecentDelays::default());
        for n in 0..2 * DELAYS_MAX as u32 {
            let from = start + DELAY_MIN * n;
            delays.record(DelayCause::Disk, from, from + DELAY_MIN);
        }
        assert_eq!(rt::lock(&delays.0).past.len(), DELAYS_MAX);
    }
}

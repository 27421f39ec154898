//! Limits how often clients can guess a password.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::Instant;

/// Maximum number of keys with recent failures. Beyond it, those with the fewest are forgotten.
const KEYS_MAX: usize = 8_192;

/// Limits the rate of failed attempts for each key, such as a client's address. An attempt counts
/// as failed from its beginning, so that concurrent attempts cannot exceed the limit.
#[derive(Debug)]
pub struct AttemptLimit<K> {
    /// Time in which one failure is forgiven.
    interval: Duration,
    /// Number of failures that may follow each other without a pause; at least 1.
    burst: u32,
    /// Time at which all failures of a key will be forgiven.
    forgiven_at: BTreeMap<K, Instant>,
}

impl<K: Ord + Clone> AttemptLimit<K> {
    /// Allows each key `burst` failures at once, and then one more in each `interval`.
    pub const fn new(interval: Duration, burst: u32) -> Self {
        Self { interval, burst, forgiven_at: BTreeMap::new() }
    }

    /// Whether the key may make another attempt.
    pub fn allows(&self, key: &K, now: Instant) -> bool {
        let latest = now + self.interval * self.burst.saturating_sub(1);
        self.forgiven_at.get(key).is_none_or(|at| *at <= latest)
    }

    /// Counts an attempt as failed.
    pub fn begin(&mut self, key: &K, now: Instant) {
        if self.forgiven_at.len() >= KEYS_MAX {
            let mut times: Vec<Instant> = self.forgiven_at.values().copied().collect();
            let (_, median, _) = times.select_nth_unstable(KEYS_MAX / 2);
            self.forgiven_at.retain(|_, at| *at > *median);
        }
        let at = self.forgiven_at.entry(key.clone()).or_insert(now);
        *at = now.max(*at) + self.interval;
    }

    /// Takes back [`AttemptLimit::begin`] for an attempt that has succeeded.
    pub fn succeed(&mut self, key: &K, now: Instant) {
        let Some(at) = self.forgiven_at.get_mut(key) else { return };
        match at.checked_sub(self.interval).filter(|earlier| *earlier > now) {
            Some(earlier) => *at = earlier,
            None => {
                self.forgiven_at.remove(key);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    /// Makes attempts until one is refused, but at most 100. Returns their number.
    fn attempts(limit: &mut AttemptLimit<usize>, key: usize, now: Instant, succeed: bool) -> usize {
        let mut count = 0;
        while count < 100 && limit.allows(&key, now) {
            limit.begin(&key, now);
            if succeed {
                limit.succeed(&key, now);
            }
            count += 1;
        }
        count
    }

    #[tokio::test(start_paused = true)]
    async fn only_failures_count_and_time_forgives_them() {
        let (mut limit, start) = (AttemptLimit::new(SECOND, 3), Instant::now());
        // Columns: key, seconds since the start, whether attempts succeed, how many are allowed.
        for (key, seconds, succeed, allowed) in [
            (1, 0, true, 100),
            (1, 0, false, 3),
            (1, 0, true, 0),
            (2, 0, false, 3),
            (1, 1, true, 100),
            (1, 1, false, 1),
            (1, 60, false, 3),
        ] {
            assert_eq!(attempts(&mut limit, key, start + SECOND * seconds, succeed), allowed);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn many_keys_do_not_displace_one_that_is_blocked() {
        let (mut limit, now) = (AttemptLimit::new(SECOND, 3), Instant::now());
        attempts(&mut limit, 0, now, false);
        (1..3 * KEYS_MAX).for_each(|key| limit.begin(&key, now));
        assert!(limit.forgiven_at.len() <= KEYS_MAX);
        assert!(!limit.allows(&0, now));
    }
}

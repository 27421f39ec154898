//! Limits the rate of requests.

use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};

use tokio::time::Instant;

use crate::{Clock, lock};

/// The number of requests that are allowed.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Rate {
    /// Number of requests per second in the long run; at least 0.
    pub per_second: f64,
    /// Maximum number of requests that may come at once, after a time with fewer requests.
    pub burst: f64,
}

/// A token bucket, which enforces a [`Rate`]. Each request takes a token out of the bucket, and new
/// tokens arrive at a constant rate. The bucket is full at first, and holds `burst` tokens.
#[derive(Debug, Clone)]
pub struct TokenBucket {
    rate: Rate,
    tokens: f64,
    /// When `tokens` was last updated. `None` before the first request.
    updated: Option<Instant>,
}

impl TokenBucket {
    /// Creates a full bucket.
    pub fn new(rate: Rate) -> Self {
        Self { rate, tokens: rate.burst, updated: None }
    }

    /// Takes a token for a request. If there is none, returns false, and the caller must reject the
    /// request.
    pub fn take(&mut self, now: Instant) -> bool {
        let before = self.updated.unwrap_or(now);
        let passed = now.saturating_duration_since(before).as_secs_f64();
        self.updated = Some(now.max(before));
        self.tokens = (self.tokens + passed * self.rate.per_second).min(self.rate.burst);
        let allowed = self.tokens >= 1.0;
        if allowed {
            self.tokens -= 1.0;
        }
        allowed
    }
}

/// Limits the rate of requests. Several tasks can share the limit, and it can be changed at any
/// time. By default, there is no limit.
#[derive(Debug, Default)]
pub struct RateLimit {
    /// Whether there is a limit. Without one, a request only reads this flag.
    limited: AtomicBool,
    bucket: Mutex<Option<TokenBucket>>,
}

impl RateLimit {
    /// Creates a limit.
    pub fn new(rate: Rate) -> Self {
        let limit = Self::default();
        limit.set(Some(rate));
        limit
    }

    /// Changes the limit. `None` removes it. If the limit stays the same, this has no effect.
    pub fn set(&self, rate: Option<Rate>) {
        let mut bucket = lock(&self.bucket);
        if bucket.as_ref().map(|bucket| bucket.rate) != rate {
            *bucket = rate.map(TokenBucket::new);
        }
        self.limited.store(rate.is_some(), Ordering::Relaxed);
    }

    /// Counts a request. Returns false if it exceeds the limit.
    pub fn admit(&self, clock: &Clock) -> bool {
        if !self.limited.load(Ordering::Relaxed) {
            return true;
        }
        lock(&self.bucket).as_mut().is_none_or(|bucket| bucket.take(clock.now()))
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::Rng;

    fn ms(ms: u64) -> Duration {
        Duration::from_millis(ms)
    }

    #[tokio::test(start_paused = true)]
    async fn burst_is_followed_by_the_rate() {
        let start = Instant::now();
        // Columns: requests per second, burst, then the time of each group of requests in
        // milliseconds, its size, and how many of its requests are allowed.
        type Case = (f64, f64, &'static [(u64, usize, usize)]);
        let cases: [Case; 6] = [
            (10.0, 3.0, &[(0, 5, 3), (50, 1, 0), (100, 2, 1), (350, 9, 2), (60_000, 9, 3)]),
            (0.5, 1.0, &[(0, 2, 1), (1_999, 1, 0), (2_000, 2, 1)]),
            // No new tokens arrive.
            (0.0, 2.0, &[(0, 3, 2), (86_400_000, 1, 0)]),
            // Everything is rejected.
            (0.0, 0.0, &[(0, 1, 0), (86_400_000, 1, 0)]),
            // If the time goes back, the bucket continues with the latest time that it has seen.
            (1.0, 1.0, &[(5_000, 1, 1), (0, 1, 0), (5_999, 1, 0), (6_000, 1, 1)]),
            (1e300, 1e300, &[(0, 99, 99), (1, 99, 99)]),
        ];
        for (per_second, burst, groups) in cases {
            let mut bucket = TokenBucket::new(Rate { per_second, burst });
            for (at, size, allowed) in groups {
                let now = start + ms(*at);
                let found = (0..*size).filter(|_| bucket.take(now)).count();
                assert_eq!(found, *allowed, "{per_second}/s, burst {burst}, after {at} ms");
            }
        }
    }

    /// In a period of any length, the number of allowed requests is at most the burst plus the
    /// tokens that arrived in the period. A request is rejected only if it would exceed this
    /// number.
    #[tokio::test(start_paused = true)]
    async fn no_period_has_more_or_fewer_requests_than_the_rate_allows() {
        let start = Instant::now();
        for seed in 0..200 {
            let rng = Rng::from_seed(seed);
            let rate =
                Rate { per_second: 0.1 + rng.unit() * 100.0, burst: 1.0 + rng.below(20) as f64 };
            let (mut bucket, mut now) = (TokenBucket::new(rate), start);
            let mut allowed: Vec<Instant> = Vec::new();
            for _ in 0..200 {
                now += rng.jitter(Duration::from_secs_f64(3.0 / rate.per_second));
                // Number of requests that are still allowed in the period that permits the fewest.
                // Each period begins with an allowed request and ends now.
                let room = allowed
                    .iter()
                    .rev()
                    .zip(1_u32..)
                    .map(|(since, count)| {
                        let arrived = (now - *since).as_secs_f64() * rate.per_second;
                        rate.burst + arrived - f64::from(count)
                    })
                    .fold(rate.burst, f64::min);
                let taken = bucket.take(now);
                // If the room is almost exactly one request, the result depends on rounding.
                if (room - 1.0).abs() > 1e-6 {
                    assert_eq!(taken, room > 1.0, "seed {seed}: room for {room}");
                }
                if taken {
                    allowed.push(now);
                }
            }
        }
    }

    #[tokio::test(start_paused = true)]
    async fn limit_can_change_at_any_time() {
        let (limit, clock) = (RateLimit::default(), Clock::system());
        let allowed = |limit: &RateLimit| (0..50).filter(|_| limit.admit(&clock)).count();
        assert_eq!(allowed(&limit), 50, "there is no limit at first");
        let rate = |burst| Some(Rate { per_second: 1.0, burst });
        // Columns: new limit, and how many of 50 requests are then allowed.
        for (new, expected) in [(rate(7.0), 7), (rate(7.0), 0), (rate(5.0), 5), (None, 50)] {
            limit.set(new);
            assert_eq!(allowed(&limit), expected, "{new:?}");
        }
    }
}

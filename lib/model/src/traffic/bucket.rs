//! The token buckets of rate limits. Times count from any fixed moment.

use std::collections::BTreeMap;
use std::time::Duration;

use super::request::{QuotaGrant, QuotaRequest};
use crate::row::TrafficLimitV1;

/// Debts above the tokens of this many periods are forgiven, so that calls soon pass again.
const DEBT_PERIODS_MAX: f64 = 4.0;

/// Number of buckets in each of the two generations of [`RecentBuckets`].
const GENERATION_MAX: usize = 50_000;

/// The size of a bucket, and how fast it fills.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct QuotaRate {
    /// Number of tokens in a full bucket.
    pub size: f64,
    /// Number of new tokens in each second.
    pub per_second: f64,
}

impl QuotaRate {
    /// Returns the rate of `calls` calls in each period of a limit.
    pub fn new(calls: u32, limit: &TrafficLimitV1) -> Self {
        let size = f64::from(calls);
        Self { size, per_second: size / limit.period_seconds() }
    }
}

/// A token bucket. It does not store its rate, so it keeps its level when the rule changes.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct QuotaBucket {
    /// Number of tokens; negative if more were used than it had.
    pub level: f64,
    /// Time of the last refill.
    pub updated: Duration,
}

impl QuotaBucket {
    /// A bucket that is full after its first refill.
    pub const FULL: Self = Self { level: f64::INFINITY, updated: Duration::ZERO };

    /// Adds the tokens for the time since the last refill.
    pub fn refill(&mut self, rate: QuotaRate, now: Duration) {
        let passed = now.saturating_sub(self.updated).as_secs_f64();
        self.level = (self.level + passed * rate.per_second).min(rate.size);
        self.updated = self.updated.max(now);
    }

    /// Creates the leader's bucket for the first request about it.
    pub fn assumed_by(request: &QuotaRequest, now: Duration) -> Self {
        Self { level: request.assumed_level as f64 / 1_000.0, updated: now }
    }

    /// Takes out what an agent has used, and lends it tokens from the rest.
    pub fn lend(&mut self, request: &QuotaRequest, rate: QuotaRate, now: Duration) -> QuotaGrant {
        self.refill(rate, now);
        // Bridged calls cause no debts: they used the tokens of a time that a new leader has missed.
        self.level -= f64::from(request.bridged).min(self.level.max(0.0));
        self.level = (self.level - f64::from(request.owed)).max(-DEBT_PERIODS_MAX * rate.size);
        let tokens = request.wanted.min(self.level as u32);
        self.level -= f64::from(tokens);
        QuotaGrant { tokens, level: (self.level * 1_000.0) as i64 }
    }
}

/// The buckets that were used last: at least 50,000, and at most twice as many.
#[derive(Debug)]
pub struct RecentBuckets<K, V> {
    young: BTreeMap<K, V>,
    old: BTreeMap<K, V>,
}

impl<K, V> Default for RecentBuckets<K, V> {
    fn default() -> Self {
        Self { young: BTreeMap::new(), old: BTreeMap::new() }
    }
}

impl<K: Ord, V> RecentBuckets<K, V> {
    /// Returns a bucket, which `new` creates if it is missing.
    pub fn get_or_insert(&mut self, key: K, new: impl FnOnce() -> V) -> &mut V {
        let known = self.old.remove(&key);
        if self.young.len() >= GENERATION_MAX && !self.young.contains_key(&key) {
            self.old = std::mem::take(&mut self.young);
        }
        self.young.entry(key).or_insert_with(|| known.unwrap_or_else(new))
    }

    /// Returns a bucket without counting this as a use.
    pub fn peek(&mut self, key: &K) -> Option<&mut V> {
        self.young.get_mut(key).or_else(|| self.old.get_mut(key))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_leader_lends_what_is_left_after_the_debts() {
        let rate = QuotaRate { size: 100.0, per_second: 100.0 };
        let mut bucket = QuotaBucket::FULL;
        // Columns: milliseconds, owed, bridged, wanted, then granted and left.
        for (ms, owed, bridged, wanted, tokens, left) in [
            (0, 10, 0, 20, 20, 70),
            (0, 0, 0, 90, 70, 0),
            (250, 50, 0, 10, 0, -25),
            (750, 0, 500, 10, 0, 0),
            (60_000, 0, 30, 0, 0, 70),
            (60_000, u32::MAX, 0, u32::MAX, 0, -400),
        ] {
            let request = QuotaRequest { owed, bridged, wanted, ..QuotaRequest::default() };
            let grant = bucket.lend(&request, rate, Duration::from_millis(ms));
            assert_eq!(grant, QuotaGrant { tokens, level: left * 1_000 }, "at {ms} ms");
        }
    }

    #[test]
    fn buckets_in_use_outlast_a_flood_of_others() {
        let mut buckets = RecentBuckets::default();
        for key in 1..=3 * GENERATION_MAX {
            buckets.get_or_insert(key, || 0);
            if key % 1_000 == 0 {
                *buckets.get_or_insert(0, || 0) += 1;
            }
        }
        assert!(buckets.young.len() + buckets.old.len() <= 2 * GENERATION_MAX);
        assert_eq!(buckets.peek(&0).copied(), Some(3 * GENERATION_MAX / 1_000));
        assert_eq!(buckets.peek(&1), None);
    }
}

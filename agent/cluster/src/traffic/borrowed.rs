//! An agent's part of one bucket of a global limit (no I/O). Times count from any fixed moment.
//!
//! No call waits for the leader. A call is paid from the first of these that has tokens:
//!
//! 1. While the leader's answer is late, as in an election, the agent continues at its recent pace.
//! 2. Tokens that it has borrowed, as many as its recent calls suggest.
//! 3. What it assumes to be left at the leader. It reports these calls afterwards. If several agents
//!    have used the same tokens, the leader's bucket has debts, and lends less later.

use std::time::Duration;

use model::Name;
use model::traffic::{QuotaBucket, QuotaGrant, QuotaRate, QuotaRequest};

/// Time after a call from which the leader's answer is late.
const LATE: Duration = Duration::from_millis(250);

/// The largest part of a full bucket that an agent holds.
const HELD_PART_MAX: f64 = 0.25;

#[derive(Debug, Clone)]
pub(super) struct BorrowedTokens {
    /// The rate at the last call.
    rate: QuotaRate,
    /// Borrowed tokens. They expire one period after `answered`.
    balance: u32,
    /// Time of the leader's last answer.
    answered: Duration,
    /// The leader's bucket as this agent assumes it to be.
    assumed: QuotaBucket,
    /// The tokens for the time in which the leader is late.
    bridge: QuotaBucket,
    /// Allowed calls in each second, as an average over about the last second.
    pace: f64,
    /// Whether there were calls that the leader has not answered for.
    is_due: bool,
    /// Calls since the last request to the leader, also refused ones, but not the first: a single
    /// call is no reason to borrow.
    demand: u32,
    /// Allowed calls since the leader's last answer.
    allowed: u32,
    owed: u32,
    bridged: u32,
}

impl BorrowedTokens {
    pub(super) fn new(rate: QuotaRate, now: Duration) -> Self {
        Self {
            rate,
            balance: 0,
            answered: now,
            assumed: QuotaBucket::FULL,
            bridge: empty_bridge(now),
            pace: rate.per_second,
            is_due: false,
            demand: 0,
            allowed: 0,
            owed: 0,
            bridged: 0,
        }
    }

    /// Notes that `count` calls ask for tokens. Returns whether a request has become due by this.
    pub(super) fn on_demand(&mut self, count: u32, rate: QuotaRate, now: Duration) -> bool {
        self.rate = rate;
        if now.saturating_sub(self.answered).as_secs_f64() * rate.per_second >= rate.size {
            self.balance = 0;
        }
        if self.is_due {
            self.demand = self.demand.saturating_add(count);
            let per_second = self.pace.min(rate.per_second);
            self.bridge.refill(QuotaRate { per_second, ..rate }, now);
            return false;
        }
        // Only an idle agent assumes new tokens. Otherwise each busy one would count all of them.
        self.assumed.refill(rate, now);
        (self.bridge, self.is_due) = (empty_bridge(now), true);
        true
    }

    /// Returns the number of calls that may be made now.
    pub(super) fn available(&self) -> u32 {
        let unborrowed = (self.bridge.level as u32).saturating_add(self.assumed.level as u32);
        self.balance.saturating_add(unborrowed)
    }

    /// Returns the number of tokens that the whole limit lacks for `count` calls.
    pub(super) fn lack(&self, count: u32) -> f64 {
        f64::from(count) - f64::from(self.balance) - self.assumed.level
    }

    /// Pays for calls, which must be available.
    pub(super) fn take(&mut self, count: u32) {
        let bridged = count.min(self.bridge.level as u32);
        let borrowed = (count - bridged).min(self.balance);
        let owed = count - bridged - borrowed;
        self.bridge.level -= f64::from(bridged);
        self.balance -= borrowed;
        self.assumed.level -= f64::from(owed);
        self.bridged = self.bridged.saturating_add(bridged);
        self.owed = self.owed.saturating_add(owed);
        self.allowed = self.allowed.saturating_add(count);
    }

    /// Returns the request for the leader. It can be made again if it gets no answer.
    pub(super) fn request(&mut self, limit: Name, bucket: u64) -> QuotaRequest {
        let held_max = ((self.rate.size * HELD_PART_MAX) as u32).max(1);
        let needed = std::mem::take(&mut self.demand).saturating_mul(2).min(held_max);
        QuotaRequest {
            limit,
            bucket,
            owed: self.owed,
            bridged: self.bridged,
            wanted: needed.saturating_sub(self.balance),
            assumed_level: ((self.assumed.level + f64::from(self.owed)) * 1_000.0) as i64,
        }
    }

    /// Takes the leader's answer to a request. Returns whether the next one is due already.
    pub(super) fn on_grant(&mut self, to: &QuotaRequest, grant: QuotaGrant, now: Duration) -> bool {
        let seconds = now.saturating_sub(self.answered).as_secs_f64().max(0.001);
        let (latest, kept) = (f64::from(self.allowed) / seconds, (-seconds).exp());
        self.pace = self.pace * kept + latest * (1.0 - kept);
        self.owed = self.owed.saturating_sub(to.owed);
        self.bridged = self.bridged.saturating_sub(to.bridged);
        self.balance = self.balance.saturating_add(grant.tokens);
        let level = grant.level as f64 / 1_000.0 - f64::from(self.owed);
        self.assumed = QuotaBucket { level, updated: now };
        (self.bridge, self.answered, self.allowed) = (empty_bridge(now), now, 0);
        self.is_due = self.demand > 0;
        self.is_due
    }
}

fn empty_bridge(now: Duration) -> QuotaBucket {
    QuotaBucket { level: 0.0, updated: now + LATE }
}

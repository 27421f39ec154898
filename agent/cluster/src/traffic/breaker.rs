//! The circuit breaker of one instance (no I/O). Times count from any fixed moment.

use std::collections::BTreeMap;
use std::time::Duration;

use model::Name;
use model::row::{CircuitBreakerV1, TrafficRulesV1};
use model::rpc::Instance;
use model::traffic::CallReport;
use model::traffic::remote::borrowed_from;

/// Number of successes in a row that close a breaker that is half open.
const SUCCESSES_TO_CLOSE: u32 = 3;

/// Number of parts in which the calls of a window are counted.
const SLOTS: usize = 10;

/// Time after its window for which a closed breaker without reports is kept.
const KEPT: Duration = Duration::from_secs(600);

/// The node and the id of an instance.
pub(super) type InstanceKey = (Name, Name);

/// The breakers of a service that are not closed, each with the time of its last change.
pub(super) type TrippedBreakers = BTreeMap<InstanceKey, (BreakerState, Duration)>;

/// The node of a borrowed instance is named as in the WAN pool, because both datacenters may use its name.
pub(super) fn instance_key(instance: &Instance) -> InstanceKey {
    let node = match borrowed_from(instance) {
        Some(datacenter) => format!("{}.{datacenter}", instance.node.name).into(),
        None => Name::clone(&instance.node.name),
    };
    (node, Name::clone(&instance.service.id))
}

/// Whether an instance gets calls.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum BreakerState {
    /// It gets its share.
    #[default]
    Closed,
    /// It is left out.
    Open,
    /// It is tried again, with a tenth of its weight.
    HalfOpen,
}

impl BreakerState {
    /// Returns the state as clients see it.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Closed => "closed",
            Self::Open => "open",
            Self::HalfOpen => "half-open",
        }
    }
}

/// Decides from the results of calls whether an instance gets further ones.
#[derive(Debug, Clone, Default)]
pub(super) struct Breaker {
    pub(super) state: BreakerState,
    /// When the state began.
    pub(super) since: Duration,
    reported: Duration,
    /// Errors in a row while it is closed, and successes in a row while it is half open.
    run: u32,
    /// Calls and errors in each part of the window, the newest first.
    slots: [(u32, u32); SLOTS],
}

impl Breaker {
    /// Counts a report. An open breaker ignores it, because it is about calls that began earlier.
    pub(super) fn on_report(&mut self, report: &CallReport, rule: CircuitBreakerV1, now: Duration) {
        if report.count == 0 {
            return;
        }
        let is_slow = rule.slow_ms > 0 && rt::millis(report.duration) >= rule.slow_ms;
        let errors = if report.is_ok && !is_slow { 0 } else { report.count };
        let passed = self.slots_since_report(rule, now);
        self.slots.rotate_right(passed);
        self.slots[..passed].fill((0, 0));
        let (calls, failed) = self.slots[0];
        self.slots[0] = (calls.saturating_add(report.count), failed.saturating_add(errors));
        self.reported = now;
        match self.state {
            BreakerState::Open => {}
            BreakerState::HalfOpen if errors > 0 => self.enter(BreakerState::Open, now),
            BreakerState::HalfOpen => {
                self.run = self.run.saturating_add(report.count);
                if self.run >= SUCCESSES_TO_CLOSE {
                    self.enter(BreakerState::Closed, now);
                }
            }
            BreakerState::Closed if errors == 0 => self.run = 0,
            BreakerState::Closed => {
                self.run = self.run.saturating_add(errors);
                let (calls, errors) = self.calls_and_errors(rule, now);
                let are_many = rule.error_rate > 0
                    && calls >= rule.calls_min.into()
                    && errors * u64::from(TrafficRulesV1::WHOLE)
                        >= calls * u64::from(rule.error_rate);
                if are_many || (rule.consecutive > 0 && self.run >= rule.consecutive) {
                    self.enter(BreakerState::Open, now);
                }
            }
        }
    }

    /// Takes the next step if its time has come. Returns false if the breaker can be forgotten.
    pub(super) fn on_tick(&mut self, rule: CircuitBreakerV1, now: Duration) -> bool {
        if now >= self.deadline(rule) {
            match self.state {
                BreakerState::Open => self.enter(BreakerState::HalfOpen, now),
                BreakerState::HalfOpen => self.enter(BreakerState::Closed, now),
                BreakerState::Closed => return false,
            }
        }
        true
    }

    /// Returns the time of the next step without reports.
    pub(super) fn deadline(&self, rule: CircuitBreakerV1) -> Duration {
        let (pause, active) = (Duration::from_millis(rule.pause_ms), self.since.max(self.reported));
        match self.state {
            BreakerState::Open => self.since + pause,
            BreakerState::HalfOpen => active + pause,
            BreakerState::Closed => active + Duration::from_millis(rule.window_ms) + KEPT,
        }
    }

    /// Returns the numbers of calls and errors in the window that ends now.
    pub(super) fn calls_and_errors(&self, rule: CircuitBreakerV1, now: Duration) -> (u64, u64) {
        let current = &self.slots[..SLOTS - self.slots_since_report(rule, now)];
        current.iter().fold((0, 0), |(calls, errors), slot| {
            (calls + u64::from(slot.0), errors + u64::from(slot.1))
        })
    }

    /// Returns a number up to [`SLOTS`].
    fn slots_since_report(&self, rule: CircuitBreakerV1, now: Duration) -> usize {
        let slot = |time: Duration| rt::millis(time) / (rule.window_ms / SLOTS as u64).max(1);
        slot(now).saturating_sub(slot(self.reported)).min(SLOTS as u64) as usize
    }

    fn enter(&mut self, state: BreakerState, now: Duration) {
        (self.state, self.since, self.run) = (state, now, 0);
        if state == BreakerState::Closed {
            self.slots.fill((0, 0));
        }
    }
}

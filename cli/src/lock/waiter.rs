//! Decides whether a command without a running job tries again after a failure. Does no I/O.
//!
//! Such a command has nothing to protect, so it outlasts an outage. All times are readings of
//! [`rt::os::boot_time`].

use std::time::Duration;

use client::ApiError;
use model::command::Rejection;
use model::row::SERF_HEALTH;

/// Pause before the next attempt.
pub(super) const RETRY: Duration = Duration::from_secs(1);
/// Time after which an agent that has never answered counts as a wrong address.
const FIRST_ANSWER_MAX: Duration = Duration::from_secs(60);
/// Length of an outage from which the user is told. An election is shorter.
const QUIET_TIME: Duration = Duration::from_secs(5);

/// The reason for which an attempt to get the lock has failed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Setback {
    /// The agent or the servers do not work now.
    Outage,
    /// The session has ended, so the next attempt needs a new one.
    SessionEnded,
    /// The catalog lacks the agent's node, as it may after a long outage.
    MissingNode,
    /// The cluster works, and another attempt would fail in the same way.
    Refusal,
}

impl Setback {
    /// Consul's API has no codes for the refusals that concern sessions, so their fixed texts decide.
    pub(super) fn of(error: &ApiError, session: Option<&str>) -> Self {
        let says = |rejection: Rejection| error.to_string().contains(&rejection.to_string());

        if error.is_outage() || says(Rejection::SessionCheckCritical(SERF_HEALTH.into())) {
            Self::Outage
        } else if session.is_some_and(|id| says(Rejection::InvalidSession(id.into()))) {
            Self::SessionEnded
        } else if says(Rejection::SessionNode) || says(Rejection::SessionCheck(SERF_HEALTH.into()))
        {
            Self::MissingNode
        } else {
            Self::Refusal
        }
    }
}

/// What a command does after a [`Setback`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum WaitDecision {
    /// Try again at this time. `warns` is true once in each outage.
    Retry { at: Duration, warns: bool },
    /// Exit with an error. The lock is not known to be busy, so `-busy-exit-code` does not apply.
    Fail,
}

/// The state of a command that waits for its lock.
#[derive(Debug)]
pub(super) struct Waiter {
    started: Duration,
    /// The end of `-timeout` or of the period of `-once-per`, whichever comes first.
    give_up_at: Option<Duration>,
    has_answer: bool,
    has_retried: bool,
    /// When the attempts began to fail.
    failing_since: Option<Duration>,
    has_warned: bool,
}

impl Waiter {
    pub(super) fn new(
        now: Duration,
        timeout: Option<Duration>,
        period_end: Option<Duration>,
    ) -> Self {
        let timeout_end = timeout.map(|timeout| now.saturating_add(timeout));
        Self {
            started: now,
            give_up_at: timeout_end.into_iter().chain(period_end).min(),
            has_answer: false,
            has_retried: false,
            failing_since: None,
            has_warned: false,
        }
    }

    /// Returns whether the agent has ever answered.
    pub(super) fn has_answer(&self) -> bool {
        self.has_answer
    }

    /// Notes that the agent has answered, which shows that its address is right.
    pub(super) fn on_answer(&mut self) {
        self.has_answer = true;
    }

    /// Notes that the servers have created or renewed the session, which ends an outage.
    pub(super) fn on_session(&mut self) {
        self.failing_since = None;
        self.has_warned = false;
    }

    pub(super) fn on_setback(&mut self, now: Duration, setback: Setback) -> WaitDecision {
        let is_final = match setback {
            Setback::Outage | Setback::SessionEnded => false,
            // Without an outage before it, the agent is not allowed to register its node.
            Setback::MissingNode => !self.has_retried,
            Setback::Refusal => true,
        };
        let unanswered_end = (!self.has_answer).then(|| self.started + FIRST_ANSWER_MAX);
        let end = self.give_up_at.into_iter().chain(unanswered_end).min().unwrap_or(Duration::MAX);
        if is_final || now >= end {
            return WaitDecision::Fail;
        }

        let since = *self.failing_since.get_or_insert(now);
        let warns = !self.has_warned && (!self.has_answer || now >= since + QUIET_TIME);
        self.has_warned |= warns;
        self.has_retried = true;
        WaitDecision::Retry { at: end.min(now + RETRY), warns }
    }
}

#[cfg(test)]
mod tests {
    use reqwest::StatusCode;

    use super::*;

    /// Fails in this way from the time 0 on. Returns the seconds at which the waiter warns and gives up.
    fn run(mut waiter: Waiter, setback: Setback) -> (Vec<u64>, Option<u64>) {
        let mut warnings = Vec::new();
        let mut now = Duration::ZERO;
        while now.as_secs() < 1_000 {
            let WaitDecision::Retry { at, warns } = waiter.on_setback(now, setback) else {
                return (warnings, Some(now.as_secs()));
            };
            warnings.extend(warns.then_some(now.as_secs()));
            now = at;
        }
        (warnings, None)
    }

    fn answered(timeout_s: Option<u64>, period_s: Option<u64>) -> Waiter {
        let [timeout, period] = [timeout_s, period_s].map(|it| it.map(Duration::from_secs));
        Waiter { has_answer: true, ..Waiter::new(Duration::ZERO, timeout, period) }
    }

    #[test]
    fn outage_ends_a_waiter_only_at_its_timeout_or_the_end_of_its_period() {
        for (timeout_s, period_s, end_s) in [
            (None, None, None),
            (Some(90), None, Some(90)),
            (None, Some(600), Some(600)),
            (Some(900), Some(600), Some(600)),
        ] {
            assert_eq!(run(answered(timeout_s, period_s), Setback::Outage), (vec![5], end_s));
        }
    }

    #[test]
    fn agent_that_never_answers_ends_a_waiter_after_a_minute() {
        let waiter = Waiter::new(Duration::ZERO, None, Some(Duration::from_secs(600)));
        assert_eq!(run(waiter, Setback::Outage), (vec![0], Some(60)));
    }

    #[test]
    fn refusal_ends_a_waiter_at_once_but_a_node_may_be_missing_after_an_outage() {
        for (setback, end_after_outage) in
            [(Setback::Refusal, Some(0)), (Setback::MissingNode, None)]
        {
            assert_eq!(run(answered(None, None), setback).1, Some(0));

            let mut waiter = answered(None, None);
            waiter.on_setback(Duration::ZERO, Setback::Outage);
            assert_eq!(run(waiter, setback).1, end_after_outage);
        }
    }

    #[test]
    fn refusals_that_follow_an_outage_are_recognised() {
        for (text, setback) in [
            ("apply failed: Check 'serfHealth' is in critical state", Setback::Outage),
            ("apply failed: Missing node registration", Setback::MissingNode),
            ("raft apply failed: invalid session \"x\"", Setback::SessionEnded),
            ("Invalid Session TTL", Setback::Refusal),
        ] {
            let error =
                ApiError::Refused(StatusCode::INTERNAL_SERVER_ERROR, format!("500 ({text})"));
            assert_eq!(Setback::of(&error, Some("x")), setback, "{text}");
        }
    }
}

//! Decides when a session is renewed, and for how long its client gets answers.
//!
//! A client trusts its session until it has heard nothing for two thirds of the timeout. The session
//! lasts for a whole timeout after the start of its last confirmed renewal. So an answer is safe for a
//! third of the timeout after that, even if it is the last thing that the client hears.

use std::time::Duration;

use tokio::time::Instant;

use crate::CloseReason;

/// Longest time between two renewals for a busy client. A session outlasts its timeout by as much.
const INTERVAL_MAX: Duration = Duration::from_secs(2);

/// Pause after a renewal that has failed.
const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// The renewals of one session.
pub(super) struct Heartbeat {
    timeout: Duration,
    /// The start of the last renewal that the leader has confirmed.
    confirmed: Instant,
    /// The start of the renewal that is in flight.
    in_flight: Option<Instant>,
    /// Whether the client has sent something that no renewal accounts for.
    is_needed: bool,
    next_renewal: Instant,
    /// The end of the connection while a renewal is pending.
    end: Instant,
}

impl Heartbeat {
    /// Starts with a session that was requested at `started`, and has just been granted.
    pub(super) fn new(timeout: Duration, started: Instant, now: Instant) -> Self {
        let mut heartbeat = Self {
            timeout,
            confirmed: started,
            in_flight: Some(started),
            is_needed: false,
            next_renewal: now,
            end: now,
        };
        heartbeat.on_confirmed(now);
        if heartbeat.is_needed {
            // The client does not trust the session before it gets its first answer.
            heartbeat.end = now + timeout * 2 / 3;
        }
        heartbeat
    }

    pub(super) fn timeout(&self) -> Duration {
        self.timeout
    }

    pub(super) fn on_heard(&mut self, now: Instant) {
        if !self.is_pending() {
            // After a long pause, the renewal still needs its time.
            self.end = self.end.max((now + self.timeout / 3).min(self.end()));
        }
        self.is_needed = true;
    }

    /// Whether the leader has yet to learn that the client was heard.
    pub(super) fn is_pending(&self) -> bool {
        self.is_needed || self.in_flight.is_some()
    }

    /// Returns whether to start a renewal now, or fails if the connection must be closed.
    pub(super) fn begin_renewal(&mut self, now: Instant) -> Result<bool, CloseReason> {
        if now >= self.end() {
            return Err(if self.is_pending() {
                CloseReason::Unconfirmed
            } else {
                CloseReason::Silent
            });
        }
        let is_due = self.due().is_some_and(|due| now >= due);
        if is_due {
            (self.in_flight, self.is_needed) = (Some(now), false);
        }
        Ok(is_due)
    }

    pub(super) fn on_confirmed(&mut self, now: Instant) {
        let Some(started) = self.in_flight.take() else { return };
        self.confirmed = started;
        self.end = started + self.timeout * 2 / 3;
        self.next_renewal = started + (self.timeout / 8).min(INTERVAL_MAX);
        self.is_needed |= !self.is_fresh(now);
    }

    pub(super) fn on_failed(&mut self, now: Instant) {
        (self.in_flight, self.is_needed, self.next_renewal) = (None, true, now + RETRY_PAUSE);
    }

    /// Whether the client may get bytes. Events need no renewal until its next ping is due.
    pub(super) fn may_send(&self, now: Instant) -> bool {
        self.is_fresh(now) || (!self.is_pending() && now < self.confirmed + self.timeout / 3)
    }

    pub(super) fn deadline(&self) -> Instant {
        self.due().map_or(self.end(), |due| due.min(self.end()))
    }

    /// A silent client keeps its connection for as long as its session is certain to last.
    fn end(&self) -> Instant {
        if self.is_pending() { self.end } else { self.confirmed + self.timeout }
    }

    fn due(&self) -> Option<Instant> {
        (self.is_needed && self.in_flight.is_none()).then_some(self.next_renewal)
    }

    /// A quarter instead of a third leaves time for the way to the client.
    fn is_fresh(&self, now: Instant) -> bool {
        now < self.confirmed + self.timeout / 4
    }
}

//! TTL checks, which turn critical unless a client reports their status in time.

use std::time::Duration;

use model::catalog::logged_output::TTL_EXPIRED;
use tokio::time::Instant;

/// Minimum time until an expired check is examined again. Without this limit, a check with a TTL of
/// nanoseconds would be examined all the time. Such TTLs occur, because a number without a unit
/// means nanoseconds in the HTTP API.
const EXPIRED_PAUSE_MIN: Duration = Duration::from_secs(1);

/// Decides when a TTL check expires. Only a report from a client can make the check passing again.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct TtlCheck {
    ttl: Duration,
    deadline: Instant,
    expired: bool,
}

impl TtlCheck {
    /// Starts the timer.
    pub(crate) fn new(ttl: Duration, now: Instant) -> Self {
        Self { ttl, deadline: now + ttl, expired: false }
    }

    /// Restarts the timer.
    pub(crate) fn on_heartbeat(&mut self, now: Instant) {
        self.deadline = now + self.ttl;
        self.expired = false;
    }

    /// Returns true on the first call after the TTL has passed without a heartbeat, and false on
    /// all other calls. After that, the next call is due after another TTL, but not before
    /// [`EXPIRED_PAUSE_MIN`] has passed.
    pub(crate) fn on_tick(&mut self, now: Instant) -> bool {
        if now < self.deadline {
            return false;
        }
        self.deadline = now + self.ttl.max(EXPIRED_PAUSE_MIN);
        !std::mem::replace(&mut self.expired, true)
    }

    /// Returns when to call [`TtlCheck::on_tick`] next.
    pub(crate) fn next_deadline(&self) -> Instant {
        self.deadline
    }
}

/// Returns the output of an expired check. If the last output already says that the TTL has
/// expired, returns it unchanged. This happens if a check has expired, is registered again, and
/// expires again without a heartbeat.
pub(crate) fn expired_text(last_output: &str) -> String {
    if last_output.is_empty() {
        TTL_EXPIRED.to_owned()
    } else if last_output.starts_with(TTL_EXPIRED) {
        last_output.to_owned()
    } else {
        format!("{TTL_EXPIRED} (last output before timeout follows): {last_output}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn check_expires_once_when_the_ttl_has_passed() {
        let start = Instant::now();
        let second = Duration::from_secs(1);
        let mut check = TtlCheck::new(10 * second, start);
        assert!(!check.on_tick(start + 9 * second));
        check.on_heartbeat(start + 9 * second);
        assert_eq!(check.next_deadline(), start + 19 * second);
        assert!(!check.on_tick(start + 18 * second));
        assert!(check.on_tick(start + 19 * second));
        assert!(!check.on_tick(start + 20 * second));
        assert!(!check.on_tick(start + 29 * second), "reported only once");
        check.on_heartbeat(start + 30 * second);
        assert!(check.on_tick(start + 40 * second));
    }

    #[tokio::test(start_paused = true)]
    async fn expired_check_with_a_very_short_ttl_is_not_due_again_immediately() {
        let now = Instant::now();
        let mut check = TtlCheck::new(Duration::from_nanos(30), now);
        let late = now + Duration::from_millis(1);
        assert!(check.on_tick(late));
        assert_eq!(check.next_deadline(), late + EXPIRED_PAUSE_MIN);
    }

    #[test]
    fn output_of_an_expired_check_contains_the_last_report() {
        assert_eq!(expired_text(""), "TTL expired");
        assert_eq!(expired_text("busy"), "TTL expired (last output before timeout follows): busy");
    }

    #[test]
    fn output_does_not_grow_when_a_check_expires_again() {
        let once = expired_text("all well");
        assert_eq!(once, "TTL expired (last output before timeout follows): all well");
        assert_eq!(expired_text(&once), once);
        assert_eq!(expired_text(&expired_text("")), "TTL expired");
    }
}

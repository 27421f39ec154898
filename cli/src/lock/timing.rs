//! Derives the deadlines of a job from the confirmations of its lock. Does no I/O.
//!
//! A confirmation is a read at the leader that shows the session as the holder. The key can be lost right
//! after the request was *sent*, and the servers then keep it closed for the lock-delay. So the job must be gone
//! by the time of sending plus the lock-delay, however late the response arrives.
//!
//! All times are readings of [`rt::os::boot_time`].

use std::time::Duration;

use cmdline::child::GRACE;
use rt::os::JobDeadline;

pub(super) const LOCK_DELAY_DEFAULT: Duration = Duration::from_secs(15);
/// Shortest lock-delay. After [`GRACE`], the margin and one interval, it leaves 3 s for an election.
pub(super) const LOCK_DELAY_MIN: Duration = Duration::from_secs(10);
/// Longest lock-delay. Servers shorten a longer one to this.
pub(super) const LOCK_DELAY_MAX: Duration = Duration::from_secs(60);

/// Time for the guard to wake up, and for the system to remove the killed processes. It also covers 200 ms in
/// which the leader may still confirm a holder after it has proposed the entry that starts the lock-delay.
pub(super) const REACTION_TIME: Duration = Duration::from_millis(700);
/// The servers' clocks may run faster than ours by one part in this many.
pub(super) const DRIFT_PARTS: u32 = 50;

/// Time from one confirmation of a lock to the next.
const INTERVAL: Duration = Duration::from_secs(1);
/// Time from a failed request for a confirmation to the next.
const RETRY: Duration = Duration::from_millis(250);
/// Number of requests that can go unanswered, one after the other, in the time that a confirmation gives.
const ATTEMPTS: u32 = 4;

/// The times that the holder of a lock keeps to.
#[derive(Debug, Clone, Copy)]
pub(super) struct HoldTiming {
    /// Time after a confirmation in which the job runs undisturbed.
    run_time: Duration,
    interval: Duration,
}

impl HoldTiming {
    /// `lock_delay` is at least [`LOCK_DELAY_MIN`].
    pub(super) fn of_lock(lock_delay: Duration) -> Self {
        debug_assert!(lock_delay >= LOCK_DELAY_MIN, "options raise a shorter delay");
        let margin = REACTION_TIME + lock_delay / DRIFT_PARTS;
        Self { run_time: lock_delay - margin - GRACE, interval: INTERVAL }
    }

    /// A semaphore has no lock-delay. Its confirmation renews the session, which lasts for its TTL at least.
    pub(super) fn of_semaphore(ttl: Duration) -> Self {
        Self { run_time: ttl, interval: ttl / 2 }
    }

    /// Returns the deadline that a confirmation gives.
    pub(super) fn deadline(self, sent: Duration) -> JobDeadline {
        let terminate_at = sent + self.run_time;
        JobDeadline { terminate_at, kill_at: terminate_at + GRACE }
    }

    /// Returns the time limit of a request for a confirmation.
    pub(super) fn request_max(self) -> Duration {
        self.run_time / ATTEMPTS
    }

    /// Returns when to send the request that follows one.
    pub(super) fn next_request(self, sent: Duration, is_confirmed: bool) -> Duration {
        sent + if is_confirmed { self.interval } else { RETRY }
    }

    /// Returns whether a confirmation leaves enough time to start the job and to get the next one.
    pub(super) fn may_start(self, sent: Duration, now: Duration) -> bool {
        now < sent + self.run_time / 2
    }
}

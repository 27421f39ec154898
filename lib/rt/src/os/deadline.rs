//! The deadline of a job, and the rule by which it is enforced. Does no I/O.
//!
//! All times are readings of [`boot_time`](super::boot_time). They are never sent as durations, because the
//! sender may be paused between computing and sending one.

use std::time::Duration;

/// Longest sleep while waiting for a deadline. Timers stand still while the machine is suspended, so this is
/// how late a deadline is noticed afterwards.
const SLEEP_MAX: Duration = Duration::from_millis(100);

/// The times at which a job must end.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct JobDeadline {
    /// The job is asked to end.
    pub terminate_at: Duration,
    /// The job is killed.
    pub kill_at: Duration,
}

/// What must be done to a job now.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DeadlineAction {
    /// Ask its processes to end.
    Terminate,
    /// Kill them.
    Kill,
}

/// Decides when a job is terminated and killed.
#[derive(Debug, Clone, Copy)]
pub struct DeadlineTimer {
    deadline: JobDeadline,
    last_action: Option<DeadlineAction>,
}

impl DeadlineTimer {
    /// Creates the timer of a job that is about to start.
    pub fn new(deadline: JobDeadline) -> Self {
        Self { deadline, last_action: None }
    }

    /// Replaces the deadline, unless the job has already been asked to end.
    pub fn extend(&mut self, deadline: JobDeadline) {
        if self.last_action.is_none() {
            self.deadline = deadline;
        }
    }

    /// Notes that another process has asked the job to end. Many programs skip their cleanup after a second
    /// request.
    pub fn on_terminated(&mut self) {
        self.last_action.get_or_insert(DeadlineAction::Terminate);
    }

    /// Returns the action that is due, each at most once.
    pub fn on_tick(&mut self, now: Duration) -> Option<DeadlineAction> {
        self.next_deadline().filter(|at| now >= *at)?;

        let is_over = now >= self.deadline.kill_at;
        self.last_action =
            Some(if is_over { DeadlineAction::Kill } else { DeadlineAction::Terminate });
        self.last_action
    }

    /// Returns the time of the next action, or `None` after the job was killed.
    pub fn next_deadline(&self) -> Option<Duration> {
        match self.last_action {
            None => Some(self.deadline.terminate_at),
            Some(DeadlineAction::Terminate) => Some(self.deadline.kill_at),
            Some(DeadlineAction::Kill) => None,
        }
    }
}

/// Waits until [`boot_time`](super::boot_time) has reached a time.
pub async fn sleep_until_boot_time(at: Duration) {
    while let Some(left) = at.checked_sub(super::boot_time()).filter(|left| !left.is_zero()) {
        tokio::time::sleep(left.min(SLEEP_MAX)).await;
    }
}

#[cfg(test)]
mod tests {
    use super::DeadlineAction::{Kill, Terminate};
    use super::*;

    fn deadline(seconds: u64) -> JobDeadline {
        let terminate_at = Duration::from_secs(seconds);
        JobDeadline { terminate_at, kill_at: terminate_at + Duration::from_secs(5) }
    }

    fn ticks<const N: usize>(
        timer: &mut DeadlineTimer,
        at: [u64; N],
    ) -> [Option<DeadlineAction>; N] {
        at.map(|seconds| timer.on_tick(Duration::from_secs(seconds)))
    }

    #[test]
    fn late_extension_does_not_revive_a_terminated_job() {
        let mut timer = DeadlineTimer::new(deadline(5));
        timer.extend(deadline(10));
        assert_eq!(ticks(&mut timer, [9, 10, 11]), [None, Some(Terminate), None]);

        timer.extend(deadline(20));
        assert_eq!(ticks(&mut timer, [14, 15, 16]), [None, Some(Kill), None]);
    }

    #[test]
    fn job_gets_no_grace_after_its_deadline_and_no_second_request_to_end() {
        assert_eq!(ticks(&mut DeadlineTimer::new(deadline(5)), [60]), [Some(Kill)]);

        let mut timer = DeadlineTimer::new(deadline(5));
        timer.on_terminated();
        assert_eq!(ticks(&mut timer, [5, 10]), [None, Some(Kill)]);
    }
}

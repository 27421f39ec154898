//! Decides when an agent reports its problems (no I/O).
//!
//! Repetitions also inform a new leader, and make up for a lost report. A lost empty report needs none,
//! because the leader drops what is not repeated.

use std::time::Duration;

use model::problem_report::ReportedProblem;
use model::rpc::RpcError;
use tokio::time::Instant;

/// Remembers the last report.
#[derive(Debug, Default)]
pub(super) struct ReportSchedule {
    problems: Vec<ReportedProblem>,
    sent: Option<Instant>,
    is_refused: bool,
}

impl ReportSchedule {
    /// Returns whether these problems must be sent now, and then counts them as sent.
    pub(super) fn take_due(
        &mut self,
        problems: &[ReportedProblem],
        now: Instant,
        interval: Duration,
    ) -> bool {
        let is_old = self.sent.is_some_and(|sent| now >= sent + interval);
        let is_due = problems != self.problems || is_old && !problems.is_empty();
        if is_due {
            self.problems = problems.to_vec();
            self.sent = Some(now);
        }
        is_due
    }

    /// Records the answer to a report. Other errors than a refusal say nothing about the token.
    pub(super) fn on_result(&mut self, result: &Result<(), RpcError>) {
        match result {
            Ok(()) => self.is_refused = false,
            Err(error) => self.is_refused |= error.is_denied(),
        }
    }

    /// Whether the agent has problems, and the servers refuse its token for them.
    pub(super) fn is_refused(&self) -> bool {
        self.is_refused && !self.problems.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const INTERVAL: Duration = Duration::from_secs(15);

    fn problems(tasks: &[&str]) -> Vec<ReportedProblem> {
        tasks.iter().map(|&task| ReportedProblem { task: task.into(), is_severe: false }).collect()
    }

    #[test]
    fn changes_are_sent_and_problems_are_repeated_but_health_is_silent() {
        let start = rt::Clock::system().now();
        let mut schedule = ReportSchedule::default();
        for (second, tasks, is_due) in [
            (0, &[][..], false),
            (100, &[], false),
            (102, &["a"], true),
            (116, &["a"], false),
            (117, &["a"], true),
            (119, &["a", "b"], true),
            (121, &[], true),
            (500, &[], false),
        ] {
            let now = start + Duration::from_secs(second);
            assert_eq!(schedule.take_due(&problems(tasks), now, INTERVAL), is_due, "at {second} s");
        }
    }

    #[test]
    fn refusal_lasts_until_a_success_or_the_end_of_the_problems() {
        let now = rt::Clock::system().now();
        let mut schedule = ReportSchedule::default();
        schedule.take_due(&problems(&["a"]), now, INTERVAL);
        for (result, is_refused) in [
            (Err(RpcError::NoLeader), false),
            (Err(RpcError::AclNotFound), true),
            (Err(RpcError::NoLeader), true),
            (Ok(()), false),
            (Err(RpcError::AclNotFound), true),
        ] {
            schedule.on_result(&result);
            assert_eq!(schedule.is_refused(), is_refused, "{result:?}");
        }

        schedule.take_due(&[], now, INTERVAL);
        assert!(!schedule.is_refused());
    }
}

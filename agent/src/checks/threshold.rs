//! Decides when the status of a check changes: after enough consecutive successes or failures.

use model::row::Status;

use super::ProbeResult;

/// Counts consecutive successes and failures of one check, and compares them with its thresholds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct CheckThreshold {
    success_before_passing: u32,
    failures_before_warning: u32,
    failures_before_critical: u32,
    successes: u32,
    failures: u32,
}

impl CheckThreshold {
    /// Creates counters that have already reached their thresholds, so that the first result takes
    /// effect immediately.
    pub(crate) fn new(success: u32, warning: u32, critical: u32) -> Self {
        let warning = if warning == 0 { critical } else { warning };
        Self {
            success_before_passing: success,
            failures_before_warning: warning,
            failures_before_critical: critical,
            successes: success,
            failures: critical,
        }
    }

    /// Sets the counters for a check that had `status` before the agent restarted. If the
    /// thresholds require several equal results, the first result after the restart alone does not
    /// change the status.
    pub(crate) fn resumed(self, status: Status) -> Self {
        match status {
            Status::Passing | Status::Warning => Self { failures: 0, ..self },
            Status::Critical => Self { successes: 0, ..self },
        }
    }

    /// Records a result of a check that has the status `current`. Returns the status to publish, or `None`
    /// if status and output stay as they are. A failure never improves the status.
    pub(crate) fn on_result(&mut self, current: Status, result: &ProbeResult) -> Option<Status> {
        if result.final_word {
            return Some(result.status);
        }
        match result.status {
            Status::Passing | Status::Warning => {
                self.successes = self.successes.saturating_add(1);
                self.failures = 0;
                (self.successes >= self.success_before_passing).then_some(result.status)
            }
            Status::Critical => {
                self.failures = self.failures.saturating_add(1);
                self.successes = 0;
                if self.failures >= self.failures_before_critical {
                    Some(Status::Critical)
                } else if self.failures >= self.failures_before_warning {
                    Some(if current == Status::Critical { current } else { Status::Warning })
                } else {
                    None
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use Status::{Critical, Passing, Warning};

    fn run(mut threshold: CheckThreshold, results: &[Status]) -> Vec<Option<Status>> {
        let mut current = Passing;
        let probe = |status: &Status| {
            let published = threshold.on_result(current, &ProbeResult::new(*status, String::new()));
            current = published.unwrap_or(current);
            published
        };
        results.iter().map(probe).collect()
    }

    #[test]
    fn without_thresholds_every_result_counts() {
        assert_eq!(
            run(CheckThreshold::new(0, 0, 0), &[Critical, Passing, Warning, Critical]),
            [Some(Critical), Some(Passing), Some(Warning), Some(Critical)]
        );
    }

    #[test]
    fn first_result_takes_effect_immediately() {
        assert_eq!(run(CheckThreshold::new(3, 0, 3), &[Critical]), [Some(Critical)]);
        assert_eq!(run(CheckThreshold::new(3, 0, 3), &[Passing]), [Some(Passing)]);
    }

    #[test]
    fn failures_turn_the_status_to_warning_and_then_critical() {
        assert_eq!(
            run(CheckThreshold::new(0, 2, 3), &[Passing, Critical, Critical, Critical, Critical]),
            [Some(Passing), None, Some(Warning), Some(Critical), Some(Critical)]
        );
        assert_eq!(
            run(CheckThreshold::new(0, 0, 3), &[Passing, Critical, Critical, Critical]),
            [Some(Passing), None, None, Some(Critical)]
        );
    }

    #[test]
    fn a_failure_after_too_few_successes_leaves_a_check_critical() {
        assert_eq!(
            run(
                CheckThreshold::new(3, 1, 3),
                &[Critical, Passing, Critical, Passing, Passing, Passing]
            ),
            [Some(Critical), None, Some(Critical), None, None, Some(Passing)]
        );
    }

    #[test]
    fn successes_must_be_consecutive_and_warnings_count_as_success() {
        assert_eq!(
            run(CheckThreshold::new(2, 0, 0), &[Critical, Passing, Critical, Passing, Warning]),
            [Some(Critical), None, Some(Critical), None, Some(Warning)]
        );
    }

    #[test]
    fn thresholds_outlast_a_restart_of_the_agent() {
        let resumed = |status| CheckThreshold::new(2, 0, 3).resumed(status);
        assert_eq!(
            run(resumed(Passing), &[Critical, Critical, Critical]),
            [None, None, Some(Critical)]
        );
        assert_eq!(run(resumed(Critical), &[Passing, Passing]), [None, Some(Passing)]);
        assert_eq!(
            run(CheckThreshold::new(0, 0, 0).resumed(Passing), &[Critical]),
            [Some(Critical)]
        );
    }

    #[test]
    fn final_result_ignores_the_thresholds() {
        let mut threshold = CheckThreshold::new(0, 0, 5);
        threshold.on_result(Critical, &ProbeResult::new(Passing, String::new()));
        let late = ProbeResult { status: Critical, output: String::new(), final_word: true };
        assert_eq!(threshold.on_result(Passing, &late), Some(Critical));
    }
}

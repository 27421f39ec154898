//! Keeps events that repeat, or that come in masses, from flooding the log.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::Instant;

/// The time to which the limits apply.
const PERIOD: Duration = Duration::from_secs(60);
/// Number of lines in a period about one subject.
const SUBJECT_LINES_MAX: u32 = 5;
/// Number of lines in a period about all subjects.
const LINES_MAX: u32 = 100;

/// Decides which events get a line of their own, and counts the others for a summary.
#[derive(Debug)]
pub struct LogLimiter<T> {
    /// The time of the period's first event.
    began: Option<Instant>,
    lines: u32,
    /// The subjects that have got a line in this period.
    subjects: BTreeMap<String, SubjectEvents<T>>,
    /// Number of the events of all other subjects.
    others: u64,
}

#[derive(Debug)]
struct SubjectEvents<T> {
    lines: u32,
    withheld: u64,
    last_withheld: Option<T>,
}

/// The events of a period that have got no line.
#[derive(Debug, PartialEq, Eq)]
pub struct LogSummary<T> {
    /// For each subject with such events, the last one and their number.
    pub repeated: Vec<(T, u64)>,
    /// Number of the events whose subjects have got no line at all.
    pub others: u64,
}

impl<T> Default for LogLimiter<T> {
    fn default() -> Self {
        Self { began: None, lines: 0, subjects: BTreeMap::new(), others: 0 }
    }
}

impl<T> LogLimiter<T> {
    /// Counts an event. Returns it if it gets a line now.
    pub fn admit(&mut self, subject: &str, event: T, now: Instant) -> Option<T> {
        self.began.get_or_insert(now);
        let has_room = self.lines < LINES_MAX;
        if has_room && !self.subjects.contains_key(subject) {
            let new = SubjectEvents { lines: 0, withheld: 0, last_withheld: None };
            self.subjects.insert(subject.to_owned(), new);
        }
        let Some(known) = self.subjects.get_mut(subject) else {
            self.others += 1;
            return None;
        };

        if has_room && known.lines < SUBJECT_LINES_MAX {
            known.lines += 1;
            self.lines += 1;
            return Some(event);
        }
        known.withheld += 1;
        known.last_withheld = Some(event);
        None
    }

    /// Returns the end of the running period, at which [`Self::take_summary`] must be called.
    pub fn period_end(&self) -> Option<Instant> {
        self.began.map(|began| began + PERIOD)
    }

    /// Ends the period if its time is over, and returns its summary.
    pub fn take_summary(&mut self, now: Instant) -> Option<LogSummary<T>> {
        self.period_end().filter(|end| now >= *end)?;
        let Self { subjects, others, .. } = std::mem::take(self);

        let repeated =
            subjects.into_values().filter_map(|it| Some((it.last_withheld?, it.withheld)));
        Some(LogSummary { repeated: repeated.collect(), others })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn flapping_and_masses_are_summed_up_and_the_next_period_has_lines_again() {
        let (mut limiter, now) = (LogLimiter::default(), Instant::now());

        let flaps: Vec<u32> = (1..=8).filter_map(|n| limiter.admit("web", n, now)).collect();
        assert_eq!(flaps, [1, 2, 3, 4, 5]);
        let mass = (0..1_000).filter_map(|n| limiter.admit(&format!("job-{n}"), n, now));
        assert_eq!(mass.count(), 95);

        assert_eq!(limiter.take_summary(now + PERIOD / 2), None);
        let summary = LogSummary { repeated: vec![(8, 3)], others: 905 };
        assert_eq!(limiter.take_summary(now + PERIOD), Some(summary));
        assert_eq!(limiter.admit("web", 9, now + PERIOD), Some(9));
    }
}

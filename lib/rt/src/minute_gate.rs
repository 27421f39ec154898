//! Lets a warning that clients can cause appear once a minute.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::time::Duration;

use tokio::time::Instant;

use crate::lock;

const PERIOD: Duration = Duration::from_secs(60);
/// Maximum number of subjects that pass within one period.
const SUBJECTS_MAX: usize = 16;

/// Lets each subject, such as the address of a client, pass once a minute. Unlike a
/// [`LogLimiter`](crate::LogLimiter), it writes no summary, and so needs no task.
#[derive(Debug, Default)]
pub struct MinuteGate(Mutex<BTreeMap<String, Instant>>);

impl MinuteGate {
    /// Creates a gate that no subject has passed.
    pub const fn new() -> Self {
        Self(Mutex::new(BTreeMap::new()))
    }

    /// Returns whether this subject gets a line now.
    pub fn admits(&self, subject: &str, now: Instant) -> bool {
        let mut passed = lock(&self.0);
        passed.retain(|_, at| now < *at + PERIOD);

        let is_admitted = passed.len() < SUBJECTS_MAX && !passed.contains_key(subject);
        if is_admitted {
            passed.insert(subject.to_owned(), now);
        }
        is_admitted
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_limited_number_of_subjects_passes_once_in_each_minute() {
        let gate = MinuteGate::new();
        let start = Instant::now();
        let admitted = |now| (0..100).filter(|n| gate.admits(&(n / 2).to_string(), now)).count();

        assert_eq!(admitted(start), SUBJECTS_MAX);
        assert_eq!(admitted(start + PERIOD / 2), 0);
        assert_eq!(admitted(start + PERIOD), SUBJECTS_MAX);
    }
}

//! Counts the failures of each judge in one step (no I/O). Three bad samples in a row do not reveal a
//! release that fails only some of its requests.

use std::collections::BTreeMap;
use std::net::SocketAddr;

/// Number of failures below which a judge cannot fail a step.
pub(super) const FAILURES_NEEDED: u32 = 3;

/// A judge fails a step if at least one in this many tries has failed.
pub(super) const TRIES_PER_FAILURE: u32 = 10;

/// Something that is asked in each sample.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Judge {
    Probe(SocketAddr),
    Command,
}

/// The result of asking a judge once.
#[derive(Debug, Clone)]
pub(super) struct Verdict {
    pub(super) judge: Judge,
    pub(super) failure: Option<String>,
}

#[derive(Debug, Default)]
pub(super) struct FailureTally(BTreeMap<Judge, JudgeCounts>);

#[derive(Debug, Default)]
struct JudgeCounts {
    tries: u32,
    failures: u32,
    last_failure: String,
}

impl FailureTally {
    pub(super) fn record(&mut self, verdict: &Verdict) {
        let counts = self.0.entry(verdict.judge).or_default();
        counts.tries = counts.tries.saturating_add(1);
        if let Some(failure) = &verdict.failure {
            counts.failures = counts.failures.saturating_add(1);
            counts.last_failure.clone_from(failure);
        }
    }

    /// Describes the judges that have failed too often.
    pub(super) fn objections(&self) -> Vec<String> {
        let is_bad = |it: &&JudgeCounts| {
            it.failures >= FAILURES_NEEDED
                && it.failures.saturating_mul(TRIES_PER_FAILURE) >= it.tries
        };
        let describe = |JudgeCounts { tries, failures, last_failure }: &JudgeCounts| {
            format!("{failures} of {tries} tries have failed, the last with {last_failure}")
        };
        self.0.values().filter(is_bad).map(describe).collect()
    }
}

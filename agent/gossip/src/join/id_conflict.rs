//! Decides when a node whose id is in use stops joining (no I/O).
//!
//! Such a node usually runs on a copy of another node's data directory. If it went on trying, it would
//! take the original's place at the original's next restart. It can also be an original whose place was taken
//! while it hung, so the texts blame neither.
//!
//! A node that has only moved to another address is refused for seconds, until the members have noticed that its old address is silent.

use std::time::Duration;

use tokio::time::Instant;

/// Time for which a node must be refused without interruption before it stops joining.
const REFUSED_MAX: Duration = Duration::from_secs(60);

/// What the log and `muster doctor` say about a node that has stopped joining.
pub(super) const EXPLANATION: &str = "a live member has had this agent's node id for a minute, so this \
    agent has stopped joining until it is restarted. One of the two probably runs on a copy of the \
    other's data directory: find out which, and start that one with its own node_name and another data_dir";

/// Follows the refusals of this node's id.
#[derive(Debug, Default)]
pub(super) struct IdConflict {
    /// The time of the first of the refusals in a row.
    since: Option<Instant>,
}

impl IdConflict {
    /// Records whether an attempt was refused for this node's id. If so, returns the time that is left
    /// until one more refusal ends all attempts; zero if this one does.
    pub(super) fn on_attempt(&mut self, is_refused: bool, now: Instant) -> Option<Duration> {
        self.since = is_refused.then(|| self.since.unwrap_or(now));
        self.since.map(|since| (since + REFUSED_MAX).saturating_duration_since(now))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_minute_of_refusals_in_a_row_ends_the_attempts() {
        let start = rt::Clock::system().now();
        let mut conflict = IdConflict::default();
        for (second, is_refused, left) in [
            (0, true, Some(60)),
            (59, true, Some(1)),
            (61, false, None),
            (62, true, Some(60)),
            (122, true, Some(0)),
        ] {
            let found = conflict.on_attempt(is_refused, start + Duration::from_secs(second));
            assert_eq!(found, left.map(Duration::from_secs), "at {second} s");
        }
    }
}

//! Estimates how far this node can trust its own failure detection.

use std::time::Duration;

/// Lifeguard's local health score (Dadgar, Phillips, Currey: "Lifeguard", §IV.A). A node with a bad
/// score probes more slowly and waits longer for answers.
///
/// These are signs that this node itself has a problem: its probes fail, the members that it asks
/// to probe another member do not reply, or it is suspected.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct LocalHealth(u8);

impl LocalHealth {
    /// The worst score. It corresponds to Consul's `awareness_max_multiplier` of 8.
    const WORST: u8 = 7;

    /// Improves the score, because a probe was answered.
    pub(crate) fn good(&mut self) {
        self.0 = self.0.saturating_sub(1);
    }

    /// Worsens the score. `signs` is the number of signs that this node has a problem.
    pub(crate) fn bad(&mut self, signs: u8) {
        self.0 = self.0.saturating_add(signs).min(Self::WORST);
    }

    /// The score, from 0 (healthy) to 7.
    pub(crate) fn score(self) -> u8 {
        self.0
    }

    /// Lengthens a timeout or interval if the score is bad.
    pub(crate) fn stretch(self, time: Duration) -> Duration {
        time * (1 + u32::from(self.0))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_score_is_limited_and_lengthens_timeouts() {
        let mut health = LocalHealth::default();
        health.good();
        assert_eq!(health.stretch(Duration::from_secs(1)), Duration::from_secs(1));
        for (signs, score) in [(1, 1), (3, 4), (0, 4), (200, 7)] {
            health.bad(signs);
            assert_eq!(health.score(), score);
        }
        assert_eq!(health.stretch(Duration::from_secs(1)), Duration::from_secs(8));
        health.good();
        assert_eq!(health.score(), 6);
    }
}

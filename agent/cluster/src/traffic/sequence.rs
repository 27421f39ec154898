//! Spreads answers evenly over shares.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// Maps a number to the range from 0 to just below 1.
pub(super) fn fraction(number: u64) -> f64 {
    (number >> 11) as f64 / (1_u64 << 53) as f64
}

/// Yields numbers from 0 to 1 that cover this range evenly, in steps of the golden ratio. So shares
/// are exact to a few answers, also for a client that gets only every second or third one. Clones
/// share the position.
#[derive(Debug, Clone, Default)]
pub struct EvenSequence(Arc<AtomicU64>);

impl PartialEq for EvenSequence {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}

impl EvenSequence {
    /// Starts at a position. It should be random, because some agents give only a few answers.
    pub(super) fn new(start: u64) -> Self {
        Self(Arc::new(AtomicU64::new(start)))
    }

    /// Returns the next number.
    pub fn turn(&self) -> f64 {
        fraction(self.0.fetch_add(0x9e37_79b9_7f4a_7c15, Ordering::Relaxed))
    }
}

//! Numbers that a reload of the configuration changes.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// A number in the settings that can change while tasks use it. Clones share the value. The default
/// is 0.
#[derive(Debug, Clone, Default)]
pub struct Tunable(Arc<AtomicU64>);

impl Tunable {
    /// Creates a number with this value.
    pub fn new(value: u64) -> Self {
        Self(Arc::new(AtomicU64::new(value)))
    }

    /// Returns the current value.
    pub fn get(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }

    /// Changes the value for all clones.
    pub fn set(&self, value: u64) {
        self.0.store(value, Ordering::Relaxed);
    }
}

impl PartialEq for Tunable {
    fn eq(&self, other: &Self) -> bool {
        self.get() == other.get()
    }
}

impl Eq for Tunable {}

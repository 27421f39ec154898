//! Shows operators where the memory of the process is.

use std::sync::atomic::{AtomicUsize, Ordering};

use metrics::Gauge;

/// The estimated size of one large holder of memory, in bytes.
///
/// Several gauges can have the same name. The metric has the sum of those that still exist.
#[derive(Debug)]
pub struct MemoryGauge {
    bytes: AtomicUsize,
    metric: Gauge,
}

impl MemoryGauge {
    /// Creates a gauge without bytes. `holder` is the label of its metric.
    pub fn new(holder: &'static str) -> Self {
        let metric = metrics::gauge!("muster.memory_bytes", "holder" => holder);
        Self { bytes: AtomicUsize::new(0), metric }
    }

    /// Returns a function that owns a new gauge and sets it, for code that cannot depend on this crate.
    pub fn setter(holder: &'static str) -> impl Fn(usize) + Send + Sync + 'static {
        let gauge = Self::new(holder);
        move |bytes| gauge.set(bytes)
    }

    /// Returns the bytes of this gauge alone.
    pub fn get(&self) -> usize {
        self.bytes.load(Ordering::Relaxed)
    }

    /// Replaces the size.
    pub fn set(&self, bytes: usize) {
        let old = self.bytes.swap(bytes, Ordering::Relaxed);
        self.metric.increment(bytes as f64 - old as f64);
    }

    /// Counts memory that the holder has taken.
    pub fn add(&self, bytes: usize) {
        self.bytes.fetch_add(bytes, Ordering::Relaxed);
        self.metric.increment(bytes as f64);
    }

    /// Counts memory that the holder has freed.
    pub fn subtract(&self, bytes: usize) {
        self.bytes.fetch_sub(bytes, Ordering::Relaxed);
        self.metric.decrement(bytes as f64);
    }
}

impl Drop for MemoryGauge {
    fn drop(&mut self) {
        self.set(0);
    }
}

//! Counts wake-ups of blocking reads.

use std::sync::atomic::{AtomicU64, Ordering};

use metrics::Counter;

/// Counts how often changes woke blocking reads, and how many of these wake-ups were unnecessary.
/// After an unnecessary wake-up, the new index is not above the request's index, so the read must
/// wait again.
///
/// Unnecessary wake-ups are expected in two cases. The client's index may be in the future, after
/// an archive was restored. Or the requested object is still missing, while the index of its table
/// has risen.
pub(crate) struct WakeCounters {
    woken: AtomicU64,
    spurious: AtomicU64,
    woken_counter: Counter,
    spurious_counter: Counter,
}

impl Default for WakeCounters {
    fn default() -> Self {
        Self {
            woken: AtomicU64::new(0),
            spurious: AtomicU64::new(0),
            woken_counter: metrics::counter!("muster.watch.woken"),
            spurious_counter: metrics::counter!("muster.watch.spurious"),
        }
    }
}

impl WakeCounters {
    /// Counts a wake-up. `news` says whether the read has new data to return.
    pub(crate) fn count(&self, news: bool) {
        self.woken.fetch_add(1, Ordering::Relaxed);
        self.woken_counter.increment(1);
        if !news {
            self.spurious.fetch_add(1, Ordering::Relaxed);
            self.spurious_counter.increment(1);
        }
    }

    /// Returns the number of all wake-ups, and the number of unnecessary ones.
    #[cfg(test)]
    pub(crate) fn counts(&self) -> (u64, u64) {
        (self.woken.load(Ordering::Relaxed), self.spurious.load(Ordering::Relaxed))
    }
}

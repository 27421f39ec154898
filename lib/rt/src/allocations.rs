//! Counts the allocations of the process. Unlike time, their number does not depend on the machine, so
//! tests can give each request a budget.

use std::cell::Cell;
use std::sync::atomic::{AtomicU64, Ordering};

/// Number of allocations that a thread adds to the total at once. A shared counter for each of them
/// would cost more than the allocation.
const BATCH: u8 = 128;

static TOTAL: AtomicU64 = AtomicU64::new(0);

thread_local! {
    static UNREPORTED: Cell<u8> = const { Cell::new(0) };
}

/// Counts an allocation. Never allocates or panics, so an allocator may call it.
#[inline]
pub fn count_one() {
    let _ = UNREPORTED.try_with(|unreported| {
        unreported.set((unreported.get() + 1) % BATCH);
        if unreported.get() == 0 {
            TOTAL.fetch_add(BATCH.into(), Ordering::Relaxed);
        }
    });
}

/// Returns the number of allocations since the start, without the last few of each thread.
pub fn total() -> u64 {
    TOTAL.load(Ordering::Relaxed)
}

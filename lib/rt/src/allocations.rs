//! Counts the allocations of the process, and their bytes. Unlike time, their number does not depend on the
//! machine, so tests can give each request a budget.

use std::cell::Cell;
use std::sync::atomic::{AtomicIsize, AtomicU64, Ordering};

/// Number of allocations that a thread adds to the total at once. A shared counter for each of them
/// would cost more than the allocation.
const BATCH: u8 = 128;
/// The same for bytes, in either direction.
const BATCH_BYTES: usize = 64 << 10;

static TOTAL: AtomicU64 = AtomicU64::new(0);
static LIVE_BYTES: AtomicIsize = AtomicIsize::new(0);

thread_local! {
    static UNREPORTED: Cell<u8> = const { Cell::new(0) };
    /// `None` if the thread reports each change at once.
    static UNREPORTED_BYTES: Cell<Option<isize>> = const { Cell::new(None) };
}

/// Counts an allocation, and returns whether it has completed a batch of this thread. Never allocates or
/// panics, so an allocator may call it.
#[inline]
pub fn count_one() -> bool {
    let unreported = (UNREPORTED.get() + 1) % BATCH;
    UNREPORTED.set(unreported);
    if unreported == 0 {
        TOTAL.fetch_add(BATCH.into(), Ordering::Relaxed);
    }
    unreported == 0
}

/// Returns the number of allocations since the start, without the last few of each thread.
pub fn total() -> u64 {
    TOTAL.load(Ordering::Relaxed)
}

/// Counts a block whose size changes, with 0 for one that is new or freed. An allocator may call it.
#[inline]
pub fn count_bytes(old: usize, new: usize) {
    let mut change = new.wrapping_sub(old).cast_signed();
    if let Some(unreported) = UNREPORTED_BYTES.get() {
        change = change.wrapping_add(unreported);
        if change.unsigned_abs() < BATCH_BYTES {
            UNREPORTED_BYTES.set(Some(change));
            return;
        }
        UNREPORTED_BYTES.set(Some(0));
    }
    LIVE_BYTES.fetch_add(change, Ordering::Relaxed);
}

/// Lets this thread report its bytes in batches. It must call [`end_batches`] before it ends, or the sum
/// would drift with each thread.
pub fn begin_batches() {
    UNREPORTED_BYTES.set(Some(0));
}

/// Reports the last batch of this thread.
pub fn end_batches() {
    LIVE_BYTES.fetch_add(UNREPORTED_BYTES.take().unwrap_or(0), Ordering::Relaxed);
}

/// Returns the size of all blocks that are in use, without the last batch of each thread.
pub fn live_bytes() -> usize {
    LIVE_BYTES.load(Ordering::Relaxed).try_into().unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bytes_are_exact_once_a_thread_has_ended_its_batches() {
        count_bytes(0, 100);
        assert_eq!(live_bytes(), 100);

        begin_batches();
        count_bytes(100, 150);
        assert_eq!(live_bytes(), 100);
        count_bytes(0, BATCH_BYTES);
        assert_eq!(live_bytes(), BATCH_BYTES + 150);

        count_bytes(150, 0);
        end_batches();
        assert_eq!(live_bytes(), BATCH_BYTES);
    }
}

//! The memory allocator, mimalloc. It reduces the processor time of a KV write by a tenth, compared
//! with the system's allocator. Windows keeps its own; see [`USES_SYSTEM_ALLOCATOR`].
//!
//! The crate `mimalloc` asks for an aligned block in every call. For most sizes, mimalloc then takes
//! a slower path and returns a block of the next larger size. This module only asks for an alignment
//! if ordinary blocks do not have it anyway.
#![expect(unsafe_code, reason = "an allocator cannot be written without it")]

use std::alloc::{GlobalAlloc, Layout, System};
use std::cell::Cell;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use libmimalloc_sys::{
    mi_collect, mi_free, mi_malloc, mi_malloc_aligned, mi_realloc_aligned, mi_zalloc,
    mi_zalloc_aligned,
};
use rt::allocations::{count_bytes, count_one};
use rt::os::USES_SYSTEM_ALLOCATOR;

/// Alignment in bytes that all of mimalloc's blocks have.
const ALIGNMENT: usize = size_of::<usize>();

/// Time after which each thread gives its empty pages back to the system.
const RELEASE_EVERY: Duration = Duration::from_secs(10);

/// How often the threads were asked to do so.
static RELEASE_ROUND: AtomicU64 = AtomicU64::new(0);

thread_local! {
    /// The latest round in which this thread has done so.
    static RELEASED_ROUND: Cell<u64> = const { Cell::new(0) };
}

/// Has free memory given back to the system regularly. By itself, mimalloc does that only after many
/// allocations, so a process at rest would keep the memory of its busiest time.
pub(crate) async fn keep_releasing() {
    loop {
        tokio::time::sleep(RELEASE_EVERY).await;
        RELEASE_ROUND.fetch_add(1, Ordering::Relaxed);
    }
}

/// Counts a block that is new or changes its size.
#[inline]
fn on_allocation(old_bytes: usize, new_bytes: usize) {
    count_bytes(old_bytes, new_bytes);
    if count_one() && !USES_SYSTEM_ALLOCATOR {
        release_if_due();
    }
}

/// Only the thread that owns a page can release it. The allocator is the one place that all threads pass.
#[cold]
fn release_if_due() {
    let round = RELEASE_ROUND.load(Ordering::Relaxed);
    if RELEASED_ROUND.replace(round) != round {
        // SAFETY: any thread may call it at any time, and it never calls this allocator.
        unsafe { mi_collect(true) }
    }
}

struct Allocator;

#[global_allocator]
static ALLOCATOR: Allocator = Allocator;

// SAFETY: each function returns null, or a block with the size and the alignment that were
// requested. All of them use the same allocator, and none of them unwinds.
unsafe impl GlobalAlloc for Allocator {
    #[inline]
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        on_allocation(0, layout.size());
        // SAFETY: the caller guarantees a size above 0, and each alignment is a power of two.
        unsafe {
            match layout.align() {
                _ if USES_SYSTEM_ALLOCATOR => System.alloc(layout),
                ..=ALIGNMENT => mi_malloc(layout.size()).cast(),
                alignment => mi_malloc_aligned(layout.size(), alignment).cast(),
            }
        }
    }

    #[inline]
    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        on_allocation(0, layout.size());
        // SAFETY: as in `alloc`.
        unsafe {
            match layout.align() {
                _ if USES_SYSTEM_ALLOCATOR => System.alloc_zeroed(layout),
                ..=ALIGNMENT => mi_zalloc(layout.size()).cast(),
                alignment => mi_zalloc_aligned(layout.size(), alignment).cast(),
            }
        }
    }

    #[inline]
    unsafe fn realloc(&self, block: *mut u8, layout: Layout, bytes: usize) -> *mut u8 {
        on_allocation(layout.size(), bytes);
        if USES_SYSTEM_ALLOCATOR {
            // SAFETY: the caller gives the guarantees that this function needs.
            return unsafe { System.realloc(block, layout, bytes) };
        }
        // This function already skips the slower path for small alignments.
        // SAFETY: the caller guarantees that the block comes from this allocator and is not freed.
        unsafe { mi_realloc_aligned(block.cast(), bytes, layout.align()).cast() }
    }

    #[inline]
    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        count_bytes(layout.size(), 0);
        if USES_SYSTEM_ALLOCATOR {
            // SAFETY: as in `realloc`.
            return unsafe { System.dealloc(block, layout) };
        }
        // SAFETY: as in `realloc`.
        unsafe { mi_free(block.cast()) }
    }
}

#[cfg(test)]
mod tests {
    use std::hint::black_box;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn freed_memory_returns_to_the_system_after_a_few_allocations() {
        let resident_mib = || rt::os::process_usage().resident.expect("known") >> 20;
        let blocks = black_box(vec![vec![1_u8; 4 << 10]; 64 << 10]);
        let peak = resident_mib();
        drop(blocks);

        _ = tokio::time::timeout(RELEASE_EVERY * 2, keep_releasing()).await;
        black_box(vec![Box::new(0); 1_000]);
        assert!(resident_mib() + 128 < peak, "{} of {peak} MiB remain", resident_mib());
    }

    #[test]
    fn blocks_have_the_requested_alignment_and_keep_it_when_they_grow() {
        for alignment in (0..=12).map(|power| 1_usize << power) {
            for bytes in [1, 7, 8, 24, 40, 100, 1_000, 5_000, 300_000] {
                let layout = Layout::from_size_align(bytes, alignment).expect("valid");
                let larger = Layout::from_size_align(bytes * 3, alignment).expect("valid");
                let is_aligned = |at: *mut u8| !at.is_null() && at.addr().is_multiple_of(alignment);
                // SAFETY: no size is 0. Each block is checked before it is used, and freed once.
                unsafe {
                    let (plain, zeroed) = (ALLOCATOR.alloc(layout), ALLOCATOR.alloc_zeroed(layout));
                    assert!(is_aligned(plain) && is_aligned(zeroed), "{layout:?}");
                    plain.write_bytes(7, bytes);
                    let grown = ALLOCATOR.realloc(plain, layout, larger.size());
                    assert!(is_aligned(grown), "{larger:?}");
                    assert_eq!(std::slice::from_raw_parts(grown, bytes), vec![7; bytes]);
                    assert_eq!(std::slice::from_raw_parts(zeroed, bytes), vec![0; bytes]);
                    ALLOCATOR.dealloc(grown, larger);
                    ALLOCATOR.dealloc(zeroed, layout);
                }
            }
        }
    }
}

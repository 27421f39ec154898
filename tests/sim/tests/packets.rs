//! Sends millions of invalid packets to gossip members. No packet may cause a panic, or make a
//! member allocate more than 1 MiB.
//!
//! `scripts/test sim packets NUMBER` sets the number of packets. The packets are sent to a member with
//! encryption keys and to a member without.

use std::alloc::{GlobalAlloc, Layout, System};
use std::sync::atomic::{AtomicUsize, Ordering};

use gossip::sim::FuzzTarget;
use rt::Rng;

/// Default number of packets.
const PACKETS: u64 = 1_000_000;
/// Maximum memory that one packet may allocate, in bytes.
const BYTES_MAX: usize = 1 << 20;
/// Number of packets that one member receives before a new member replaces it. The number is high,
/// so that the test notices memory that is never freed.
const PACKETS_EACH: u64 = 20_000;

/// Number of bytes that are allocated now, and the maximum of this number since [`most`] last reset
/// it.
static USED: AtomicUsize = AtomicUsize::new(0);
static MOST: AtomicUsize = AtomicUsize::new(0);

struct Counting;

#[global_allocator]
static COUNTING: Counting = Counting;

fn took(bytes: usize) {
    let used = USED.fetch_add(bytes, Ordering::Relaxed) + bytes;
    MOST.fetch_max(used, Ordering::Relaxed);
}

#[expect(unsafe_code, reason = "the trait of allocators is unsafe")]
// SAFETY: each call is passed on to the system's allocator unchanged.
unsafe impl GlobalAlloc for Counting {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        took(layout.size());
        // SAFETY: the call is passed on to the system's allocator unchanged.
        unsafe { System.alloc(layout) }
    }

    unsafe fn dealloc(&self, at: *mut u8, layout: Layout) {
        USED.fetch_sub(layout.size(), Ordering::Relaxed);
        // SAFETY: the call is passed on to the system's allocator unchanged.
        unsafe { System.dealloc(at, layout) }
    }

    unsafe fn realloc(&self, at: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        took(size);
        USED.fetch_sub(layout.size(), Ordering::Relaxed);
        // SAFETY: the call is passed on to the system's allocator unchanged.
        unsafe { System.realloc(at, layout, size) }
    }
}

/// Returns the maximum number of additional bytes that were allocated while `act` ran.
fn most(act: impl FnOnce()) -> usize {
    let before = USED.load(Ordering::Relaxed);
    MOST.store(before, Ordering::Relaxed);
    act();
    MOST.load(Ordering::Relaxed) - before
}

/// Creates an invalid packet. It consists of random bytes, or is a valid packet with bytes changed,
/// removed or inserted.
fn spoil(rng: &Rng, genuine: &[Vec<u8>], packet: &mut Vec<u8>) {
    let any = || rng.u64().to_le_bytes();
    let one = |of: usize| rng.below(of as u64) as usize;
    packet.clear();
    if one(16) == 0 {
        let length = one(1_500);
        (0..length.div_ceil(8)).for_each(|_| packet.extend(any()));
        return packet.truncate(length);
    }
    packet.extend(&genuine[one(genuine.len())]);
    for _ in 0..=one(4) {
        let at = one(packet.len() + 1);
        match one(8) {
            0 => packet.truncate(at),
            1 => packet.truncate(packet.len() - one(4).min(packet.len())),
            2 => {
                let other = &genuine[one(genuine.len())];
                packet.extend(&other[one(other.len())..]);
            }
            // Overwrite four bytes with the largest or the smallest value. They may be a count or a
            // length.
            3 => packet[at..].iter_mut().take(4).for_each(|byte| *byte = 0xff),
            4 => packet[at..].iter_mut().take(4).for_each(|byte| *byte = 0),
            _ => packet[at..].iter_mut().take(1).for_each(|byte| *byte = any()[0]),
        }
    }
}

fn variable(name: &str) -> Option<u64> {
    #[expect(clippy::disallowed_methods, reason = "environment variables select what to run")]
    let text = std::env::var(name).ok()?;
    Some(text.parse().unwrap_or_else(|_| panic!("{name}={text} is no number")))
}

/// Sends packets to a member. Returns the maximum number of bytes that a single packet made it
/// allocate.
fn largest(pristine: &FuzzTarget, seed: u64, packets: u64) -> usize {
    let rng = Rng::from_seed(seed);
    let mut target = pristine.clone();
    let frames = [pristine.state().to_vec()];
    let (mut packet, mut largest) = (Vec::with_capacity(1 << 20), 0);
    for number in 0..packets {
        if number % PACKETS_EACH == 0 {
            target = pristine.clone();
        }
        let used = if number % 64 == 0 {
            spoil(&rng, &frames, &mut packet);
            most(|| target.take_frame(&packet))
        } else {
            spoil(&rng, pristine.datagrams(), &mut packet);
            most(|| target.take_datagram(&packet))
        };
        largest = largest.max(used);
        assert!(used <= BYTES_MAX, "packet {number} took {used} bytes: {packet:?}");
    }
    largest
}

#[test]
#[expect(clippy::print_stdout, reason = "prints measurements for people")]
fn no_packet_panics_or_takes_much_memory() {
    let packets = variable("PACKETS").unwrap_or(PACKETS);
    // The variable `SEED` sets a seed. `NEW_SEED=1` chooses one at random.
    let seed = match variable("NEW_SEED") {
        Some(1) => Rng::from_os().u64() >> 32,
        _ => 1,
    };
    let seed = variable("SEED").unwrap_or(seed);
    for (pool, keys) in [("plain", &[][..]), ("sealed", &[1])] {
        let pristine = FuzzTarget::with_keys(keys);
        // Print the command that repeats this run now, because a panic would end the test.
        println!("{pool}, replay: scripts/test sim packets {packets} {seed}");
        let largest = largest(&pristine, seed, packets);
        println!("one packet allocated at most {largest} bytes");
    }
}

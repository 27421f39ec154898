//! Measures how long threads of this machine wait for a processor. Other programs, or the host of a
//! virtual machine, may keep an agent from answering in time, which is not the agent's fault.

use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use rustix::thread::{CpuSet, sched_getaffinity, sched_setaffinity};

use crate::http::request;
use crate::{Muster, Network, PATIENCE, now, skip, thread};

/// Pause between two measurements.
const PAUSE: Duration = Duration::from_millis(5);
/// A wait that is shorter than this is normal.
const SHORT: Duration = Duration::from_millis(10);
/// Maximum number of processors that are measured.
const PROCESSORS_MAX: usize = 8;
/// If a thread waits for a processor for this long, a live process can seem to be dead.
const STALL: Duration = Duration::from_millis(500);
/// Number of attempts after which [`repeat_after_stalls`] skips a test.
const ATTEMPTS: usize = 3;
/// Pause between two requests to an [`IndependentAgent`].
const REQUEST_PAUSE: Duration = Duration::from_millis(50);
/// Longest time that such a request takes while the processors are free.
const ANSWER_USUAL: Duration = Duration::from_millis(50);

/// The end and the length of each wait.
type Waits = Mutex<Vec<(Instant, Duration)>>;

/// Returns the waits so far. The first call starts to measure.
fn waits() -> &'static Waits {
    static WAITS: OnceLock<Waits> = OnceLock::new();
    WAITS.get_or_init(|| {
        let usable = sched_getaffinity(None).unwrap_or_default();
        let processors = (0..CpuSet::MAX_CPU).filter(|number| usable.is_set(*number));
        for processor in processors.take(PROCESSORS_MAX) {
            // The thread ends with the process.
            drop(thread(move || measure_processor(processor)));
        }
        Waits::default()
    })
}

/// Records a wait that ends now, unless it is short.
fn record(waited: Duration) {
    if waited > SHORT {
        waits().lock().unwrap_or_else(PoisonError::into_inner).push((now(), waited));
    }
}

/// Does nothing but sleep. If this thread wakes up too late, it had to wait for its processor.
fn measure_processor(number: usize) {
    let mut only = CpuSet::new();
    only.set(number);
    // If this fails, the thread measures the processors on which it happens to run.
    let _ = sched_setaffinity(None, &only);
    loop {
        let before = now();
        std::thread::sleep(PAUSE);
        record(before.elapsed().saturating_sub(PAUSE));
    }
}

/// Starts to measure.
pub fn measure() {
    waits();
}

/// Returns for how much of this period a thread would have waited for a processor. If several
/// processors were busy at the same time, this time counts once.
pub fn between(from: Instant, until: Instant) -> Duration {
    let waits = waits().lock().unwrap_or_else(PoisonError::into_inner);
    let spans = waits.iter().map(|(end, length)| (*end - *length, *end));
    let mut spans: Vec<(Instant, Instant)> =
        spans.filter(|(begin, end)| *begin < until && *end > from).collect();
    spans.sort_unstable();
    let (mut total, mut counted) = (Duration::ZERO, from);
    for (begin, end) in spans {
        let end = end.min(until);
        total += end.saturating_duration_since(begin.max(counted));
        counted = counted.max(end);
    }
    total
}

/// Returns the longest wait that ended in this period.
pub fn longest(from: Instant, until: Instant) -> Duration {
    let waits = waits().lock().unwrap_or_else(PoisonError::into_inner);
    let ended = waits.iter().filter(|(end, _)| (from..=until).contains(end));
    ended.map(|(_, length)| *length).max().unwrap_or_default()
}

/// Whether the machine has stalled since this time, so that answers may have been too late.
pub fn have_stalled_since(from: Instant) -> bool {
    // If a stall has just ended, give the other threads time to record it.
    std::thread::sleep(2 * PAUSE);
    longest(from, now()) >= STALL
}

/// Runs a test that a stall of the machine can spoil. Its error fails the test, unless there was a stall: then
/// the test is repeated, and finally skipped.
#[track_caller]
pub fn repeat_after_stalls(mut test: impl FnMut() -> Result<(), String>) {
    measure();

    for _ in 0..ATTEMPTS {
        let began = now();
        let Err(error) = test() else { return };
        assert!(have_stalled_since(began), "{error}");
    }
    skip("the machine stalled in each attempt");
}

/// Returns the result of `work`, and fails unless it has taken less than `limit`. The time in which threads have
/// waited for a processor does not count.
#[track_caller]
pub fn within<T>(limit: Duration, work: impl FnOnce() -> T) -> T {
    measure();
    let began = now();
    let result = work();
    let ended = now();

    // If a stall has just ended, give the other threads time to record it.
    std::thread::sleep(2 * PAUSE);
    let took = ended - began;
    let waited = between(began, ended);
    assert!(took < limit + waited, "{took:?}, of which the processors were busy for {waited:?}");
    result
}

/// An agent that needs no other process to answer requests. If its answers are late, it had to wait
/// for a processor. The other agents have to wait as long, although a thread that only sleeps may
/// get a processor at once.
pub struct IndependentAgent {
    stop: Arc<AtomicBool>,
    asking: Option<JoinHandle<()>>,
    _agent: Muster,
}

impl IndependentAgent {
    /// Starts the agent, and sends requests to it until this value is dropped.
    pub fn start(dir: &Path) -> Self {
        let agent = Muster::dev(dir, &Network::new().ip(1), &[]);
        agent.wait_for_leader();
        let (address, stop) = (agent.address(), Arc::new(AtomicBool::new(false)));
        let stopped = Arc::clone(&stop);
        let asking = thread(move || {
            while !stopped.load(Ordering::Relaxed) {
                let sent = now();
                let _ = request(&address, "GET", "/v1/health/service/consul", &[], b"", PATIENCE);
                record(sent.elapsed().saturating_sub(ANSWER_USUAL));
                std::thread::sleep(REQUEST_PAUSE);
            }
        });
        Self { stop, asking: Some(asking), _agent: agent }
    }
}

impl Drop for IndependentAgent {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::Relaxed);
        if let Some(asking) = self.asking.take() {
            let _ = asking.join();
        }
    }
}

#[test]
fn only_the_part_of_a_wait_in_the_period_counts() {
    let start = now() + Duration::from_secs(3_600);
    let at = |second| start + Duration::from_secs(second);
    let length = Duration::from_secs(4);
    // Two processors were busy at the same time from second 18 to 20.
    waits().lock().expect("no panic").extend([
        (at(10), length),
        (at(20), length),
        (at(22), length),
    ]);
    for (from, until, seconds) in [(0, 30, 10), (8, 30, 8), (8, 9, 1), (10, 16, 0), (9, 19, 4)] {
        assert_eq!(between(at(from), at(until)), Duration::from_secs(seconds), "{from} to {until}");
    }
}

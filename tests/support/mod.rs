//! Support code for all process tests: real `muster` processes on their own loopback addresses, a
//! small HTTP client, and waiting for conditions.
//!
//! Every test has its own loopback network (127.x.y.0), so tests run in parallel with the default
//! ports. Tests never sleep for a fixed time: [`eventually`] waits for a condition, and on timeout
//! fails with the last value seen.

#![allow(dead_code, unused_imports, reason = "each test binary uses only a part of this module")]

pub(crate) mod appconfig;
pub(crate) mod disk;
pub(crate) mod dns;
pub(crate) mod docker;
pub(crate) mod http;
pub(crate) mod namespaces;
pub(crate) mod net;
pub(crate) mod process;
pub(crate) mod provider;

use std::time::{Duration, Instant};

pub(crate) use http::http;
pub(crate) use net::Network;
pub(crate) use process::Muster;

/// Time limit for everything that only has to happen at all. It is long, because the tests also run
/// on slow machines that do other work at the same time.
pub(crate) const PATIENCE: Duration = Duration::from_secs(60);

/// Returns the current monotonic time.
#[expect(clippy::disallowed_methods, reason = "tests of real processes wait in real time")]
pub(crate) fn now() -> Instant {
    Instant::now()
}

/// Starts a thread that the test must join.
#[expect(clippy::disallowed_methods, reason = "tests drive real processes from several sides")]
pub(crate) fn thread<T: Send + 'static>(
    run: impl FnOnce() -> T + Send + 'static,
) -> std::thread::JoinHandle<T> {
    std::thread::spawn(run)
}

/// Calls `look` until it returns a value. After [`PATIENCE`], panics with the last error of `look`.
#[track_caller]
pub(crate) fn eventually<T>(what: &str, look: impl FnMut() -> Result<T, String>) -> T {
    within(PATIENCE, what, look)
}

/// Like [`eventually`], with its own time limit. The last call of `look` begins after the limit, so
/// that a stall of the machine cannot be the reason for the failure.
#[track_caller]
pub(crate) fn within<T>(
    limit: Duration,
    what: &str,
    mut look: impl FnMut() -> Result<T, String>,
) -> T {
    let start = now();
    loop {
        let is_last = start.elapsed() > limit;
        match look() {
            Ok(value) => return value,
            Err(last) if is_last => {
                panic!("not within {limit:?}: {what}; last seen: {last}")
            }
            Err(_) => std::thread::sleep(Duration::from_millis(20)),
        }
    }
}

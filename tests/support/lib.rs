//! Support code for tests and benchmarks: real `muster` processes on their own loopback addresses,
//! small clients, and waiting for conditions.
//!
//! Every test has its own loopback network (127.x.y.0), so tests run in parallel with the default
//! ports. Tests never sleep for a fixed time: [`eventually`] waits for a condition, and on timeout
//! fails with the last value seen.

#![expect(missing_docs, reason = "only tests use this crate, and many names say enough")]

pub mod appconfig;
pub mod certificates;
pub mod child;
pub mod disk;
pub mod dns;
pub mod docker;
pub mod grpc;
pub mod http;
mod installed;
pub mod nacos;
pub mod namespaces;
pub mod net;
pub mod openssl;
pub mod process;
pub mod processor_waits;
pub mod provider;
pub mod register;
pub mod relay;
mod skip;
pub mod zookeeper;

use std::time::{Duration, Instant};

pub use http::http;
pub use installed::installed;
pub use net::Network;
pub use process::Muster;
pub use skip::skip;

/// Time limit for everything that only has to happen at all. It is long, because the tests also run
/// on slow machines that do other work at the same time.
pub const PATIENCE: Duration = Duration::from_secs(60);

/// Makes two tests of each function, which takes a namespace for [`Muster::enter`].
#[macro_export]
macro_rules! test_in_namespaces {
    ($($test:ident),+ $(,)?) => {$(
        mod $test {
            #[test]
            fn in_default() {
                super::$test(None);
            }

            #[test]
            fn in_namespace() {
                super::$test(Some("shop"));
            }
        }
    )+};
}

/// Returns the current monotonic time.
#[expect(clippy::disallowed_methods, reason = "tests of real processes wait in real time")]
pub fn now() -> Instant {
    Instant::now()
}

/// Starts a thread that the test must join. It has the name of the test.
pub fn thread<T: Send + 'static>(
    run: impl FnOnce() -> T + Send + 'static,
) -> std::thread::JoinHandle<T> {
    let name = std::thread::current().name().unwrap_or_default().to_owned();
    std::thread::Builder::new().name(name).spawn(run).expect("a thread")
}

/// Calls `look` until it returns a value. After [`PATIENCE`], panics with the last error of `look`.
#[track_caller]
pub fn eventually<T>(what: &str, look: impl FnMut() -> Result<T, String>) -> T {
    within(PATIENCE, what, look)
}

/// Like [`eventually`], with its own time limit. The last call of `look` begins after the limit, so
/// that a stall of the machine cannot be the reason for the failure.
#[track_caller]
pub fn within<T>(limit: Duration, what: &str, mut look: impl FnMut() -> Result<T, String>) -> T {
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

//! Helpers for drivers, which are the tasks that do I/O. They cover:
//!
//! - named tasks ([`Tasks`]), the time that they take ([`TaskProfile`]), and threads for work that
//!   may hang ([`on_thread`]),
//! - work that blocks ([`spawn_blocking`]) and sockets ([`net`]), both of which a simulation replaces,
//! - work on many rows ([`large_work()`]),
//! - time ([`Clock`]), periodic work ([`sleep_until_tick`]) and seeded random numbers ([`Rng`]),
//! - everything that differs between operating systems ([`os`]),
//! - external programs with all their children ([`ProcessGroup`]),
//! - disks that are full ([`disk`]), and outputs that lose data ([`OutputLossCounter`]),
//! - limits for open connections ([`ConnectionLimit`]), rates of requests ([`RateLimit`]) and open
//!   files ([`raise_open_files`]),
//! - pauses between retries ([`Backoff`]), and the list of work that fails ([`problems`]),
//! - limits for lines in the log ([`LogLimiter`], [`MinuteGate`]),
//! - caches ([`BoundedCache`]),
//! - a limit for wrong passwords ([`AttemptLimit`]),
//! - requests that several callers share ([`SharedRequests`]),
//! - futures that are rarely ready ([`only_when_woken()`]),
//! - settings that a reload changes ([`Tunable`]),
//! - the number of [`allocations`], and the size of large holders of memory ([`MemoryGauge`]),
//! - mutexes without poisoning ([`lock`]), and
//! - immediate termination of the process ([`fatal()`]).
//!
//! This crate contains no application logic. The logic of the protocols does no I/O and does not
//! use this crate: it gets the time and a random source as arguments.

pub mod allocations;
mod attempt_limit;
mod backoff;
mod blocking;
mod cache;
mod clock;
mod connection_limit;
pub mod disk;
mod fatal;
#[cfg(feature = "sim")]
pub mod host;
mod large_work;
mod log_limiter;
mod memory_gauge;
mod minute_gate;
mod mutex;
pub mod net;
mod only_when_woken;
pub mod os;
mod outage;
mod planted;
pub mod problems;
mod profile;
mod rate_limit;
mod rng;
mod shared_requests;
mod tasks;
mod thread;
#[cfg(feature = "sim")]
mod thread_bound;
mod ticks;
mod tunable;
pub mod wrong_port;

pub use attempt_limit::AttemptLimit;
pub use backoff::{Backoff, Retry};
pub use blocking::{block_in_place, spawn_blocking};
pub use cache::{BoundedCache, CACHE_MEMORY_DEFAULT, MemoryShare, set_cache_memory};
pub use clock::{Clock, millis};
pub use connection_limit::{ConnectionLimit, ConnectionPermit, TooManyConnections};
pub use fatal::{fatal, fatal_on_panic, panic_as_error};
pub use large_work::{large_work, large_work_in_place};
pub use log_limiter::{LogLimiter, LogSummary};
pub use memory_gauge::MemoryGauge;
pub use minute_gate::MinuteGate;
pub use mutex::lock;
pub use only_when_woken::only_when_woken;
pub use os::{ProcessGroup, open_files, raise_open_files};
pub use outage::OutputLossCounter;
pub use problems::{ProblemHandle, ProblemKind};
pub use profile::{TaskProfile, TaskTime, TaskTimes};
pub use rate_limit::{Rate, RateLimit, TokenBucket};
pub use rng::{Rng, StdRng};
pub use shared_requests::{SharedRequest, SharedRequests};
pub use tasks::{StopReport, Tasks};
pub use thread::on_thread;
#[cfg(feature = "sim")]
pub use thread_bound::ThreadBoundFuture;
pub use ticks::{sleep_until_tick, start_ticks, tick_within};
pub use tunable::Tunable;

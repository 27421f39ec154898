//! Metrics of the process. All crates record them with the macros of the crate `metrics`. This
//! module collects them, and shows or sends them in the ways that Consul has too.
//!
//! | module | purpose |
//! |---|---|
//! | `store` | collects the values, and divides time into intervals of 10 s |
//! | `distribution` | quantiles, buckets and statistics of timers |
//! | `naming` | the names and units that operators see |
//! | `filter` | hides metrics by prefix |
//! | `prometheus`, `json` | the responses of `/v1/agent/metrics` |
//! | `machine` | memory, files and processor time of this process |
//! | `profile` | the tasks and threads that use the processor time |
//! | [`push`] | sends the metrics to statsd, statsite or DogStatsD |
//!
//! Recording a value costs one atomic operation, whether or not anything reads it. All other work
//! happens once per second, and whenever a client reads the metrics.

mod distribution;
mod filter;
mod json;
mod machine;
mod naming;
mod profile;
mod prometheus;
pub mod push;
mod store;

pub use filter::PrefixFilter;
pub use naming::MetricNaming;
pub(crate) use profile::RunningProfile;
pub use store::{Telemetry, TelemetryRecorder};

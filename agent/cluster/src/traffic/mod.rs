//! Applies traffic rules: routing, circuit breakers and rate limits.

mod report;

pub use report::CallReport;

//! Fuzzes the readers of traffic rules and of reports about calls.
#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| agent::fuzz::traffic_rules(bytes));

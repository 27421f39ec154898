//! Fuzzes the reader of Consul's snapshots.
#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| sync::fuzz_snapshot(bytes));

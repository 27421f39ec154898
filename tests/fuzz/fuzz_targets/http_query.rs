//! Fuzzes the parser of HTTP query strings.
#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| agent::fuzz::query(bytes));

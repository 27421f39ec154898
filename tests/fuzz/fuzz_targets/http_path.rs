//! Fuzzes the parser of HTTP paths.
#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| agent::fuzz::path(bytes));

//! Fuzzes the parser of path and query of key-value requests.
#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| agent::fuzz::kv_request(bytes));

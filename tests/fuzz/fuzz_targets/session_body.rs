//! Fuzzes the parser of the body of `session/create`.
#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| agent::fuzz::session_body(bytes));

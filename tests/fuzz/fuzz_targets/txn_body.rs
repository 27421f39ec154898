//! Fuzzes the parser of the body of `txn`.
#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| agent::fuzz::txn_body(bytes));

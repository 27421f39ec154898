//! Fuzzes the parsers of the identities of services and of intentions.
#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| agent::fuzz::intention(bytes));

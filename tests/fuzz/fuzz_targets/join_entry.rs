//! Fuzzes the parsers of the entries of `retry_join`, and of the replies of AWS.
#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| gossip::fuzz::join_entry(bytes));

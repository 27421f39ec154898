//! Fuzzes the parser of DNS names.
#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| agent::fuzz::dns_name(bytes));

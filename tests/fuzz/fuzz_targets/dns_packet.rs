//! Fuzzes the code that parses and answers DNS queries.
#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| agent::fuzz::dns_packet(bytes));

//! Fuzzes the parsers of Dubbo's and Curator's registrations.
#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| server::fuzz::znode_registration(bytes));

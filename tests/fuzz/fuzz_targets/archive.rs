//! Fuzzes the parser of snapshot archives.
#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| server::fuzz::archive(bytes));

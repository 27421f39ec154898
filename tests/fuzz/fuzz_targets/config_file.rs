//! Fuzzes the checks and the comparison of files in the configuration centre.
#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| formats::fuzz::config_file(bytes));

//! Fuzzes the requests of a stream of xDS.
#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| xds::fuzz(bytes));

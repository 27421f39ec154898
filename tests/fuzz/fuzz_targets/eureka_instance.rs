//! Fuzzes the readers and writers of Eureka's JSON and XML.
#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| eureka::fuzz::registration(bytes));

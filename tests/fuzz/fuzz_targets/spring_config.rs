//! Fuzzes the paths and formats of Spring Cloud Config.
#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| spring::fuzz::spring_config(bytes));

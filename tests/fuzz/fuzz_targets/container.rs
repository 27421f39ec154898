//! Fuzzes the readers of Docker's events and descriptions of containers.
#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| agent::fuzz::container(bytes));

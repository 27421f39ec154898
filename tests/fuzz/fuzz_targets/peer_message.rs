//! Fuzzes the handling of messages between agents that have lost the servers.
#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| peers::fuzz::message(bytes));

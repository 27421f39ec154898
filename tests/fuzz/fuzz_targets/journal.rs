//! Fuzzes the parser of the Raft log's journal.
#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| server::fuzz::journal(bytes));

//! Fuzzes the parser of the file with the master keys.
#![no_main]

libfuzzer_sys::fuzz_target!(|text: &str| drop(server::MasterKeys::parse(text)));

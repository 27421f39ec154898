//! Fuzzes the parser and the functions of templates.
#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| template::fuzz::template(bytes));

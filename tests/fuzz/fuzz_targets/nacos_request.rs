//! Fuzzes the messages, forms and long polls of Nacos.
#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| nacos::fuzz(bytes));

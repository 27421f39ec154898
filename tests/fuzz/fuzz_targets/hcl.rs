//! Fuzzes the parser of configuration files in HCL.
#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| agent::fuzz::hcl(bytes));

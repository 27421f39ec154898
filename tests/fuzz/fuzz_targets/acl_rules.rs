//! Fuzzes the parser of ACL rules, and the decisions that are based on them.
#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| agent::fuzz::acl_rules(bytes));

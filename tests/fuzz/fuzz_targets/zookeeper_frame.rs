//! Fuzzes ZooKeeper's codec, and the session that answers a request.
#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| zookeeper_core::fuzz::frame(bytes));

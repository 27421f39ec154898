//! Fuzzes the handling of gossip datagrams.
#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| gossip::fuzz::datagram(bytes));

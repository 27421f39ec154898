//! Fuzzes the handling of frames in gossip streams.
#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| gossip::fuzz::frame(bytes));

//! Fuzzes the parser of RPC frames, after the handshake.
#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| net::fuzz::frames(bytes));

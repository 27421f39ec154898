//! Tests with certificates that each test creates.

mod algorithms;
#[path = "../../../../tests/support/certificates.rs"]
mod certificates;
mod files;
mod handshakes;
#[path = "../../../../tests/support/openssl.rs"]
mod openssl;
mod trust;

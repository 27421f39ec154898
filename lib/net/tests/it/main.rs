//! Tests over real sockets on loopback. Each waits for a condition instead of a fixed time.

mod calls;
#[path = "../../../../tests/support/certificates.rs"]
mod certificates;
mod client;
mod fake;
mod handshake;
mod streams;
mod tls;
mod versions;

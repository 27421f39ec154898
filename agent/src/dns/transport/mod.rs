//! The sockets of the DNS server.
//!
//! `listen` binds them, and `udp` and `tcp` are the server loops. `rt::os` sends each UDP response
//! from the address that the query was sent to. `encrypted` serves DNS over TLS and HTTPS.

pub(super) mod direct;
pub(super) mod encrypted;
pub(super) mod listen;
pub(super) mod tcp;
pub(super) mod udp;

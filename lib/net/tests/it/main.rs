//! Tests over real sockets on loopback. Each waits for a condition instead of a fixed time.

mod calls;
mod client;
mod detours;
mod echo;
mod fake;
mod gossip_key;
mod handshake;
mod lineages;
mod old_members;
mod streams;
mod tls;

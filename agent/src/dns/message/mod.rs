//! The format of DNS messages (no I/O).
//!
//! `query` parses a packet with hickory. `render` encodes the `record`s of an answer for one
//! query: their order, limits, the `spelling` of names, and the size of the message. `write`
//! produces the bytes.

pub(super) mod query;
pub(super) mod record;
pub(super) mod render;
pub(super) mod spelling;
pub(super) mod write;

//! Finds the records that answer a question (no I/O).
//!
//! `lookup` parses the name. Then `resolver`, `service`, `prepared`, `node` and `zone` build the
//! part of an answer that is the same for every client. If they need catalog rows that have not
//! been read yet, `row_cache` lists the missing rows.

pub(super) mod address;
mod hyphenated;
pub(super) mod lookup;
pub(super) mod node;
pub(super) mod order;
pub(super) mod prepared;
pub(super) mod resolver;
mod routed;
pub(super) mod row_cache;
pub(super) mod service;
pub(super) mod txt;
pub(super) mod zone;

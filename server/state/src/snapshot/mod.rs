//! Writes the state as sorted blocks and reads it back.
//!
//! README.md in this folder describes the format. This module does not handle files, checksums or
//! network transfers; its callers do.

mod dump;
mod item;
mod load;
mod summary;

pub use dump::dump;
pub use item::{BLOCK_BYTES_MAX, BLOCK_BYTES_TARGET};
pub use load::{DecodedBlock, SnapshotError, SnapshotLoader};
pub use summary::SnapshotSummary;

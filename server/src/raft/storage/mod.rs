//! The storage of a server: the log, snapshots and the state machine.

mod apply_thread;
mod batch;
pub(super) mod checkpoint;
pub(super) mod disk_space;
pub(super) mod erasure;
pub(super) mod log;
pub(super) mod log_start;
mod long_commands;
pub(super) mod machine;
pub(super) mod maintenance;
pub(super) mod open;
pub(super) mod policy;
pub(super) mod snapshot;
pub(super) mod wakes;

/// Returns the checksum of stored bytes. It covers their key or position, so it reveals swapped parts.
fn checksum(key: &[u8], body: &[u8]) -> u32 {
    let mut crc = crc32fast::Hasher::new();
    crc.update(key);
    crc.update(body);
    crc.finalize()
}

//! The storage of a server: the log, snapshots and the state machine.

mod apply_thread;
mod batch;
pub(super) mod checkpoint;
pub(super) mod disk_space;
pub(super) mod log;
mod long_commands;
pub(super) mod machine;
pub(super) mod maintenance;
pub(super) mod open;
pub(super) mod policy;
pub(super) mod snapshot;
pub(super) mod wakes;

//! `operator`: manages the servers.

pub(super) mod autopilot;
pub(super) mod history;
pub(super) mod primary;
pub(super) mod raft;
pub(super) mod usage;

//! Proposals, and the messages between the cluster's servers.

pub(super) mod appends;
mod backlog;
pub(super) mod catch_up;
pub(super) mod connections;
mod data_age;
#[cfg(test)]
mod fake;
pub(super) mod inbound;
pub(super) mod lag;
pub(super) mod link_check;
pub(super) mod network;
pub(super) mod pacing;
pub(super) mod pauses;
pub(super) mod proposer;
pub(super) mod snapshot_receiver;
pub(super) mod transport;

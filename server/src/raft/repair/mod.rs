//! Repairs: recovers a lost majority, restores archives, and finds and resets damaged replicas.

pub(super) mod recovery;
pub(super) mod replica_check;
pub(super) mod reset;
pub(super) mod restore;
mod upload_pace;

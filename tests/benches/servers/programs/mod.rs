//! Starts the measured programs.

pub(crate) mod agents;
pub(crate) mod bare;
pub(crate) mod cluster;
mod consul;
pub(crate) mod java;
pub(crate) mod program;

//! Starts the measured programs, and observes their processes.

pub(crate) mod agents;
pub(crate) mod bare;
pub(crate) mod cluster;
pub(crate) mod java;
pub(crate) mod processes;
pub(crate) mod program;

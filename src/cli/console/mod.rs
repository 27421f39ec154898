//! What all commands need from their terminal: flags, input, output and signals.

pub(crate) mod flags;
pub(crate) mod input;
pub(super) mod out;
pub(super) mod progress;
pub(super) mod signals;

//! Flags, input, output and signals: the parts of the terminal that all commands need.

pub(crate) mod flags;
pub(crate) mod input;
pub(super) mod out;
pub(super) mod progress;
pub(super) mod signals;

//! Commands that need no running agent.

pub(super) mod certificates;
pub(super) mod tls;
pub mod version;

//! Commands that need no running agent.

pub(super) mod certificates;
pub(super) mod completion;
pub(super) mod help;
pub(super) mod man;
pub(super) mod tls;
pub(super) mod validate;
pub(super) mod version;

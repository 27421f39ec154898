//! The leader's tasks for config entries.
//!
//! | module | purpose |
//! |---|---|
//! | `bootstrap` | creates the entries that the settings contain (`config_entries.bootstrap`) |
//! | `replication` | copies the entries of the primary datacenter |

pub(super) mod bootstrap;
pub(super) mod replication;
#[cfg(test)]
mod tests;

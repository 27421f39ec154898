//! The row of a config entry (Consul API docs, /v1/config).

use serde::{Deserialize, Serialize};

use super::SecretV1;
use crate::id::{LogIndex, Name};

/// A config entry. The state only compares its text; [`crate::config_entry`] knows what it means.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ConfigEntryV1 {
    /// Kind of the entry, such as `service-defaults`.
    pub kind: Name,
    /// Name in its original case. Within a kind, names are unique without regard to case.
    pub name: Name,
    /// The whole entry as a JSON object in normal form, without its indexes. May contain secrets,
    /// such as the private key of a gateway.
    pub json: SecretV1,
    /// Index of the log entry that created the config entry. Set when the command is applied; zero
    /// in commands.
    pub create_index: LogIndex,
    /// Index of the log entry that last changed the config entry. Set when the command is applied;
    /// zero in commands.
    pub modify_index: LogIndex,
}

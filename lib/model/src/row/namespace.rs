//! The row of a namespace.

use serde::{Deserialize, Serialize};

use super::NameMap;
use crate::id::{LogIndex, Name};

/// A namespace. Every namespace except `default` exists only while it has this row. `default` gets
/// a row when an operator first changes it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NamespaceV1 {
    /// Name, in lower case.
    pub name: Name,
    /// Description for operators; may be empty.
    pub description: Name,
    /// Metadata chosen by operators; not interpreted.
    pub meta: NameMap,
    /// Limits that the state enforces in this namespace.
    pub limits: NamespaceLimitsV1,
    /// Index of the log entry that created the row. Set when the command is applied.
    pub create_index: LogIndex,
    /// Index of the log entry that last changed the row. Set when the command is applied.
    pub modify_index: LogIndex,
}

/// Limits of a namespace. They are replicated, because all servers must enforce the same ones.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct NamespaceLimitsV1 {
    /// Maximum size of all releases and drafts of configuration files together, in bytes.
    pub appconfig_bytes_max: u64,
    /// Maximum size of the content of one configuration file, in bytes.
    pub appconfig_file_bytes_max: u64,
}

impl NamespaceV1 {
    /// Creates a row without description and metadata, and with the default limits.
    pub fn new(name: Name) -> Self {
        Self {
            name,
            description: Name::default(),
            meta: NameMap::new(),
            limits: NamespaceLimitsV1::DEFAULT,
            create_index: LogIndex::ZERO,
            modify_index: LogIndex::ZERO,
        }
    }
}

impl NamespaceLimitsV1 {
    /// The limits of a new namespace, and of `default` while it has no row. Applying commands
    /// depends on these numbers, so they must never change.
    pub const DEFAULT: Self =
        Self { appconfig_bytes_max: 256 << 20, appconfig_file_bytes_max: 1 << 20 };

    /// Highest value of [`NamespaceLimitsV1::appconfig_file_bytes_max`].
    pub const FILE_BYTES_CEILING: u64 = 8 << 20;
}

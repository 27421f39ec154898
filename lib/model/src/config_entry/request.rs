//! Requests to read and write config entries.

use std::hash::{Hash, Hasher};

use serde::{Deserialize, Serialize};

use crate::id::{LogIndex, Name};
use crate::row::SecretV1;

/// The config entries to read. Kinds are texts, because a newer release may know more kinds.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum ConfigEntryRead {
    /// One entry.
    One {
        /// Kind of the entry.
        kind: Name,
        /// Name of the entry, in upper or lower case.
        name: Name,
    },
    /// All entries of a kind.
    Kind(Name),
    /// All entries.
    All,
    /// The entries from which the discovery chain of this service is compiled.
    Chain(Name),
}

/// A change of a config entry.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum ConfigEntryWrite {
    /// Create or replace an entry.
    Put {
        /// The entry as a JSON object, which also contains its kind and name.
        json: SecretV1,
        /// Modify index that the entry must have. 0 requires that it does not exist.
        cas: Option<LogIndex>,
    },
    /// Delete an entry. Succeeds even if it does not exist.
    Delete {
        /// Kind of the entry.
        kind: Name,
        /// Name of the entry, in upper or lower case.
        name: Name,
        /// Modify index that the entry must have if it exists.
        cas: Option<LogIndex>,
    },
}

// `Op` must be hashable, so that equal reads can be found. This type belongs to a write, so hashing
// the variant is sufficient.
impl Hash for ConfigEntryWrite {
    fn hash<H: Hasher>(&self, state: &mut H) {
        std::mem::discriminant(self).hash(state);
    }
}

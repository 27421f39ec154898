//! What an agent must know of a namespace to keep its services while a deletion can be undone.

use serde::{Deserialize, Serialize};

use super::NAMESPACES_MAX;
use crate::{LogIndex, Name};

/// Maximum number of names in one read: those with running services, and those with dormant ones.
pub const WATCHED_NAMES_MAX: usize = 2 * NAMESPACES_MAX;

/// Time after a deletion in which services without checks return, in milliseconds. Reports of undo depend on
/// it, so it must never change.
const UNCHECKED_RETURN_MS: u64 = 60 * 60 * 1_000;

/// The present and the recent past of the name of a namespace.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NamespaceLife {
    /// The name.
    pub name: Name,
    /// What has the name now.
    pub state: NamespaceState,
    /// The deletions of namespaces with this name that can be undone, oldest first.
    pub undoable: Vec<NamespaceDeletion>,
}

/// Whether a namespace exists.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum NamespaceState {
    /// It exists.
    Present {
        /// Its create index. A namespace that is brought back keeps it, so it tells that from a new one.
        created: LogIndex,
        /// Its modify index, which rises when it is brought back.
        modified: LogIndex,
    },
    /// The servers know nothing about it. It may not be created yet, or they may wait for a restore.
    Unknown,
    /// It was deleted. The deletion is missing if it cannot be undone.
    Deleted(Option<NamespaceDeletion>),
}

/// One deletion of a namespace. Earlier ones sort first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct NamespaceDeletion {
    /// The leader's clock in Unix milliseconds.
    pub wall_ms: u64,
    /// The create index of the deleted namespace.
    pub created: LogIndex,
}

impl NamespaceDeletion {
    /// Whether services without checks may still return. Later, other programs may have their addresses.
    pub fn is_recent(self, now_ms: u64) -> bool {
        now_ms.saturating_sub(self.wall_ms) <= UNCHECKED_RETURN_MS
    }
}

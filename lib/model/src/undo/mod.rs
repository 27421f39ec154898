//! Taking back changes of keys, deletions of namespaces, and restores of snapshots.
//!
//! The state keeps the recent changes of all keys. Larger losses go into an *undo file* on each server,
//! and the state only lists them.
//!
//! | module | contents |
//! |---|---|
//! | `command` | the replicated command and settings |
//! | `report` | what a command has changed and skipped |
//! | `request` | requests and replies |

mod command;
mod report;
mod request;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

pub use self::command::{
    ErasedKeysV1, PastPointV1, RecoveryV1, RollbackV1, UndoCommandV1, UndoSettingsV1,
};
pub use self::report::{EffectV1, ItemKindV1, UndoCountV1, UndoItemV1, UndoReportV1};
pub use self::request::{
    KeyGap, KeyGaps, KeyVersion, KeyVersions, SavedFile, SavedSnapshot, ServerFiles, SnapshotList,
    SnapshotOrigin, SnapshotPart, UndoAction, UndoOp, UndoOverview, UndoReply, UndoRoom,
    VERSIONS_MAX,
};
use crate::{LogIndex, Name};

/// One day in milliseconds.
pub const DAY_MS: u64 = 24 * 60 * 60 * 1_000;

/// Time in milliseconds for which the changes of keys are kept. Applying commands depends on it, so it must
/// never change.
pub const HISTORY_AGE_MS: u64 = DAY_MS;

/// Like [`HISTORY_AGE_MS`], for undo files.
pub const FILE_AGE_MS: u64 = 7 * DAY_MS;

/// Maximum number of undo files of one kind. It must never change either.
pub const FILES_PER_KIND_MAX: usize = 256;

/// A log entry that can be taken back.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct UndoEventV1 {
    /// Index of the entry.
    pub index: LogIndex,
    /// The leader's clock in Unix milliseconds.
    pub wall_ms: u64,
    /// What the entry did.
    pub kind: UndoKindV1,
    /// The namespace that it changed; `default` for a restore.
    pub namespace: Name,
    /// The longest prefix of all keys that it changed. Empty unless the kind is [`UndoKindV1::Keys`].
    pub prefix: Bytes,
    /// Number of keys that it deleted. For a restore, that of all earlier keys.
    pub deleted_keys: u64,
    /// Number of keys that it created or overwrote. For a namespace, see [`Self::deleted_acl_objects`].
    pub written_keys: u64,
}

impl UndoEventV1 {
    /// Returns the number of users, roles, policies and tokens that were deleted with a team. It is in a field
    /// that is otherwise 0, because agents of earlier releases must be able to decode all events.
    pub fn deleted_acl_objects(&self) -> u64 {
        if self.kind == UndoKindV1::Namespace { self.written_keys } else { 0 }
    }
}

/// The kinds of [`UndoEventV1`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum UndoKindV1 {
    /// Keys were deleted or written.
    Keys,
    /// A namespace or a team was deleted.
    Namespace,
    /// A snapshot has replaced all data.
    Restore,
}

impl UndoKindV1 {
    /// All kinds. The files of the first are the first to go when a disk gets full.
    pub const ALL: [Self; 3] = [Self::Keys, Self::Namespace, Self::Restore];

    /// Returns the name in the API and in the names of files.
    pub fn name(self) -> &'static str {
        match self {
            Self::Keys => "keys",
            Self::Namespace => "namespace",
            Self::Restore => "restore",
        }
    }
}

//! The command of undo in the Raft log. Released types never change.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::LogIndex;
use crate::command::RestoreCommitV1;
use crate::range::KeyRangeV1;

/// The replicated settings of undo. The leader proposes those of its configuration.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct UndoSettingsV1 {
    /// Whether anything is kept.
    pub is_enabled: bool,
    /// Maximum size in bytes of the changes of keys, for all namespaces together.
    pub history_bytes_max: u64,
}

/// Applying commands depends on these values, so they must never change.
impl Default for UndoSettingsV1 {
    fn default() -> Self {
        Self { is_enabled: true, history_bytes_max: 32 << 20 }
    }
}

/// Body of [`Command::UndoV1`](crate::command::Command::UndoV1).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum UndoCommandV1 {
    /// Replace the settings. Turning undo off drops all that is kept.
    Configure(UndoSettingsV1),
    /// Drop what is too old by the wall clock of this entry.
    Expire,
    /// Drop all that is kept, and make the servers delete their files.
    Erase,
    /// Take back the changes of keys that the entry with this index has made in the namespace.
    TakeBack(LogIndex),
    /// Return keys of the namespace to an earlier state.
    RollBack(RollbackV1),
    /// Add to the namespace what the pieces of this restore have in it, in one step.
    Recover(RestoreCommitV1, RecoveryV1),
    /// Drop the earlier values of some keys of the namespace. Their current values stay.
    EraseKeys(ErasedKeysV1),
}

/// Body of [`UndoCommandV1::EraseKeys`].
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct ErasedKeysV1 {
    /// The key, or the prefix.
    pub key: Bytes,
    /// Whether all keys that begin with `key` are meant.
    pub is_prefix: bool,
}

impl ErasedKeysV1 {
    /// Whether a key is among these.
    pub fn contains(&self, key: &[u8]) -> bool {
        if self.is_prefix { key.starts_with(&self.key) } else { key == self.key }
    }
}

/// Body of [`UndoCommandV1::RollBack`].
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct RollbackV1 {
    /// The key, or the prefix.
    pub key: Bytes,
    /// Whether all keys that begin with `key` are meant.
    pub is_prefix: bool,
    /// The earlier state.
    pub to: PastPointV1,
    /// The modify index that the key must have; 0 if it must not exist.
    pub cas: Option<LogIndex>,
}

impl RollbackV1 {
    /// Returns the keys that are meant.
    pub fn range(&self) -> KeyRangeV1 {
        let key = self.key.clone();
        if self.is_prefix { KeyRangeV1::prefix(key) } else { KeyRangeV1::key(key) }
    }
}

/// A point in the past.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum PastPointV1 {
    /// After the log entry with this index.
    Index(LogIndex),
    /// A time in Unix milliseconds.
    Time(u64),
}

/// Where the data of [`UndoCommandV1::Recover`] comes from. That decides which keys stay as they are.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum RecoveryV1 {
    /// The undo file of a log entry. Keys that were written or deleted since then stay.
    UndoFile {
        /// Index of the entry.
        index: LogIndex,
        /// All keys that the entry has changed begin with this.
        prefix: Bytes,
    },
    /// A snapshot.
    Snapshot {
        /// Whether keys that exist get the values of the snapshot.
        overwrites: bool,
    },
}

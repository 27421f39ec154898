//! Requests and replies of undo.

use std::sync::Arc;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::{ErasedKeysV1, RollbackV1, UndoEventV1, UndoReportV1};
use crate::erasure::{ErasureCheck, ErasureVerdicts};
use crate::row::KvV1;
use crate::rpc::{Body, Op};
use crate::{LogIndex, Name, NodeId};

/// Maximum number of versions of a key in one reply.
pub const VERSIONS_MAX: u32 = 1_000;

/// Body of [`Op::Undo`].
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum UndoOp {
    /// Lists what the token can take back, or only the entry with this index. The reply is an
    /// [`UndoOverview`].
    List(Option<LogIndex>),
    /// Lists the versions of a key, newest first. The reply is [`KeyVersions`].
    Versions {
        /// The key.
        key: Bytes,
        /// Leaves out the versions with higher indexes.
        up_to: Option<LogIndex>,
        /// Maximum number of versions.
        limit: u32,
    },
    /// Lists the scheduled snapshots of all servers. The reply is a [`SnapshotList`].
    Snapshots,
    /// Lists the files of the server that gets the request. The reply is [`ServerFiles`].
    OwnFiles,
    /// Returns a file of the server that gets the request as the body of the reply. Requires
    /// `Backend::stream`.
    Download(SavedFile),
    /// Requires `Backend::stream`. The reply is an [`UndoReportV1`].
    Run {
        /// What to do.
        action: UndoAction,
        /// Whether the reply only says what would change.
        is_preview: bool,
    },
    /// Like `Download`, for a server that lacks the undo file of this log entry. It needs no token, and
    /// only servers of the same datacenter may send it.
    CopyForServer(LogIndex),
    /// Asks whether the deletion of the keys with this prefix could be taken back, or else that of the
    /// whole namespace. The reply is an [`UndoRoom`].
    Room(Option<Bytes>),
    /// Lists the keys that the token may write, and whose history is shorter than that of their namespace.
    /// The reply is [`KeyGaps`].
    Gaps,
    /// Asks the server that gets the request which of an agent's stored values were erased.
    Erasures(ErasureCheck),
}

/// What [`UndoOp::Run`] does.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum UndoAction {
    /// Takes back the log entry with this index, whatever its namespace.
    TakeBack(LogIndex),
    /// Returns keys to an earlier state.
    RollBack(RollbackV1),
    /// Restores a snapshot.
    Restore {
        /// The name of a scheduled snapshot. Without it, the body of the request is the snapshot.
        scheduled: Option<Name>,
        /// What to take from it. Without this, it replaces all data.
        part: Option<SnapshotPart>,
    },
    /// Erases all that is kept for undo.
    Erase,
    /// Erases the earlier values of some keys.
    EraseKeys(ErasedKeysV1),
}

/// A namespace of a snapshot, or some of its keys.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct SnapshotPart {
    /// The namespace.
    pub namespace: Name,
    /// Takes only the keys with this prefix.
    pub prefix: Option<Bytes>,
    /// Whether keys that exist get the values of the snapshot.
    pub overwrites: bool,
}

/// Names a file that a server keeps.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum SavedFile {
    /// The undo file of the log entry with this index.
    Undo(LogIndex),
    /// The scheduled snapshot with this name.
    Snapshot(Name),
}

/// The replies to [`UndoOp`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum UndoReply {
    /// To `List`.
    Overview(UndoOverview),
    /// To `Versions`.
    Versions(KeyVersions),
    /// To `Snapshots`.
    Snapshots(SnapshotList),
    /// To `OwnFiles`.
    Files(ServerFiles),
    /// To `Run`.
    Report(UndoReportV1),
    /// To `Room`.
    Room(UndoRoom),
    /// To `Gaps`.
    Gaps(KeyGaps),
    /// To `Erasures`.
    Erasures(ErasureVerdicts),
}

/// Whether the leader could keep what a deletion removes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct UndoRoom {
    /// False while undo is off. It judges by the size of the data without compression.
    pub is_lacking: bool,
}

/// The keys that have lost changes, although older changes of other keys are kept.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyGaps {
    /// The newest gaps.
    pub newest: Vec<KeyGap>,
    /// The number of all gaps.
    pub count: u64,
}

/// The changes that one key has lost.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyGap {
    /// The namespace of the key.
    pub namespace: Name,
    /// The key.
    pub key: Bytes,
    /// Whether the gaps of several keys were merged, so that this stands for all keys that begin with `key`.
    pub is_prefix: bool,
    /// The time in Unix milliseconds since which all its changes are kept.
    pub since_ms: u64,
}

/// What can be taken back. All times are in Unix milliseconds.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct UndoOverview {
    /// Whether undo is on.
    pub is_enabled: bool,
    /// The events, newest first.
    pub events: Vec<UndoEventV1>,
    /// The indexes of those events whose undo file is on none of the servers that have answered.
    pub unavailable: Vec<LogIndex>,
    /// The time since which all changes of keys are kept.
    pub keys_since_ms: u64,
    /// The namespaces that have lost later changes to the limit in bytes, each with its own time.
    pub shorter_histories: Vec<(Name, u64)>,
    /// The time since which undo files are kept.
    pub files_since_ms: u64,
    /// The time of the oldest scheduled snapshot that the token may use.
    pub snapshots_since_ms: Option<u64>,
    /// The names of the servers that have not answered.
    pub unreachable: Vec<Name>,
    /// What a restore would meet, if the token may restore: whether the cluster has data.
    pub has_data: bool,
    /// Whether the leader lacks the room for the undo file of a restore.
    pub lacks_room: bool,
    /// The ids of the servers, by which a client recognises the snapshots of this cluster.
    pub servers: Vec<NodeId>,
}

/// The known versions of a key.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyVersions {
    /// The versions, newest first.
    pub versions: Vec<KeyVersion>,
    /// Whether there are older ones, which did not fit into the reply.
    pub has_more: bool,
    /// The time in Unix milliseconds since which all changes are kept. `None` if undo is off.
    pub since_ms: Option<u64>,
}

/// A key after a log entry.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyVersion {
    /// Index of the entry.
    pub index: LogIndex,
    /// Its time in Unix milliseconds. Unknown if it is older than the history.
    pub wall_ms: Option<u64>,
    /// `None` if the entry has deleted the key.
    pub row: Option<Arc<KvV1>>,
}

/// The scheduled snapshots of all servers.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SnapshotList {
    /// The snapshots, newest first, each with the names of the servers that have it.
    pub snapshots: Vec<(SavedSnapshot, Vec<Name>)>,
    /// The names of the servers that have not answered.
    pub unreachable: Vec<Name>,
}

/// Those files of one server that a token may use.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServerFiles {
    /// The indexes of the log entries that have an undo file.
    pub undo_files: Vec<LogIndex>,
    /// The scheduled snapshots.
    pub snapshots: Vec<SavedSnapshot>,
}

impl ServerFiles {
    /// Whether the server has a file.
    pub fn has(&self, file: &SavedFile) -> bool {
        match file {
            SavedFile::Undo(index) => self.undo_files.contains(index),
            SavedFile::Snapshot(name) => self.snapshots.iter().any(|saved| saved.name == *name),
        }
    }
}

/// A scheduled snapshot.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SavedSnapshot {
    /// The name of its file.
    pub name: Name,
    /// When it was saved, in Unix milliseconds.
    pub wall_ms: u64,
    /// Index of its last log entry.
    pub index: LogIndex,
    /// The size of its file.
    pub bytes: u64,
    /// Why the server has it.
    pub origin: SnapshotOrigin,
}

/// Why a server has a snapshot.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum SnapshotOrigin {
    /// It is one of those that servers keep by default.
    Default,
    /// It is in the folder of `snapshot_schedule`.
    Configured,
    /// An earlier cluster has saved it by default, in the same data directory.
    EarlierCluster,
}

impl SnapshotOrigin {
    /// Returns the name in the API.
    pub fn name(self) -> &'static str {
        match self {
            Self::Default => "default",
            Self::Configured => "configured",
            Self::EarlierCluster => "earlier-cluster",
        }
    }
}

impl UndoOp {
    /// Whether the operation changes data, or what is kept of it.
    pub fn is_change(&self) -> bool {
        matches!(self, Self::Run { is_preview: false, .. })
    }
}

impl From<UndoOp> for Op {
    fn from(op: UndoOp) -> Self {
        Op::Undo(Box::new(op))
    }
}

impl From<UndoReply> for Body {
    fn from(reply: UndoReply) -> Self {
        Body::Undo(Box::new(reply))
    }
}

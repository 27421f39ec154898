//! The history of a namespace: its recent changes, for streams and for reads of the past.
//!
//! The history is replicated, so a stream can continue on any server. It is kept for each
//! [topic](TopicV1), and is off until it is needed. The *revision* of a topic is the index of its last
//! change, and at least 1.
//!
//! A stream is a series of [`ChangesRead`]s. If the first one fails with
//! [`HistoryOff`](crate::range::RangeRejectionV1::HistoryOff), send [`HistoryCommandV1::Enable`], and
//! read again with the index of its reply as `not_before`. A restore empties the history, so
//! streams then fail with [`TooOld`](crate::range::RangeRejectionV1::TooOld). A read with
//! `needs_whole_ranges` can begin before the history, if its keys did not change until then.

use std::ops::RangeInclusive;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::id::LogIndex;
use crate::range::KeyRangeV1;
use crate::row::{CheckV1, InstanceDetailsV1, KvV1, NodeV1, ServiceV1};
use crate::rpc::{Op, Request};
use crate::znode::ZnodeEventV1;

/// A part of a namespace that has its own history.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum TopicV1 {
    /// Keys and values.
    Kv,
    /// Nodes, instances, their details, and checks.
    Catalog,
    /// Znodes. The first session turns its history on, and operators cannot turn it off.
    Znodes,
}

impl TopicV1 {
    /// All topics, in the order of their numbers.
    pub const ALL: [Self; 3] = [Self::Kv, Self::Catalog, Self::Znodes];

    /// Returns the name that users see.
    pub fn name(self) -> &'static str {
        match self {
            Self::Kv => "kv",
            Self::Catalog => "catalog",
            Self::Znodes => "znodes",
        }
    }

    /// Returns the topic with this name.
    pub fn parse(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|topic| topic.name() == name)
    }
}

/// Whether the changes of a topic are kept.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum HistoryModeV1 {
    /// Not kept until a client needs them.
    Off,
    /// Kept.
    On,
    /// Not kept, and only an operator can change that.
    Forbidden,
}

impl HistoryModeV1 {
    /// All modes.
    pub const ALL: [Self; 3] = [Self::Off, Self::On, Self::Forbidden];

    /// Returns the name that users see.
    pub fn name(self) -> &'static str {
        match self {
            Self::Off => "off",
            Self::On => "on",
            Self::Forbidden => "forbidden",
        }
    }

    /// Returns the mode with this name.
    pub fn parse(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|mode| mode.name() == name)
    }
}

/// The settings of a topic's history.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct HistorySettingsV1 {
    /// Whether changes are kept.
    pub mode: HistoryModeV1,
    /// Age at which a change is removed, in milliseconds of cluster time.
    pub age_ms_max: u64,
    /// Size in bytes above which the oldest changes are removed.
    pub bytes_max: u64,
}

impl HistorySettingsV1 {
    /// The settings until an operator changes them. The state uses them, so they can never change.
    pub const DEFAULT: Self =
        Self { mode: HistoryModeV1::Off, age_ms_max: 3_600_000, bytes_max: 256 << 20 };
    /// Like [`Self::DEFAULT`], for znodes. Only agents follow them, and never far behind.
    pub const OF_ZNODES: Self = Self { age_ms_max: 300_000, bytes_max: 16 << 20, ..Self::DEFAULT };
    /// The settings for readers that need no past; see [`HistoryOp::EnableRecent`]. Leaders recognise them by
    /// their values, so they can never change.
    pub const RECENT: Self =
        Self { mode: HistoryModeV1::On, age_ms_max: 120_000, bytes_max: 60 << 20 };
    /// The values that operators can give `age_ms_max`: 10 s to 365 days.
    const AGE_MS: RangeInclusive<u64> = 10_000..=365 * 24 * 3_600_000;
    /// The values that operators can give `bytes_max`: 64 KiB to 8 GiB.
    const BYTES: RangeInclusive<u64> = (64 << 10)..=(8 << 30);

    /// Checks the values that an operator has given. The error is a text for the operator.
    pub fn check(age_ms_max: Option<u64>, bytes_max: Option<u64>) -> Result<(), &'static str> {
        if age_ms_max.is_some_and(|age_ms| !Self::AGE_MS.contains(&age_ms)) {
            return Err("the maximum age of the history must be between 10s and 8760h");
        }
        if bytes_max.is_some_and(|bytes| !Self::BYTES.contains(&bytes)) {
            return Err("the maximum size of the history must be between 64 KiB and 8 GiB");
        }
        Ok(())
    }
}

/// Body of [`Command::HistoryV1`](crate::command::Command::HistoryV1).
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum HistoryCommandV1 {
    /// Turn the history on, unless it is forbidden. Any token that may read something of the topic
    /// may do this. If it is on already, no log entry is written.
    ///
    /// The history begins at the topic's revision. For keys, this entry then becomes the revision,
    /// without any change. So a watch can start *at* each revision that a client sees from now on,
    /// as those of etcd's clients do. An adapter therefore sends this before its first read.
    Enable(TopicV1),
    /// Change the settings that are not `None`. Needs `operator:write`.
    Configure {
        /// The topic.
        topic: TopicV1,
        /// See [`HistorySettingsV1::mode`]. Any other mode than `On` empties the history.
        mode: Option<HistoryModeV1>,
        /// See [`HistorySettingsV1::age_ms_max`].
        age_ms_max: Option<u64>,
        /// See [`HistorySettingsV1::bytes_max`].
        bytes_max: Option<u64>,
    },
    /// etcd's compaction: new requests can no longer read keys before this revision, nor get changes
    /// before it. Running streams can read them until they are a minute old. Rejected with `TooOld` unless the
    /// revision is above that of the last compaction. Needs `operator:write`, or the permission to
    /// write all keys of the namespace.
    Compact(LogIndex),
    /// Give this entry, all later ones and all reads indexes above the revision of a migration's source.
    /// For keys, also compact, because the history lacks the changes of the source. Needs `acl:write`.
    ContinueAbove(TopicV1, LogIndex),
}

impl HistoryCommandV1 {
    /// Returns the topic that the command concerns.
    pub fn topic(&self) -> TopicV1 {
        match *self {
            Self::Enable(topic) | Self::ContinueAbove(topic, _) | Self::Configure { topic, .. } => {
                topic
            }
            Self::Compact(_) => TopicV1::Kv,
        }
    }
}

/// Body of [`Op::History`].
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum HistoryOp {
    /// Reads changes. The reply is [`Body::Changes`](crate::rpc::Body::Changes).
    Changes(ChangesRead),
    /// Reads the status of all topics. Needs `operator:read`, and never blocks. The reply is
    /// [`Body::History`](crate::rpc::Body::History).
    Status,
    /// Runs a command. The reply is [`Body::History`](crate::rpc::Body::History), with the status of
    /// the command's topic.
    Write(HistoryCommandV1),
    /// Like [`HistoryCommandV1::Enable`], for a reader that reads all
    /// again after a gap. Unless an operator has chosen limits, the topic gets [`HistorySettingsV1::RECENT`].
    ///
    /// `Enable` and `Configure` give such a topic the default limits again. So that other readers send
    /// `Enable`, the leader tells them at their first read that the history is off.
    EnableRecent(TopicV1),
}

impl From<HistoryOp> for Op {
    fn from(op: HistoryOp) -> Self {
        Op::History(Box::new(op))
    }
}

/// Reads the changes after an index, in the order of the log.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct ChangesRead {
    /// The topic.
    pub topic: TopicV1,
    /// The keys whose changes are wanted, in at most [`ChangesRead::RANGES_MAX`] ranges. Empty for
    /// all keys. Ignored for other topics.
    pub ranges: Vec<KeyRangeV1>,
    /// Only entries above this index are returned; it may be in the future. `None` stands for the
    /// current revision, and such a read never waits.
    pub after: Option<LogIndex>,
    /// Whether the read continues a running stream, or its reader needs no past. If not, it cannot begin
    /// before a compaction.
    pub continues: bool,
    /// Whether the read is refused unless the token may read every key of the ranges. If not, the
    /// changes that it may not read are left out.
    pub needs_whole_ranges: bool,
    /// A server that has not applied this index first catches up with the leader; 0 for none.
    pub not_before: LogIndex,
}

impl ChangesRead {
    /// Maximum number of ranges.
    pub const RANGES_MAX: usize = 1_024;
    /// Size in bytes after which a reply gets no further entry.
    pub const BATCH_BYTES: usize = 4 << 20;

    /// Creates the first read of a stream of a whole topic.
    pub fn new(topic: TopicV1, after: Option<LogIndex>) -> Self {
        let (ranges, not_before) = (Vec::new(), LogIndex::ZERO);
        Self { topic, ranges, after, continues: false, needs_whole_ranges: false, not_before }
    }

    /// Returns the request for this read. It waits for at most `wait_ms` until a wanted key has
    /// changed. Without ranges, it waits until the revision is above `after`.
    pub fn into_request(self, wait_ms: u64) -> Request {
        let after = self.after.filter(|_| wait_ms > 0);
        let min_index = after.map_or(LogIndex::ZERO, |after| after.max(LogIndex(1)));
        Request { min_index, wait_ms, ..Request::new(HistoryOp::Changes(self).into()) }
    }
}

/// The result of a [`ChangesRead`].
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChangeBatch {
    /// Whole log entries, oldest first, each with the changes that are wanted and readable. Entries
    /// without such changes are left out.
    pub entries: Vec<ChangeEntry>,
    /// The index up to which `entries` is complete. It is `revision`, unless the reply was cut short.
    /// The next read continues after the higher one of this index and its own `after`.
    pub complete: LogIndex,
    /// The revision of the topic on the server that answered.
    pub revision: LogIndex,
    /// Index of the last log entry that this server has applied.
    pub applied: LogIndex,
}

/// The changes of one log entry.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChangeEntry {
    /// Index of the log entry.
    pub index: LogIndex,
    /// The changes, in the order in which they were made. A row can change more than once.
    pub changes: Vec<RowChange>,
}

/// The change of one row.
#[expect(missing_docs, reason = "the rows say what they are")]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum RowChange {
    Key(RowVersions<KvV1>),
    Node(RowVersions<NodeV1>),
    Service(RowVersions<ServiceV1>),
    Check(RowVersions<CheckV1>),
    Details(RowVersions<InstanceDetailsV1>),
    Znode(Arc<ZnodeEventV1>),
}

/// A row before and after a change. At least one of the two exists.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RowVersions<T> {
    /// `None` if the row was created, or the token could not read it before.
    pub before: Option<Arc<T>>,
    /// `None` if the row was deleted, or the token can no longer read it.
    pub after: Option<Arc<T>>,
}

impl<T> RowVersions<T> {
    /// Returns the row after the change, or else the deleted row.
    pub fn latest(&self) -> Option<&Arc<T>> {
        self.after.as_ref().or(self.before.as_ref())
    }
}

/// The state of a topic's history.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct HistoryStatus {
    /// The topic.
    pub topic: TopicV1,
    /// Its settings.
    pub settings: HistorySettingsV1,
    /// The current revision.
    pub revision: LogIndex,
    /// The lowest index at which a new request can read the past.
    pub oldest: LogIndex,
    /// The revision of the last compaction; 0 if there was none.
    pub compacted: LogIndex,
    /// Number of changes that are kept.
    pub changes: u64,
    /// Their size in bytes, as [`HistorySettingsV1::bytes_max`] counts it.
    pub bytes: u64,
}

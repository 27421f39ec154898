//! The history of a namespace: for each topic, its settings and its recent changes.
//!
//! | module | purpose |
//! |---|---|
//! | `change` | one change, in memory and in snapshots |
//! | `dropped` | a summary of the changes of keys that are no longer kept |
//! | `log` | the changes of a topic, by index and by key |
//! | `records` | snapshots and invariants |

mod change;
mod dropped;
mod log;
mod records;

use model::LogIndex;
use model::history::{HistoryModeV1, HistorySettingsV1, TopicV1};
use model::range::RangeRejectionV1;
use serde::{Deserialize, Serialize};

pub use self::change::HistoryRowV1;
use self::change::KeptChange;
pub(crate) use self::dropped::{DroppedChanges, DroppedChangesV1};
pub(crate) use self::log::{ChangeLog, LoggedChange};
pub(crate) use self::records::link_loaded_history;
use crate::change::{Change, Table};
use crate::hash::RunningHash;
use crate::state::Space;
use crate::versions;

/// Age in milliseconds at which a change is removed after a compaction. Running streams have this
/// time to read it.
const COMPACTED_AGE_MS: u64 = 60_000;
/// Number of changes after which a write stops removing those that are too old.
const EXPIRED_PER_WRITE: usize = 64;
/// Size in bytes up to which a topic keeps old changes until the next write. Removing them would free
/// little memory, and clients that return late can still use them.
const QUIET_BYTES_MAX: u64 = 1 << 20;

/// The settings of a topic's history, and how far back it reaches.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct HistoryTopicV1 {
    pub(crate) topic: TopicV1,
    pub(crate) settings: HistorySettingsV1,
    /// While the history is on, it has exactly the changes above this index.
    pub(crate) oldest: LogIndex,
    /// The revision of the last compaction; 0 if there was none.
    pub(crate) compacted: LogIndex,
}

/// The history of one topic.
#[derive(Debug, Clone)]
pub(crate) struct TopicHistory {
    pub(crate) row: HistoryTopicV1,
    pub(crate) log: ChangeLog<KeptChange>,
    /// Only for keys, once changes have been removed.
    pub(crate) dropped: Option<DroppedChanges>,
}

/// The histories of all topics.
#[derive(Debug, Clone)]
pub(crate) struct History {
    topics: [TopicHistory; TopicV1::ALL.len()],
    /// The changes of a snapshot, until [`link_loaded_history`] moves them to their topics.
    loaded: Vec<HistoryRowV1>,
}

/// Returns the tables of a topic.
pub(crate) fn topic_tables(topic: TopicV1) -> &'static [Table] {
    match topic {
        TopicV1::Kv => &[Table::Kv],
        TopicV1::Catalog => &[Table::Nodes, Table::Services, Table::Checks, Table::InstanceDetails],
        TopicV1::Znodes => &[Table::Znodes],
    }
}

impl Space {
    /// Replaces the summary of the changes of keys that are no longer kept.
    pub(crate) fn set_dropped_changes(&mut self, dropped: Option<DroppedChanges>) {
        std::sync::Arc::make_mut(&mut self.history).topic_mut(TopicV1::Kv).dropped = dropped;
    }

    /// Index of the last change of a topic; 0 if there was none.
    pub(crate) fn last_change(&self, topic: TopicV1) -> LogIndex {
        self.indexes.max(topic_tables(topic))
    }

    /// The revision that clients see. It is never 0, which stands for "now" in their requests.
    pub(crate) fn revision(&self, topic: TopicV1) -> LogIndex {
        self.last_change(topic).max(LogIndex(1))
    }
}

impl Default for History {
    fn default() -> Self {
        Self { topics: TopicV1::ALL.map(TopicHistory::new), loaded: Vec::new() }
    }
}

impl History {
    pub(crate) fn topic(&self, topic: TopicV1) -> &TopicHistory {
        &self.topics[topic as usize]
    }

    pub(crate) fn topic_mut(&mut self, topic: TopicV1) -> &mut TopicHistory {
        &mut self.topics[topic as usize]
    }

    /// Whether the changes of any topic are kept.
    pub(crate) fn is_on(&self) -> bool {
        self.topics.iter().any(TopicHistory::is_on)
    }

    /// Size of all topics in bytes.
    pub(crate) fn bytes(&self) -> u64 {
        self.topics.iter().map(|history| history.log.bytes()).sum()
    }

    /// Appends the changes of the log entry with this index, and removes old ones. `version` is the
    /// state version.
    pub(crate) fn record(
        &mut self,
        changes: &[Change],
        index: LogIndex,
        now_ms: u64,
        version: u32,
    ) {
        for history in self.topics.iter_mut().filter(|history| history.is_on()) {
            let tables = topic_tables(history.row.topic);
            let changes = changes.iter().filter(|change| tables.contains(&change.table));
            for change in changes.filter_map(|change| KeptChange::of(change, now_ms)) {
                history.log.push(change);
            }
            history.trim(EXPIRED_PER_WRITE, index, now_ms, version);
        }
    }

    /// Returns the cluster time in milliseconds from which [`History::remove_expired`] has an effect.
    pub(crate) fn first_end_ms(&self) -> Option<u64> {
        let large = self.topics.iter().filter(|history| history.is_large());
        let ends = large.filter_map(|history| {
            let first = history.log.first()?;
            Some(first.time_ms.saturating_add(history.age_ms_max(first)))
        });
        ends.min()
    }

    /// Removes about `count_max` old changes from each large topic.
    pub(crate) fn remove_expired(
        &mut self,
        count_max: usize,
        index: LogIndex,
        now_ms: u64,
        version: u32,
    ) {
        for history in self.topics.iter_mut().filter(|history| history.is_large()) {
            history.trim(count_max, index, now_ms, version);
        }
    }

    /// Empties the history after a restore with this index. The settings stay.
    pub(crate) fn restored(&mut self, index: LogIndex) {
        for history in &mut self.topics {
            let oldest = if history.is_on() { index } else { LogIndex::ZERO };
            history.row = HistoryTopicV1 { oldest, compacted: LogIndex::ZERO, ..history.row };
            (history.log, history.dropped) = (ChangeLog::default(), None);
        }
    }

    /// Adds what is kept to the hash that replicas compare. The rows were added when they changed.
    pub(crate) fn hash(&self, hash: &mut RunningHash) {
        for history in self.topics.iter().filter(|history| history.is_on()) {
            hash.number(history.row.oldest.0);
            hash.number(history.log.bytes());
        }
    }
}

impl TopicHistory {
    fn new(topic: TopicV1) -> Self {
        let settings = match topic {
            TopicV1::Kv | TopicV1::Catalog => HistorySettingsV1::DEFAULT,
            TopicV1::Znodes => HistorySettingsV1::OF_ZNODES,
        };
        let zero = LogIndex::ZERO;
        let row = HistoryTopicV1 { topic, settings, oldest: zero, compacted: zero };
        Self { row, log: ChangeLog::default(), dropped: None }
    }

    pub(crate) fn is_on(&self) -> bool {
        self.row.settings.mode == HistoryModeV1::On
    }

    pub(crate) fn require_on(&self) -> Result<(), RangeRejectionV1> {
        match self.row.settings.mode {
            HistoryModeV1::On => Ok(()),
            HistoryModeV1::Off => Err(RangeRejectionV1::HistoryOff),
            HistoryModeV1::Forbidden => Err(RangeRejectionV1::HistoryForbidden),
        }
    }

    /// Changes the mode. A history that is turned on begins after the index `last_change`.
    pub(crate) fn set_mode(&mut self, mode: HistoryModeV1, last_change: LogIndex) {
        if mode != self.row.settings.mode {
            self.row.settings.mode = mode;
            self.row.oldest = if self.is_on() { last_change } else { LogIndex::ZERO };
            (self.log, self.dropped) = (ChangeLog::default(), None);
        }
    }

    fn is_large(&self) -> bool {
        self.log.bytes() > QUIET_BYTES_MAX
    }

    /// Returns the age at which a change expires, in milliseconds.
    fn age_ms_max(&self, change: &KeptChange) -> u64 {
        let usual = self.row.settings.age_ms_max;
        if change.index < self.row.compacted { usual.min(COMPACTED_AGE_MS) } else { usual }
    }

    /// Removes whole entries from the start. The entry with this index stays, however large it is. After
    /// `expired_max` changes, age alone removes no further entry.
    fn trim(&mut self, expired_max: usize, index: LogIndex, now_ms: u64, version: u32) {
        let settings = self.row.settings;
        let mut removed = 0;
        while let Some(first) = self.log.first().filter(|first| first.index < index) {
            let is_expired = now_ms.saturating_sub(first.time_ms) >= self.age_ms_max(first);
            let must_go = first.index == self.row.oldest || self.log.bytes() > settings.bytes_max;
            if !(must_go || (is_expired && removed < expired_max)) {
                return;
            }
            if self.row.topic == TopicV1::Kv && version >= versions::DROPPED_CHANGES {
                self.dropped.get_or_insert_with(|| DroppedChanges::new(self.row.oldest)).add(first);
            }
            self.row.oldest = first.index;
            self.log.remove_first();
            removed += 1;
        }
    }
}

//! What the state keeps so that changes can be taken back: the recent changes of all keys, and the list of
//! the log entries that have an undo file. `apply::undo` takes them back.
//!
//! These changes are separate from the history of topics, whose settings and reach belong to streams and to
//! etcd's clients.
//!
//! | module | purpose |
//! |---|---|
//! | `key_log` | the changes of one namespace |
//! | `erasures` | what was erased on purpose |
//! | `record` | notes what a log entry has done |
//! | `stored` | the records in snapshots |
//! | `read` | the versions of a key, and the list of events |
//! | `part` | the states that undo files and partial restores consist of |
//! | `report` | collects what a command changes and skips |

mod erasures;
mod key_log;
mod part;
mod read;
mod record;
mod report;
mod stored;

use std::sync::Arc;

use imbl::{OrdMap, Vector};
use model::undo::{ErasedKeysV1, FILE_AGE_MS, HISTORY_AGE_MS, UndoEventV1, UndoSettingsV1};
use model::{LogIndex, Name};
use serde::{Deserialize, Serialize};

pub(crate) use self::erasures::*;
pub(crate) use self::key_log::{KeyChangeV1, KeyLog};
pub use self::part::LostData;
pub(crate) use self::part::{InstanceOwner, owner_of_node};
pub use self::read::UndoReader;
pub(crate) use self::report::ReportBuilder;
pub(crate) use self::stored::StoredUndoV1;

/// A trim frees this share of the limit at least, so that few writes have to look for the largest namespace.
const TRIM_SHARE: u64 = 256;

/// A log entry's place in the log and in time.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogPointV1 {
    /// Index of the entry.
    pub index: LogIndex,
    /// The leader's clock in Unix milliseconds.
    pub wall_ms: u64,
}

/// An event whose earlier data is in an undo file.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct FiledEventV1 {
    event: UndoEventV1,
    /// For a restore that has removed the token that made it.
    removed_token: Option<RemovedTokenV1>,
}

/// A token that may undo the restore which has removed it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
struct RemovedTokenV1 {
    secret_hash: [u8; 32],
    /// The end of that permission, in Unix milliseconds.
    until_ms: u64,
}

/// The part of the records that has a fixed size.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct UndoHeadV1 {
    settings: UndoSettingsV1,
    /// The entry after which the changes of keys are recorded. Zero until the state version has undo.
    keys_begin: LogPointV1,
    /// The time from which events are recorded, in Unix milliseconds.
    files_begin_ms: u64,
    /// The last entry that has erased everything.
    erased: LogPointV1,
}

/// All that is kept for undo. A clone is O(1).
#[derive(Debug, Clone, Default)]
pub(crate) struct UndoRecords {
    head: UndoHeadV1,
    logs: OrdMap<Name, Arc<KeyLog>>,
    /// Sum of the sizes of `logs`.
    bytes: u64,
    /// Oldest first.
    filed: Vector<Arc<FiledEventV1>>,
    pub(crate) erasures: Erasures,
}

impl UndoRecords {
    /// Whether changes are recorded.
    pub(crate) fn is_on(&self) -> bool {
        self.head.settings.is_enabled && self.head.keys_begin.index > LogIndex::ZERO
    }

    /// Size of the changes of keys in bytes.
    pub(crate) fn bytes(&self) -> u64 {
        self.bytes
    }

    pub(crate) fn log(&self, namespace: &str) -> Option<&KeyLog> {
        self.logs.get(namespace).map(|log| &**log)
    }

    /// Returns the entry after which all changes of a namespace's keys are kept.
    pub(crate) fn reach(&self, namespace: &str) -> LogPointV1 {
        self.log(namespace).and_then(|log| log.dropped).unwrap_or(self.head.keys_begin)
    }

    pub(crate) fn configure(&mut self, settings: UndoSettingsV1, now: LogPointV1) {
        if settings.is_enabled != self.head.settings.is_enabled {
            self.begin(now);
        }
        self.head.settings = settings;
        self.trim();
    }

    pub(crate) fn erase(&mut self, now: LogPointV1) {
        self.begin(now);
        self.head.erased = now;
    }

    pub(crate) fn erase_keys(&mut self, _namespace: &str, _keys: &ErasedKeysV1, _now: LogPointV1) {}

    /// Drops what is too old at this time.
    pub(crate) fn expire(&mut self, now_ms: u64) {
        self.filed.retain(|filed| now_ms < filed.event.wall_ms.saturating_add(FILE_AGE_MS));

        let is_old = |log: &KeyLog| {
            log.first_ms().is_some_and(|first| now_ms >= first.saturating_add(HISTORY_AGE_MS))
        };
        let old = self.logs.iter().filter(|(_, log)| is_old(log)).map(|(name, _)| name);
        for name in old.cloned().collect::<Vec<_>>() {
            self.drop_while(&name, is_old);
        }
    }

    /// Drops everything, and records from this entry on.
    fn begin(&mut self, now: LogPointV1) {
        self.begin_keys(now);
        self.head.files_begin_ms = now.wall_ms;
        self.filed.clear();
    }

    fn begin_keys(&mut self, now: LogPointV1) {
        self.head.keys_begin = now;
        self.logs.clear();
        self.bytes = 0;
    }

    /// Drops the oldest changes of the largest namespaces, until the rest is within the limit.
    fn trim(&mut self) {
        let limit = self.head.settings.history_bytes_max;

        while self.bytes > limit {
            let largest = self.logs.iter().max_by_key(|(_, log)| log.bytes());
            let Some((name, log)) = largest else { return };
            let wanted = log.bytes().saturating_sub((limit / TRIM_SHARE).max(1));
            self.drop_while(&Name::clone(name), |log| log.bytes() > wanted);
        }
    }

    /// Drops the changes of a namespace entry by entry, while there are any and `goes_on` is true.
    fn drop_while(&mut self, namespace: &str, goes_on: impl Fn(&KeyLog) -> bool) {
        let Some(log) = self.logs.get_mut(namespace).map(Arc::make_mut) else { return };

        self.bytes -= log.bytes();
        while log.bytes() > 0 && goes_on(log) {
            log.drop_first_entry();
        }
        self.bytes += log.bytes();
    }

    /// Invariant: the size follows from the changes.
    pub(crate) fn verify(&self) -> Result<(), String> {
        match self.logs.values().map(|log| log.bytes()).sum::<u64>() == self.bytes {
            true => Ok(()),
            false => Err("the size of the history of keys does not follow from its changes".into()),
        }
    }
}

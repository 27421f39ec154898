//! What the state keeps so that changes can be taken back: the recent changes of all keys, and the list of
//! the log entries that have an undo file. `apply::undo` takes them back.
//!
//! These changes are separate from the history of topics, whose settings and reach belong to streams and to
//! etcd's clients.
//!
//! | module | purpose |
//! |---|---|
//! | `key_log` | the changes of keys |
//! | `erasures` | what was erased on purpose |
//! | `record` | notes what a log entry has done |
//! | `team` | files a deleted namespace with the objects of its team |
//! | `deletions` | the details of those events |
//! | `stored` | the records in snapshots |
//! | `read` | the versions of a key, and the list of events |
//! | `part` | the states that undo files and partial restores consist of |
//! | `report` | collects what a command changes and skips |

mod deletions;
mod erasures;
mod key_log;
mod part;
mod read;
mod record;
mod report;
mod stored;
mod team;

use std::sync::Arc;

use imbl::Vector;
use model::undo::{
    ErasedKeysV1, FILE_AGE_MS, HISTORY_AGE_MS, UndoEventV1, UndoKindV1, UndoSettingsV1,
};
use model::{LogIndex, Name};
use serde::{Deserialize, Serialize};

pub(crate) use self::deletions::{NamespaceDeletionV1, NamespaceDeletions};
pub(crate) use self::erasures::*;
pub(crate) use self::key_log::{KeyChangeV1, KeyLog};
pub use self::part::LostData;
pub(crate) use self::part::{InstanceOwner, owner_of_node};
pub use self::read::{DeletionCost, UndoReader};
pub(crate) use self::report::ReportBuilder;
pub(crate) use self::stored::StoredUndoV1;
pub use crate::retained::LogPointV1;
use crate::retained::{EntryClock, FiledKeys, RetainedLogs};
use crate::state::State;
use crate::table::LoggedChange as _;
use crate::versions;

/// The gaps that one large entry leaves take at most this share of the limit. It changes only with the state
/// version.
const ENTRY_GAPS_SHARE: u64 = 64;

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
    /// A deleted namespace has a log only while undo files need its gaps.
    logs: RetainedLogs<KeyChangeV1>,
    /// It also runs while undo is off, because the timeline needs it.
    pub(crate) clock: EntryClock,
    /// Oldest first.
    filed: Vector<Arc<FiledEventV1>>,
    pub(crate) erasures: Erasures,
    deletions: NamespaceDeletions,
}

impl UndoRecords {
    /// Whether changes are recorded.
    pub(crate) fn is_on(&self) -> bool {
        self.head.settings.is_enabled && self.head.keys_begin.index > LogIndex::ZERO
    }

    /// Size of the changes of keys in bytes.
    pub(crate) fn bytes(&self) -> u64 {
        self.logs.bytes()
    }

    pub(crate) fn log(&self, namespace: &str) -> Option<&KeyLog> {
        self.logs.get(namespace)
    }

    /// Returns the entry after which the changes of a namespace's keys are kept, except for its gaps.
    pub(crate) fn reach(&self, namespace: &str) -> LogPointV1 {
        self.log(namespace).and_then(KeyLog::reach).unwrap_or(self.head.keys_begin)
    }

    /// `version` is the state version.
    pub(crate) fn configure(&mut self, settings: UndoSettingsV1, now: LogPointV1, version: u32) {
        if settings.is_enabled != self.head.settings.is_enabled {
            self.begin(now);
        }
        self.head.settings = settings;
        self.trim(version);
    }

    pub(crate) fn erase(&mut self, now: LogPointV1) {
        self.begin(now);
        self.head.erased = now;
    }

    /// Drops the earlier values of some keys. Their changes stay, so that undo can name what it skips.
    pub(crate) fn erase_keys(&mut self, namespace: &Name, keys: &ErasedKeysV1) {
        let is_wanted = |change: &KeyChangeV1| keys.contains(change.key()) && !change.is_erased();

        if self.log(namespace).is_some() {
            self.logs.edit(namespace, |log| log.replace(is_wanted, |it| Some(it.erased())));
        }
    }

    /// Drops what is too old at this cluster time.
    fn expire(&mut self, cluster_ms: u64) {
        let files_below = self.clock.older_below(FILE_AGE_MS, cluster_ms);
        self.filed.retain(|filed| filed.event.index >= files_below);
        self.expire_erasures(files_below);

        let below = self.clock.older_below(HISTORY_AGE_MS, cluster_ms);
        self.edit_all_logs(|log, files| log.expire(below, files));
    }

    /// Like [`Self::expire`], by the wall clock of an entry below [`versions::NOISY_YIELD_FIRST`].
    fn expire_by_wall_clock(&mut self, now_ms: u64) {
        self.filed.retain(|filed| now_ms < filed.event.wall_ms.saturating_add(FILE_AGE_MS));

        let is_old =
            |first: &KeyChangeV1| now_ms >= first.at.wall_ms.saturating_add(HISTORY_AGE_MS);
        self.edit_all_logs(|log, _| log.drop_while(|first, _| is_old(first), &[]));
    }

    /// Drops everything, and records from this entry on.
    fn begin(&mut self, now: LogPointV1) {
        self.head.keys_begin = now;
        self.head.files_begin_ms = now.wall_ms;
        self.logs = RetainedLogs::default();
        self.filed.clear();
    }

    /// Drops changes until the rest is within the limit. The entries that have an undo file go first.
    fn trim(&mut self, version: u32) {
        let limit = self.head.settings.history_bytes_max;
        if self.bytes() <= limit {
            return;
        }

        if version >= versions::NOISY_YIELD_FIRST {
            for filed in self.filed.clone() {
                if self.bytes() > limit && filed.event.kind == UndoKindV1::Keys {
                    self.drop_entry(&filed.event.namespace, filed.event.index);
                }
            }
        }
        self.logs.trim(limit, version, |namespace| filed_keys(&self.filed, namespace));
    }

    /// Drops the changes of one entry, and leaves gaps for its keys.
    fn drop_entry(&mut self, namespace: &Name, index: LogIndex) {
        let gap_bytes_max = self.head.settings.history_bytes_max / ENTRY_GAPS_SHARE;

        if self.log(namespace).is_some_and(|log| log.of_entry(index).next().is_some()) {
            self.logs.edit(namespace, |log| log.drop_entry(index, gap_bytes_max));
        }
    }

    /// Calls `edit` for each log, with the undo files of its namespace.
    fn edit_all_logs(&mut self, edit: impl Fn(&mut KeyLog, &[FiledKeys])) {
        for name in self.logs.names() {
            self.logs.edit(&name, |log| edit(log, &filed_keys(&self.filed, &name)));
        }
    }

    /// Invariant: the size follows from the changes.
    pub(crate) fn verify(&self) -> Result<(), String> {
        match self.logs.has_right_sizes() {
            true => Ok(()),
            false => Err("the size of the history of keys does not follow from its changes".into()),
        }
    }
}

impl State {
    /// Drops the records that are too old. `wall_ms` is the time of the current entry.
    pub(crate) fn expire_undo(&mut self, wall_ms: u64) {
        if self.version < versions::NOISY_YIELD_FIRST {
            return Arc::make_mut(&mut self.undo).expire_by_wall_clock(wall_ms);
        }

        self.mark_time(wall_ms);
        Arc::make_mut(&mut self.undo).expire(self.cluster_time_ms);
        self.forget_deleted_logs();
    }

    /// Removes the logs of deleted namespaces, unless undo files need their gaps.
    fn forget_deleted_logs(&mut self) {
        let is_unused =
            |name: &Name, log: &KeyLog| !self.has_namespace(name) && log.gaps.len() == 0;
        let unused = self.undo.logs.iter().filter(|(name, log)| is_unused(name, log));

        for name in unused.map(|(name, _)| Name::clone(name)).collect::<Vec<_>>() {
            Arc::make_mut(&mut self.undo).logs.remove(&name);
        }
    }
}

/// Returns the undo files that add keys to a namespace.
fn filed_keys(filed: &Vector<Arc<FiledEventV1>>, namespace: &str) -> Vec<FiledKeys> {
    let events = filed.iter().map(|filed| &filed.event);
    let own = events.filter(|it| it.kind != UndoKindV1::Restore && &*it.namespace == namespace);
    own.map(|event| FiledKeys { index: event.index, prefix: event.prefix.clone() }).collect()
}

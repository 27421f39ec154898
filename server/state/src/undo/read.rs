//! Reads what is kept for undo: the versions of a key, and the events that can be taken back.

use model::acl::secret_hash;
use model::range::KeyRangeV1;
use model::undo::{
    FILE_AGE_MS, HISTORY_AGE_MS, KeyVersion, KeyVersions, UndoEventV1, UndoSettingsV1,
};
use model::{LogIndex, Name};

use super::record::{FILED_BYTES, keys_event};
use super::{KeyChangeV1, KeyLog, LogPointV1, UndoRecords};
use crate::kv_row::KvRow;
use crate::retained::{EntryTimes, RetainedChange as _};
use crate::state::State;
use crate::table::LoggedChange as _;

/// Size of the values in bytes from which a reply takes no further versions.
const VERSIONS_BYTES: usize = 4 << 20;

/// Where undo would keep the keys of a deletion.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DeletionCost {
    /// In the history, unless there is nothing to keep.
    Fits,
    /// Nowhere: they get no file, and are larger than the history.
    ExceedsHistory,
    /// In an undo file. Its data has this many bytes without compression.
    File(u64),
}

/// Reads the records of undo. It checks no permissions.
#[derive(Debug, Clone, Copy)]
pub struct UndoReader<'a> {
    state: &'a State,
    records: &'a UndoRecords,
}

impl State {
    /// Returns what is kept for undo.
    pub fn undo(&self) -> UndoReader<'_> {
        UndoReader { state: self, records: &self.undo }
    }
}

impl<'a> UndoReader<'a> {
    /// Whether changes are recorded. That needs the setting, and servers that all support it.
    pub fn is_on(self) -> bool {
        self.records.is_on()
    }

    /// Returns the replicated settings. `None` until the first leader has set the state version.
    pub fn settings(self) -> Option<UndoSettingsV1> {
        let head = &self.records.head;
        (head.keys_begin.index > LogIndex::ZERO).then_some(head.settings)
    }

    /// Returns the last entry that has erased everything; zero if there was none.
    pub fn erased(self) -> LogPointV1 {
        self.records.head.erased
    }

    /// Returns the cluster time in milliseconds from which the command to expire has an effect. `None` if
    /// nothing is kept, or if the state version would expire by the leader's wall clock.
    pub fn next_expiry_ms(self) -> Option<u64> {
        let UndoRecords { logs, clock, .. } = self.records;
        let first_of = |log: &KeyLog| {
            let change = log.changes().first().map(KeyChangeV1::index);
            log.open_gaps().map(|(.., up_to)| up_to.index).chain(change).min()
        };

        let change = logs.iter().filter_map(|(_, log)| first_of(log)).min();
        let change = change.and_then(|index| clock.end_ms(index, HISTORY_AGE_MS));
        let file = self.filed_events().next().and_then(|it| clock.end_ms(it.index, FILE_AGE_MS));
        let erasure = self.records.next_expiring_erasure();
        let erasure = erasure.and_then(|index| clock.end_ms(index, FILE_AGE_MS));
        change.into_iter().chain(file).chain(erasure).min()
    }

    /// Returns the time since which the changes of keys are kept, unless the limit in bytes is reached.
    pub fn keys_since_ms(self, now_ms: u64) -> u64 {
        let begin_ms = self.times().wall_ms(self.records.head.keys_begin);
        begin_ms.max(now_ms.saturating_sub(HISTORY_AGE_MS))
    }

    /// Returns the time since which events get undo files.
    pub fn files_since_ms(self, now_ms: u64) -> u64 {
        self.records.head.files_begin_ms.clamp(now_ms.saturating_sub(FILE_AGE_MS), now_ms)
    }

    /// Returns the namespaces that have dropped their oldest changes, each with the time of the last of those.
    pub fn dropped_changes(self) -> impl Iterator<Item = (&'a Name, u64)> {
        let (logs, times) = (self.records.logs.iter(), self.times());
        logs.filter_map(move |(name, log)| Some((name, times.wall_ms(log.dropped?))))
    }

    /// Returns the keys whose history is shorter than that of their namespace, each with whether it is a prefix
    /// that stands for many, and the time up to which its changes are missing. Changes that an undo file
    /// has do not count as missing.
    pub fn gaps(self, namespace: &str) -> impl Iterator<Item = (&'a [u8], bool, u64)> + use<'a> {
        let filed: Vec<_> = self.filed_events().map(|event| event.index).collect();
        let times = self.times();

        let gaps = self.records.log(namespace).into_iter().flat_map(KeyLog::open_gaps);
        gaps.filter(move |(.., up_to)| filed.binary_search(&up_to.index).is_err())
            .map(move |(key, is_prefix, up_to)| (key, is_prefix, times.wall_ms(up_to)))
    }

    /// Returns where undo would keep the keys with a prefix, if they were deleted now while it is on.
    pub fn deletion_cost(self, namespace: &str, prefix: &[u8]) -> DeletionCost {
        let (mut count, mut all, mut lost) = (0_usize, 0, 0);
        for row in self.state.space(namespace).kv.under(prefix) {
            let bytes = KeyChangeV1::bytes_of_deletion(row);
            count += 1;
            all += bytes;
            lost += if row.is_lock() { 0 } else { bytes };
        }

        if count > 1 && lost > FILED_BYTES {
            DeletionCost::File(lost)
        } else if lost > 0 && all > self.records.head.settings.history_bytes_max {
            DeletionCost::ExceedsHistory
        } else {
            DeletionCost::Fits
        }
    }

    /// Returns the events that have an undo file, oldest first.
    pub fn filed_events(self) -> impl Iterator<Item = &'a UndoEventV1> {
        self.records.filed.iter().map(|filed| &filed.event)
    }

    /// Returns the index of the restore that has removed this token, while the token may undo it.
    pub fn restore_of_token(self, secret: &str, now_ms: u64) -> Option<LogIndex> {
        let hash = secret_hash(secret);
        let filed = self.records.filed.iter().rev().find(|filed| {
            let end = |wall_ms| LogPointV1 { index: filed.event.index, wall_ms };
            let token = filed.removed_token.filter(|token| token.secret_hash == hash);
            token.is_some_and(|token| now_ms < self.times().wall_ms(end(token.until_ms)))
        });
        filed.map(|filed| filed.event.index)
    }

    /// Returns the entries in the history that have changed several keys, and deleted one that is no lock.
    pub fn recent_deletions(self) -> Vec<UndoEventV1> {
        let is_loss = |change: &&KeyChangeV1| change.is_deletion() && !change.is_of_lock();

        let mut events = Vec::new();
        for (name, log) in self.records.logs.iter() {
            let changes: Vec<_> = log.after(LogIndex::ZERO, None).collect();
            let entries = changes.chunk_by(|one, next| one.at.index == next.at.index);
            let deletions = entries.filter(|entry| entry.len() > 1 && entry.iter().any(is_loss));
            events.extend(deletions.filter_map(|entry| keys_event(name, entry.iter().copied())));
        }

        let times = self.times();
        events.into_iter().map(|event| with_right_time(event, &times)).collect()
    }

    /// Returns the entry with this index, if the history has its changes of keys.
    pub fn recent_event(self, index: LogIndex) -> Option<UndoEventV1> {
        // An entry that ends sessions may also release locks in other namespaces.
        let logs = self.records.logs.iter().filter(|(_, log)| log.of_entry(index).next().is_some());
        let (name, log) =
            logs.min_by_key(|(_, log)| log.of_entry(index).all(KeyChangeV1::is_of_lock))?;
        keys_event(name, log.of_entry(index)).map(|event| with_right_time(event, &self.times()))
    }

    /// Returns the keys that an entry in the history has changed.
    pub fn keys_of(self, event: &UndoEventV1) -> impl Iterator<Item = &'a [u8]> + use<'a> {
        let index = event.index;
        let log = self.records.log(&event.namespace);
        log.into_iter().flat_map(move |log| log.of_entry(index)).map(KeyChangeV1::key)
    }

    /// Returns at most `limit` versions of a key with indexes up to `up_to`, newest first.
    pub fn versions(
        self,
        namespace: &str,
        key: &[u8],
        up_to: LogIndex,
        limit: usize,
    ) -> KeyVersions {
        let (range, times) = (KeyRangeV1::key(key.to_vec()), self.times());
        let reach = self.reach_of_key(namespace, &range);
        let since_ms = self.is_on().then(|| times.wall_ms(reach));
        let mut found = KeyVersions { since_ms, ..KeyVersions::default() };

        let mut bytes = 0;
        let all = self.all_versions(namespace, &range, reach.index, &times);
        for (index, wall_ms, row) in all.into_iter().filter(|(index, ..)| *index <= up_to) {
            if found.versions.len() >= limit || bytes >= VERSIONS_BYTES {
                found.has_more = true;
                break;
            }
            bytes += key.len() + row.as_ref().map_or(0, |row| row.value().len());
            let row = row.as_ref().map(KvRow::unpack_shared);
            found.versions.push(KeyVersion { index, wall_ms, row });
        }
        found
    }

    /// Returns the entry after which all values of a key are kept.
    fn reach_of_key(self, namespace: &str, key: &KeyRangeV1) -> LogPointV1 {
        let reach = self.records.reach(namespace);
        let Some(log) = self.records.log(namespace) else { return reach };

        let erased = log.after(LogIndex::ZERO, Some(key)).filter(|change| change.is_erased());
        erased.map(|change| change.at).chain(log.gaps.of(&key.start)).fold(reach, Ord::max)
    }

    /// Returns the versions of a key from the one that was current after the entry with the index `reach`.
    fn all_versions(
        self,
        namespace: &str,
        key: &KeyRangeV1,
        reach: LogIndex,
        times: &EntryTimes,
    ) -> Vec<(LogIndex, Option<u64>, Option<KvRow>)> {
        let log = self.records.log(namespace).into_iter();
        let changes: Vec<_> = log.flat_map(|log| log.after(LogIndex::ZERO, Some(key))).collect();
        let changes = &changes[changes.partition_point(|change| change.at.index < reach)..];

        let mut versions = Vec::new();
        let mut row = self.state.space(namespace).kv.get(&key.start);
        // A transaction may change a key several times.
        for entry in changes.chunk_by(|one, next| one.at.index == next.at.index).rev() {
            versions.push((entry[0].at.index, Some(times.wall_ms(entry[0].at)), row.cloned()));
            row = entry[0].before().filter(|_| !entry[0].is_erased());
        }
        versions.extend(row.map(|oldest| (oldest.modify_index(), None, Some(oldest.clone()))));
        versions
    }

    fn times(self) -> EntryTimes {
        self.records.clock.times()
    }
}

fn with_right_time(event: UndoEventV1, times: &EntryTimes) -> UndoEventV1 {
    let wall_ms = times.wall_ms(LogPointV1 { index: event.index, wall_ms: event.wall_ms });
    UndoEventV1 { wall_ms, ..event }
}

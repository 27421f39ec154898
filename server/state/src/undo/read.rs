//! Reads what is kept for undo: the versions of a key, and the events that can be taken back.

use model::acl::secret_hash;
use model::range::KeyRangeV1;
use model::undo::{
    FILE_AGE_MS, HISTORY_AGE_MS, KeyVersion, KeyVersions, UndoEventV1, UndoSettingsV1,
};
use model::{LogIndex, Name};

use super::record::keys_event;
use super::{KeyChangeV1, LogPointV1, UndoRecords};
use crate::kv_row::KvRow;
use crate::state::State;
use crate::table::LoggedChange as _;

/// Size of the values in bytes from which a reply takes no further versions.
const VERSIONS_BYTES: usize = 4 << 20;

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

    /// Returns the time in Unix milliseconds from which the command to expire has an effect.
    pub fn next_expiry_ms(self) -> Option<u64> {
        let changes = self.records.logs.values().filter_map(|log| log.first_ms());
        let events = self.filed_events().map(|event| event.wall_ms.saturating_add(FILE_AGE_MS));
        changes.map(|first_ms| first_ms.saturating_add(HISTORY_AGE_MS)).chain(events).min()
    }

    /// Returns the time since which the changes of keys are kept, unless the limit in bytes is reached.
    pub fn keys_since_ms(self, now_ms: u64) -> u64 {
        self.records.head.keys_begin.wall_ms.max(now_ms.saturating_sub(HISTORY_AGE_MS))
    }

    /// Returns the time since which events get undo files.
    pub fn files_since_ms(self, now_ms: u64) -> u64 {
        self.records.head.files_begin_ms.max(now_ms.saturating_sub(FILE_AGE_MS))
    }

    /// Returns the namespaces that have dropped changes, each with the time of the last of those.
    pub fn dropped_changes(self) -> impl Iterator<Item = (&'a Name, u64)> {
        self.records.logs.iter().filter_map(|(name, log)| Some((name, log.dropped?.wall_ms)))
    }

    /// Returns the events that have an undo file, oldest first.
    pub fn filed_events(self) -> impl Iterator<Item = &'a UndoEventV1> {
        self.records.filed.iter().map(|filed| &filed.event)
    }

    /// Returns the index of the restore that has removed this token, while the token may undo it.
    pub fn restore_of_token(self, secret: &str, now_ms: u64) -> Option<LogIndex> {
        let hash = secret_hash(secret);
        let filed = self.records.filed.iter().rev().find(|filed| {
            filed.removed_token.is_some_and(|it| it.secret_hash == hash && now_ms < it.until_ms)
        });
        filed.map(|filed| filed.event.index)
    }

    /// Returns the entries in the history that have changed several keys, and deleted one that is no lock.
    pub fn recent_deletions(self) -> Vec<UndoEventV1> {
        let is_loss = |change: &&KeyChangeV1| change.is_deletion() && !change.is_of_lock();

        let mut events = Vec::new();
        for (name, log) in &self.records.logs {
            let changes: Vec<_> = log.after(LogIndex::ZERO, None).collect();
            let entries = changes.chunk_by(|one, next| one.at.index == next.at.index);
            let deletions = entries.filter(|entry| entry.len() > 1 && entry.iter().any(is_loss));
            events.extend(deletions.filter_map(|entry| keys_event(name, entry.iter().copied())));
        }
        events
    }

    /// Returns the entry with this index, if the history has its changes of keys.
    pub fn recent_event(self, index: LogIndex) -> Option<UndoEventV1> {
        // An entry that ends sessions may also release locks in other namespaces.
        let logs = self.records.logs.iter().filter(|(_, log)| log.of_entry(index).next().is_some());
        let (name, log) =
            logs.min_by_key(|(_, log)| log.of_entry(index).all(KeyChangeV1::is_of_lock))?;
        keys_event(name, log.of_entry(index))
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
        let since_ms = self.is_on().then(|| self.records.reach(namespace).wall_ms);
        let mut found = KeyVersions { since_ms, ..KeyVersions::default() };

        let mut bytes = 0;
        let all = self.all_versions(namespace, &KeyRangeV1::key(key.to_vec()));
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

    fn all_versions(
        self,
        namespace: &str,
        key: &KeyRangeV1,
    ) -> Vec<(LogIndex, Option<u64>, Option<KvRow>)> {
        let log = self.records.log(namespace).into_iter();
        let changes: Vec<_> = log.flat_map(|log| log.after(LogIndex::ZERO, Some(key))).collect();

        let mut versions = Vec::new();
        let mut row = self.state.space(namespace).kv.get(&key.start);
        // A transaction may change a key several times.
        for entry in changes.chunk_by(|one, next| one.at.index == next.at.index).rev() {
            versions.push((entry[0].at.index, Some(entry[0].at.wall_ms), row.cloned()));
            row = entry[0].before();
        }
        versions.extend(row.map(|oldest| (oldest.modify_index(), None, Some(oldest.clone()))));
        versions
    }
}

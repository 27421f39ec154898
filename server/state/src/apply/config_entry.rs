//! Stores and deletes config entries.

use std::sync::Arc;

use model::LogIndex;
use model::command::{ConfigEntryCommandV1, ConfigEntryKeyV1, Outcome};
use model::row::ConfigEntryV1;

use super::ApplyContext;

impl ApplyContext<'_> {
    pub(super) fn config_entry(&mut self, command: &ConfigEntryCommandV1) -> Outcome {
        match command {
            ConfigEntryCommandV1::Put(row, cas) => Outcome::Bool(self.put_config_entry(row, *cas)),
            ConfigEntryCommandV1::Delete(key, cas) => {
                Outcome::Bool(self.delete_config_entry(key, *cas))
            }
            ConfigEntryCommandV1::Copy { deleted, stored } => {
                deleted.iter().for_each(|key| _ = self.delete_config_entry(key, None));
                stored.iter().for_each(|row| _ = self.put_config_entry(row, None));
                Outcome::Done
            }
        }
    }

    /// Stores a config entry, unless the stored one has another modify index than `cas`. Returns
    /// whether the entry is stored now.
    fn put_config_entry(&mut self, row: &ConfigEntryV1, cas: Option<LogIndex>) -> bool {
        let old = self.space.config_entries.get(&row.kind, &row.name);
        // As in Consul, writing an unchanged entry succeeds, whatever index the client expects.
        if old.is_some_and(|old| old.json == row.json) {
            return true;
        }
        let (created, modified) =
            old.map_or((self.index, LogIndex::ZERO), |old| (old.create_index, old.modify_index));
        if cas.is_some_and(|expected| expected != modified) {
            return false;
        }
        let (create_index, modify_index) = (created, self.index);
        let row = self.interned(ConfigEntryV1 { create_index, modify_index, ..row.clone() });
        let before = self.space.config_entries.put(Arc::clone(&row));
        self.changed(before, Some(row));
        true
    }

    /// Deletes a config entry, unless the stored one has another modify index than `cas`. Returns
    /// `true` if no such entry exists now.
    fn delete_config_entry(&mut self, key: &ConfigEntryKeyV1, cas: Option<LogIndex>) -> bool {
        let entries = &mut self.space.config_entries;
        let Some(old) = entries.get(&key.kind, &key.name) else { return true };
        if cas.is_some_and(|expected| expected != old.modify_index) {
            return false;
        }
        let before = entries.remove(&key.kind, &key.name);
        self.changed(before, None);
        true
    }
}

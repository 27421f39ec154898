//! The record of what `-follow` has copied.
//!
//! While `-follow` runs, programs write to both clusters. A key or an object that only Muster has may
//! be new there, or deleted in Consul. The record tells these cases apart, also after a restart.

use std::collections::{BTreeMap, BTreeSet};

use crate::migrate::inventory::{KeyContent, KeyInventory};

/// Prefix of the keys in which Muster stores the records. They are neither copied nor compared.
pub(crate) const RECORD_PREFIX: &str = "muster-migrate/";
/// Number of keys over which a record is spread. An entry has 16 bytes, so values of 512 KiB hold
/// 500,000 entries.
const PARTS: u64 = 16;

/// The hashes of Consul's contents as they were last copied, by the hashes of their names.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct CopyRecord {
    /// The record's keys have this name, followed by the number of their part.
    prefix: &'static str,
    entries: BTreeMap<u64, u64>,
    /// The parts that differ from the stored ones.
    unsaved: BTreeSet<u64>,
}

impl CopyRecord {
    /// Reads the record with this prefix from Muster's keys.
    pub(crate) fn new(prefix: &'static str, stored: &KeyInventory) -> Self {
        let mut record = Self { prefix, ..Self::default() };
        for number in 0..PARTS {
            let Some(part) = stored.get(&record.key_of(number)) else { continue };
            let (numbers, _) = part.value.as_chunks::<8>();
            let (entries, _) = numbers.as_chunks::<2>();
            for [name, content] in entries {
                record.entries.insert(u64::from_be_bytes(*name), u64::from_be_bytes(*content));
            }
        }
        record
    }

    pub(crate) fn get(&self, name: u64) -> Option<u64> {
        self.entries.get(&name).copied()
    }

    /// Sets the hash of a content, or with `None` forgets the name.
    pub(crate) fn set(&mut self, name: u64, content: Option<u64>) {
        let old = match content {
            Some(content) => self.entries.insert(name, content),
            None => self.entries.remove(&name),
        };
        if old != content {
            self.unsaved.insert(name % PARTS);
        }
    }

    /// Forgets all other names.
    pub(crate) fn keep_only(&mut self, names: &BTreeSet<u64>) {
        let others = self.entries.extract_if(.., |name, _| !names.contains(name));
        self.unsaved.extend(others.map(|(name, _)| name % PARTS));
    }

    /// Returns the keys to write, so that the stored record becomes this one.
    pub(crate) fn unsaved_parts(&self) -> KeyInventory {
        let part = |number: &u64| {
            let entries = self.entries.iter().filter(|(name, _)| *name % PARTS == *number);
            let numbers = entries.flat_map(|(name, content)| [name, content]);
            let value = numbers.flat_map(|it| it.to_be_bytes()).collect();
            (self.key_of(*number), KeyContent { value, ..KeyContent::default() })
        };
        self.unsaved.iter().map(part).collect()
    }

    /// Notes that [`Self::unsaved_parts`] have been written.
    pub(crate) fn mark_saved(&mut self) {
        self.unsaved.clear();
    }

    fn key_of(&self, number: u64) -> String {
        format!("{}{number:x}", self.prefix)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn record_is_read_back_and_only_changed_parts_are_written() {
        let mut record = CopyRecord::new(RECORD_PREFIX, &KeyInventory::new());
        (0..100).for_each(|name| record.set(name, Some(name + 1)));
        let stored = record.unsaved_parts();
        record.mark_saved();
        assert_eq!(CopyRecord::new(RECORD_PREFIX, &stored), record);

        record.set(1, Some(2));
        record.set(18, None);
        record.keep_only(&(0..99).collect());
        let names: Vec<String> = record.unsaved_parts().into_keys().collect();
        assert_eq!(names, ["muster-migrate/2", "muster-migrate/3"]);
    }
}

//! Compares keys.
//!
//! While `-follow` runs, programs write to both clusters. A key that only Muster has may be new
//! there, or deleted in Consul. The [`CopiedKeyHashes`] tells these cases apart, also after a restart.

use std::collections::BTreeMap;

use super::{DifferenceKind, stable_hash};
use crate::migrate::inventory::{KeyContent, KeyInventory};

/// Prefix of the keys in which Muster stores the record. They are neither copied nor compared.
pub(crate) const RECORD_PREFIX: &str = "muster-migrate/";
/// Number of keys over which the record is spread. An entry has 16 bytes, so values of 512 KiB hold
/// the entries of 500,000 keys.
const RECORD_PARTS: u64 = 16;

/// A key with its new content, or with `None` to delete it.
pub(crate) type KeyChange<'a> = (&'a str, Option<&'a KeyContent>);

/// Hashes of the names and contents of Consul's keys, as they were last mirrored.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct CopiedKeyHashes {
    contents: BTreeMap<u64, u64>,
}

impl CopiedKeyHashes {
    /// Removes the keys of the record from `keys`, and returns the record.
    pub(crate) fn take_from(keys: &mut KeyInventory) -> Self {
        let mut contents = BTreeMap::new();
        for (_, part) in keys.extract_if(.., |name, _| name.starts_with(RECORD_PREFIX)) {
            let (numbers, _) = part.value.as_chunks::<8>();
            let (entries, _) = numbers.as_chunks::<2>();
            for [name, content] in entries {
                contents.insert(u64::from_be_bytes(*name), u64::from_be_bytes(*content));
            }
        }
        Self { contents }
    }

    /// Returns the keys to write, so that the stored record `old` becomes this one.
    pub(crate) fn changed_parts(&self, old: &Self) -> KeyInventory {
        let changed = (0..RECORD_PARTS).filter_map(|number| {
            let value = self.part(number);
            let name = format!("{RECORD_PREFIX}{number:x}");
            (value != old.part(number))
                .then(|| (name, KeyContent { value, ..KeyContent::default() }))
        });
        changed.collect()
    }

    fn part(&self, number: u64) -> Vec<u8> {
        let entries = self.contents.iter().filter(|(name, _)| *name % RECORD_PARTS == number);
        entries
            .flat_map(|(name, content)| [name.to_be_bytes(), content.to_be_bytes()])
            .flatten()
            .collect()
    }

    /// Returns the changes that Consul's keys have had since this record, and the record after
    /// them. A key that Muster's clients have changed stays until it changes in Consul, and is not
    /// deleted.
    pub(crate) fn follow<'a>(
        &self,
        source: &'a KeyInventory,
        target: &'a KeyInventory,
    ) -> (Vec<KeyChange<'a>>, Self) {
        let (mut changes, mut contents) = (Vec::new(), BTreeMap::new());
        for (name, content) in source {
            let hash = content_hash(content);
            contents.insert(stable_hash(name.as_bytes()), hash);
            let is_there = target.get(name).is_some_and(|old| old.same_as(content));
            if !is_there && self.get(name) != Some(hash) {
                changes.push((name.as_str(), Some(content)));
            }
        }
        for (name, content) in target {
            if !source.contains_key(name) && self.get(name) == Some(content_hash(content)) {
                changes.push((name.as_str(), None));
            }
        }
        (changes, Self { contents })
    }

    /// Takes back the entry of a key whose change has failed, so that it is tried again.
    pub(crate) fn restore(&mut self, name: &str, old: &Self) {
        match old.get(name) {
            Some(content) => self.contents.insert(stable_hash(name.as_bytes()), content),
            None => self.contents.remove(&stable_hash(name.as_bytes())),
        };
    }

    fn get(&self, name: &str) -> Option<u64> {
        self.contents.get(&stable_hash(name.as_bytes())).copied()
    }
}

fn content_hash(content: &KeyContent) -> u64 {
    stable_hash(content.flags.to_be_bytes().iter().chain(&content.value))
}

/// Returns the changes that give the target all keys of the source.
pub(crate) fn copies<'a>(source: &'a KeyInventory, target: &'a KeyInventory) -> Vec<KeyChange<'a>> {
    CopiedKeyHashes::default().follow(source, target).0
}

/// Removes the changes of keys that a session holds in the target, and returns their names. The
/// value of such a key belongs to the holder of the lock.
pub(crate) fn take_locked<'a>(
    changes: &mut Vec<KeyChange<'a>>,
    target: &KeyInventory,
) -> Vec<&'a str> {
    let locked = changes
        .extract_if(.., |(name, _)| target.get(*name).is_some_and(|old| old.session.is_some()));
    locked.map(|(name, _)| name).collect()
}

/// Returns one line for each difference.
pub(crate) fn differences(
    source_name: &str,
    source: &KeyInventory,
    target: &KeyInventory,
) -> Vec<String> {
    let changed = source.iter().filter_map(|(name, content)| {
        let Some(old) = target.get(name) else { return Some((name, DifferenceKind::OnlyInSource)) };
        let fields = [("Flags", old.flags != content.flags), ("Value", old.value != content.value)];
        Some((name, DifferenceKind::in_marked(&fields)?))
    });
    let extra = target.keys().filter(|name| !source.contains_key(*name));
    let all = changed.chain(extra.map(|name| (name, DifferenceKind::OnlyInTarget)));
    all.map(|(name, difference)| difference.line_for(source_name, &describe(name))).collect()
}

pub(crate) fn describe(name: &str) -> String {
    format!("key \"{name}\"")
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the key `k` with this value, or no key if the value is empty.
    fn keys(value: &str) -> KeyInventory {
        let content = KeyContent { value: value.into(), ..KeyContent::default() };
        (!value.is_empty()).then(|| ("k".to_owned(), content)).into_iter().collect()
    }

    fn record_of(source: &KeyInventory) -> CopiedKeyHashes {
        CopiedKeyHashes::default().follow(source, &KeyInventory::new()).1
    }

    #[test]
    fn only_changes_in_consul_are_mirrored() {
        for (mirrored, consul, muster, wanted) in [
            ("", "a", "", "write"),
            ("", "a", "b", "write"),
            ("", "a", "a", ""),
            ("", "", "b", ""),
            ("a", "b", "a", "write"),
            ("a", "b", "c", "write"),
            ("a", "a", "b", ""),
            ("a", "a", "", ""),
            ("a", "", "a", "delete"),
            ("a", "", "b", ""),
        ] {
            let (source, target) = (keys(consul), keys(muster));
            let (changes, after) = record_of(&keys(mirrored)).follow(&source, &target);
            let verb = |(_, content): &KeyChange<'_>| content.map_or("delete", |_| "write");
            assert_eq!(changes.first().map_or("", verb), wanted, "{mirrored}/{consul}/{muster}");
            assert_eq!(after, record_of(&source));
        }
    }

    #[test]
    fn record_is_read_back_from_its_keys() {
        let source: KeyInventory =
            (0..100).map(|n| (format!("k{n}"), KeyContent::default())).collect();
        let record = record_of(&source);
        let mut stored = record.changed_parts(&CopiedKeyHashes::default());
        stored.extend(keys("a"));
        assert_eq!(CopiedKeyHashes::take_from(&mut stored), record);
        assert_eq!(stored, keys("a"));
        assert!(record.changed_parts(&record).is_empty());
    }

    #[test]
    fn locked_key_is_left_alone_and_tried_again() {
        let (source, mut target, old) = (keys("b"), keys("a"), record_of(&keys("a")));
        target.values_mut().for_each(|content| content.session = Some("s".to_owned()));
        let (mut changes, mut record) = old.follow(&source, &target);
        assert_eq!(take_locked(&mut changes, &target), ["k"]);
        assert!(changes.is_empty());
        record.restore("k", &old);
        assert_eq!(record, old);
    }
}

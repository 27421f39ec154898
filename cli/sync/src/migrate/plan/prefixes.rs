//! Finds the keys that have changed, without reading the others.
//!
//! A list of names is cheap, and has the index of the last change below its prefix. So the search
//! splits each changed prefix by its next character, until a prefix is small enough to be read. It
//! does not depend on slashes, because one folder can have all keys, or thousands of folders.

use std::collections::{BTreeMap, BTreeSet};

use crate::migrate::inventory::KeyRange;

/// A changed prefix is read whole if its keys had at most this many bytes.
const READ_BYTES_MAX: usize = 256 << 10;
/// Bytes that a response has for each key, in addition to its name and value.
const KEY_OVERHEAD_BYTES: usize = 120;
/// Maximum number of lists in one search. The prefixes that remain are read whole.
const LISTS_MAX: usize = 500;

/// The sizes of the values that the last reads have found, by the names of their keys.
pub(crate) type KeySizes = BTreeMap<String, usize>;

/// One search. Its driver answers each prefix of [`ChangeSearch::next_prefix`] with a list.
pub(crate) struct ChangeSearch<'a> {
    known: &'a KeySizes,
    /// All changes up to this index are known.
    since: u64,
    /// The prefixes to list, each with the prefix that it is a part of.
    open: Vec<(String, String)>,
    lists: usize,
    found: Vec<KeyRange>,
}

impl<'a> ChangeSearch<'a> {
    pub(crate) fn new(known: &'a KeySizes, since: u64) -> Self {
        Self { known, since, open: vec![Default::default()], lists: 0, found: Vec::new() }
    }

    pub(crate) fn next_prefix(&self) -> Option<String> {
        self.open.last().filter(|_| self.lists < LISTS_MAX).map(|(prefix, _)| prefix.clone())
    }

    /// Takes the index of the current prefix, and its names up to their next slash.
    pub(crate) fn on_list(&mut self, index: u64, names: &[String]) {
        let Some((prefix, _)) = self.open.pop() else { return };
        self.lists += 1;
        // The deletion of a tree leaves no index in the prefixes below it.
        if index <= self.since && !names.is_empty() {
            return;
        }

        let whole = KeyRange::Prefix(prefix.clone());
        let bytes: usize =
            whole.of(self.known).map(|(name, size)| KEY_OVERHEAD_BYTES + name.len() + size).sum();
        let known = whole.of(self.known).map(|(name, _)| name.as_str());
        let all = names.iter().map(String::as_str).chain(known);
        let parts = (bytes > READ_BYTES_MAX && !names.is_empty()).then(|| split(&prefix, all));
        let Some(parts) = parts.flatten() else { return self.found.push(whole) };

        for part in parts {
            match part == prefix {
                true => self.found.push(KeyRange::Single(part)),
                false => self.open.push((part, prefix.clone())),
            }
        }
    }

    /// Takes the refusal of the current prefix. A URL cannot name all prefixes, such as `a/.`.
    pub(crate) fn on_refusal(&mut self) {
        let Some((_, parent)) = self.open.pop() else { return };
        self.open.retain(|(prefix, _)| !prefix.starts_with(&parent));
        self.found
            .retain(|(KeyRange::Prefix(name) | KeyRange::Single(name))| !name.starts_with(&parent));
        self.found.push(KeyRange::Prefix(parent));
    }

    /// Returns ranges that contain all changed keys, and do not overlap.
    pub(crate) fn finish(mut self) -> Vec<KeyRange> {
        while !self.open.is_empty() {
            self.on_refusal();
        }
        self.found
    }
}

/// Returns the longer prefixes that cover these names, and `prefix` itself if it is one of the names.
/// Returns `None` if a name is not text, because no request would find its prefix.
fn split<'a>(prefix: &str, names: impl Iterator<Item = &'a str>) -> Option<Vec<String>> {
    // For each next character, the beginning that all its names share.
    let mut parts: BTreeMap<Option<char>, &str> = BTreeMap::new();
    for name in names {
        let shared = parts.entry(name.strip_prefix(prefix)?.chars().next()).or_insert(name);
        let same = shared.bytes().zip(name.bytes()).take_while(|(one, other)| one == other);
        *shared = &name[..name.floor_char_boundary(same.count())];
    }

    let parts: BTreeSet<&str> = parts.into_values().collect();
    let is_text = parts.iter().all(|part| !part.contains([char::REPLACEMENT_CHARACTER, '\0']));
    is_text.then(|| parts.into_iter().map(str::to_owned).collect())
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// The index of the last change of each key, and whether this was its deletion.
    type Store = BTreeMap<String, (u64, bool)>;

    /// Searches a store for the changes after the index 1. Refuses prefixes that end with a dot.
    fn search(known: &KeySizes, store: &Store) -> (Vec<KeyRange>, usize) {
        let mut search = ChangeSearch::new(known, 1);
        while let Some(prefix) = search.next_prefix() {
            let range = KeyRange::Prefix(prefix.clone());
            let index = range.of(store).map(|(_, (index, _))| *index).max().unwrap_or(1);
            let live = range.of(store).filter(|(_, (_, is_deleted))| !is_deleted);
            let mut names: Vec<String> = live
                .map(|(name, _)| {
                    let slash = name[prefix.len()..].find('/');
                    name[..slash.map_or(name.len(), |at| prefix.len() + at + 1)].to_owned()
                })
                .collect();
            names.dedup();
            match prefix.ends_with('.') {
                true => search.on_refusal(),
                false => search.on_list(index, &names),
            }
        }
        let lists = search.lists;
        (search.finish(), lists)
    }

    #[test]
    fn one_change_among_many_keys_reads_few() {
        for pattern in ["data/N", "N", "apps/N/settings"] {
            let name = |number: u32| pattern.replace('N', &format!("{number:05}"));
            let known: KeySizes = (0..20_000).map(|number| (name(number), 1_000)).collect();
            let mut store: Store = known.keys().map(|name| (name.clone(), (1, false))).collect();
            assert_eq!(search(&known, &store), (vec![], 1));

            store.insert(name(12_345), (2, false));
            let (ranges, lists) = search(&known, &store);
            let read: usize = ranges.iter().map(|range| range.of(&store).count()).sum();
            assert!(read == 100 && lists < 30, "{pattern}: {read} keys, {lists} lists");
        }
    }

    #[test]
    fn deleted_tree_is_found_without_an_index() {
        let known: KeySizes = ["a", "b/1", "b/2"].map(|name| (name.to_owned(), 1 << 20)).into();
        let store = Store::from([("a".to_owned(), (2, false))]);
        assert!(search(&known, &store).0.contains(&KeyRange::Prefix("b/".to_owned())));
    }

    proptest! {
        #[test]
        fn each_change_is_in_exactly_one_range(
            known in prop::collection::btree_map("[ab/.é]{1,5}", 0..200_000_usize, 0..60),
            changes in prop::collection::btree_map("[ab/.é]{1,5}", any::<bool>(), 0..6),
        ) {
            let mut store: Store = known.keys().map(|name| (name.clone(), (1, false))).collect();
            let changes = changes.into_iter().filter(|(name, deletes)| !deletes || known.contains_key(name));
            let changes: Store = changes.map(|(name, deletes)| (name, (2, deletes))).collect();
            store.extend(changes.clone());

            let (ranges, _) = search(&known, &store);
            let mut found: Vec<_> = ranges.iter().flat_map(|range| range.of(&changes)).collect();
            found.sort();
            prop_assert_eq!(found, changes.iter().collect::<Vec<_>>());
        }
    }
}

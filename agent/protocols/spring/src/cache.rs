//! The bodies of recent responses, and the directives of recent files. Without them, each request
//! would parse its files.

use std::collections::BTreeMap;
use std::hash::{Hash, Hasher};
use std::sync::Mutex;

use sha2::{Digest as _, Sha256};

use crate::route::ConfigQuery;
use crate::selection::ChosenFiles;

/// Maximum size of each of the two generations, in bytes.
const GENERATION_BYTES_MAX: usize = 16 << 20;

/// Memory of an entry without its value, in bytes.
const ENTRY_BYTES: usize = 128;

/// Identifies a body by its request and its releases. It needs no token, because a client can only
/// arrive at releases that it may read.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct BodyKey([u8; 32]);

impl BodyKey {
    pub(crate) fn of(query: &ConfigQuery, files: &ChosenFiles) -> Self {
        let mut input = HashInput(Vec::with_capacity(512));
        (query, &files.profiles, files.sources.len()).hash(&mut input);
        for file in files.sources.iter().chain(&files.plain) {
            let release = &file.release;
            (&file.id, &file.part, release.info.create_index, release.content.hash)
                .hash(&mut input);
        }
        Self(Sha256::digest(input.0).into())
    }
}

/// Collects the bytes of values, so that they get a hash for which nobody can find collisions.
struct HashInput(Vec<u8>);

impl Hasher for HashInput {
    fn write(&mut self, bytes: &[u8]) {
        self.0.extend_from_slice(bytes);
    }

    fn finish(&self) -> u64 {
        self.0.len() as u64
    }
}

/// Keeps the values that were used since the newer generation was last full, and those before.
pub(crate) struct RecentCache<K, V>(Mutex<Generations<K, V>>);

/// Each value has its size in bytes.
struct Generations<K, V> {
    newer: BTreeMap<K, (V, usize)>,
    newer_bytes: usize,
    older: BTreeMap<K, (V, usize)>,
}

impl<K, V> Default for RecentCache<K, V> {
    fn default() -> Self {
        Self(Mutex::new(Generations {
            newer: BTreeMap::new(),
            newer_bytes: 0,
            older: BTreeMap::new(),
        }))
    }
}

impl<K: Ord, V: Clone> RecentCache<K, V> {
    pub(crate) fn get(&self, key: K) -> Option<V> {
        let mut generations = rt::lock(&self.0);
        if let Some((value, _)) = generations.newer.get(&key) {
            return Some(value.clone());
        }
        let (value, bytes) = generations.older.remove(&key)?;
        generations.put(key, value.clone(), bytes);
        Some(value)
    }

    pub(crate) fn put(&self, key: K, value: V, bytes: usize) {
        rt::lock(&self.0).put(key, value, bytes);
    }
}

impl<K: Ord, V> Generations<K, V> {
    fn put(&mut self, key: K, value: V, bytes: usize) {
        if self.newer_bytes + ENTRY_BYTES + bytes > GENERATION_BYTES_MAX {
            (self.older, self.newer_bytes) = (std::mem::take(&mut self.newer), 0);
        }
        self.newer_bytes += ENTRY_BYTES + bytes;
        self.newer.insert(key, (value, bytes));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bodies_that_are_used_stay_and_others_are_dropped() {
        let (cache, body) = (RecentCache::default(), "body");
        for number in 0..100 {
            cache.put(BodyKey([number; 32]), body, 1 << 20);
            assert!(cache.get(BodyKey([0; 32])).is_some());
        }
        assert!(cache.get(BodyKey([1; 32])).is_none());
    }
}

//! The bodies of recent responses. Without them, each request would parse its files.

use std::collections::BTreeMap;
use std::hash::{Hash, Hasher};
use std::sync::Mutex;

use bytes::Bytes;
use sha2::{Digest as _, Sha256};

use crate::repository::ChosenFiles;
use crate::route::ConfigQuery;

/// Maximum size of each of the two generations, in bytes.
const GENERATION_BYTES_MAX: usize = 16 << 20;

/// Memory of an entry without its body, in bytes.
const ENTRY_BYTES: usize = 128;

/// Identifies a body by its request and its releases. It needs no token, because a client can only
/// arrive at releases that it may read.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct BodyKey([u8; 32]);

impl BodyKey {
    pub(crate) fn of(query: &ConfigQuery, files: &ChosenFiles) -> Self {
        let mut input = HashInput(Vec::with_capacity(512));
        (query, files.sources.len()).hash(&mut input);
        for file in files.sources.iter().chain(&files.plain) {
            let release = &file.release;
            (&file.id, file.label, release.info.create_index, release.content.hash)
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

/// Keeps the bodies that were used since the newer generation was last full, and those before.
#[derive(Default)]
pub(crate) struct BodyCache(Mutex<Generations>);

#[derive(Default)]
struct Generations {
    newer: BTreeMap<BodyKey, Bytes>,
    newer_bytes: usize,
    older: BTreeMap<BodyKey, Bytes>,
}

impl BodyCache {
    pub(crate) fn get(&self, key: BodyKey) -> Option<Bytes> {
        let mut generations = rt::lock(&self.0);
        if let Some(body) = generations.newer.get(&key) {
            return Some(body.clone());
        }
        let body = generations.older.remove(&key)?;
        generations.put(key, body.clone());
        Some(body)
    }

    pub(crate) fn put(&self, key: BodyKey, body: Bytes) {
        rt::lock(&self.0).put(key, body);
    }
}

impl Generations {
    fn put(&mut self, key: BodyKey, body: Bytes) {
        let bytes = ENTRY_BYTES + body.len();
        if self.newer_bytes + bytes > GENERATION_BYTES_MAX {
            (self.older, self.newer_bytes) = (std::mem::take(&mut self.newer), 0);
        }
        self.newer_bytes += bytes;
        self.newer.insert(key, body);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bodies_that_are_used_stay_and_others_are_dropped() {
        let (cache, body) = (BodyCache::default(), Bytes::from(vec![0; 1 << 20]));
        for number in 0..100 {
            cache.put(BodyKey([number; 32]), body.clone());
            assert!(cache.get(BodyKey([0; 32])).is_some());
        }
        assert!(cache.get(BodyKey([1; 32])).is_none());
    }
}

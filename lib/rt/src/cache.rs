//! A cache with a limit, and the memory that all caches of the process share.

use std::borrow::Borrow;
use std::collections::HashMap;
use std::hash::Hash;
use std::sync::atomic::{AtomicUsize, Ordering};

use metrics::{Counter, Gauge};

use crate::MemoryGauge;

/// The default of the setting `limits.cache_memory`, in bytes.
pub const CACHE_MEMORY_DEFAULT: usize = 768 << 20;

static CACHE_MEMORY: AtomicUsize = AtomicUsize::new(CACHE_MEMORY_DEFAULT);

/// Sets the memory of all caches in bytes. Call it before any cache is created.
pub fn set_cache_memory(bytes: usize) {
    CACHE_MEMORY.store(bytes, Ordering::Relaxed);
}

/// The part of all cache memory that one cache may use, given as its MiB under the default setting.
#[derive(Debug, Clone, Copy)]
pub struct MemoryShare(pub usize);

impl MemoryShare {
    /// The parsed policies of the cached tokens.
    pub const POLICIES: Self = Self(128);

    /// Returns the limit in bytes.
    pub fn bytes(self) -> usize {
        CACHE_MEMORY.load(Ordering::Relaxed) / (CACHE_MEMORY_DEFAULT >> 20) * self.0
    }
}

/// A map that drops its least recently used entries when it is full. It needs no clock, and what it
/// drops does not depend on hashes, so simulations stay repeatable.
#[derive(Debug)]
pub struct BoundedCache<K, V> {
    entries: HashMap<K, CacheEntry<V>>,
    /// Number of reads and insertions so far.
    uses: u64,
    /// Value of `uses` from which [`BoundedCache::sweep`] acts again.
    next_sweep: u64,
    bytes_max: usize,
    hits: Counter,
    evictions: Counter,
    size: Gauge,
    memory: MemoryGauge,
}

#[derive(Debug)]
struct CacheEntry<V> {
    value: V,
    bytes: usize,
    last_use: u64,
}

impl<K: Eq + Hash, V> BoundedCache<K, V> {
    /// Creates an empty cache. `name` is the label of its metrics.
    pub fn new(name: &'static str, share: MemoryShare) -> Self {
        Self {
            entries: HashMap::new(),
            uses: 0,
            next_sweep: 0,
            bytes_max: share.bytes(),
            hits: metrics::counter!("muster.cache.hits", "cache" => name),
            evictions: metrics::counter!("muster.cache.evictions", "cache" => name),
            size: metrics::gauge!("muster.cache.bytes", "cache" => name),
            memory: MemoryGauge::new("caches"),
        }
    }

    /// Returns a value, and counts it as used.
    pub fn get<Q: Eq + Hash + ?Sized>(&mut self, key: &Q) -> Option<&mut V>
    where
        K: Borrow<Q>,
    {
        let entry = self.entries.get_mut(key)?;
        self.uses += 1;
        entry.last_use = self.uses;
        self.hits.increment(1);
        Some(&mut entry.value)
    }

    /// Adds or replaces a value, unless it is larger than the whole cache. `bytes` is the memory to
    /// which the key and the value point.
    pub fn put(&mut self, key: K, value: V, bytes: usize) {
        self.remove(&key);
        let bytes = bytes + size_of::<(K, CacheEntry<V>)>();
        if bytes > self.bytes_max {
            return;
        }
        while self.memory.get() + bytes > self.bytes_max && self.evict() {}
        self.uses += 1;
        self.entries.insert(key, CacheEntry { value, bytes, last_use: self.uses });
        self.set_bytes(self.memory.get() + bytes);
    }

    /// Removes a value, and returns it.
    pub fn remove(&mut self, key: &K) -> Option<V> {
        let entry = self.entries.remove(key)?;
        self.set_bytes(self.memory.get() - entry.bytes);
        Some(entry.value)
    }

    /// Removes the values that are not wanted.
    pub fn retain(&mut self, mut is_wanted: impl FnMut(&mut V) -> bool) {
        self.entries.retain(|_, entry| is_wanted(&mut entry.value));
        self.set_bytes(self.entries.values().map(|entry| entry.bytes).sum());
    }

    /// Like [`BoundedCache::retain`], but acts so seldom that it can precede each insertion. Values
    /// that no request can use again then do not fill the cache.
    pub fn sweep(&mut self, is_usable: impl FnMut(&mut V) -> bool) {
        if self.uses >= self.next_sweep {
            self.retain(is_usable);
            self.next_sweep = self.uses + self.entries.len() as u64;
        }
    }

    /// Drops the eighth of the entries that was used longest ago, so that few insertions have to look
    /// at all entries. Returns false if the cache was empty.
    pub fn evict(&mut self) -> bool {
        let mut uses: Vec<u64> = self.entries.values().map(|entry| entry.last_use).collect();
        let count = uses.len().div_ceil(8);
        let Some(last) = count.checked_sub(1) else { return false };
        let newest_dropped = *uses.select_nth_unstable(last).1;
        self.entries.retain(|_, entry| entry.last_use > newest_dropped);
        self.set_bytes(self.entries.values().map(|entry| entry.bytes).sum());
        self.evictions.increment(count as u64);
        true
    }

    /// Several caches can have one name, so each adds its changes to the metric.
    fn set_bytes(&mut self, bytes: usize) {
        self.size.increment(bytes as f64 - self.memory.get() as f64);
        self.memory.set(bytes);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entries_that_are_used_stay_and_a_full_cache_stays_nearly_full() {
        let mut cache = BoundedCache::new("test", MemoryShare(1));
        for number in 0..1_000 {
            cache.put(number, (), 10_000);
            assert!(cache.get(&0).is_some());
            assert!((number.min(90)..=104).contains(&cache.entries.len()));
        }
        assert!(cache.get(&1).is_none());
    }

    #[test]
    fn sweeps_keep_few_unusable_values_and_cost_little() {
        let (mut cache, mut looks) = (BoundedCache::new("test", MemoryShare(1)), 0);
        for number in 0..5_000 {
            cache.sweep(|is_usable: &mut bool| {
                looks += 1;
                *is_usable
            });
            cache.put(number, number < 100, 0);
            assert!(cache.entries.len() <= 200);
        }
        assert!(cache.get(&99).is_some() && looks <= 3 * 5_000, "{looks}");
    }

    #[test]
    fn a_value_that_is_too_large_removes_only_the_old_one() {
        let mut cache = BoundedCache::new("test", MemoryShare(1));
        cache.put("a", 1, 10);
        cache.put("b", 2, 10);
        cache.put("b", 3, 1 << 20);
        assert_eq!(
            (cache.remove(&"a"), cache.remove(&"b"), cache.memory.get()),
            (Some(1), None, 0)
        );
    }
}

//! Registry of the blocking reads that are waiting.

use std::collections::BTreeMap;
use std::future::Future;
use std::hash::{Hash, Hasher};
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, TryLockError};
use std::task::{Context, Poll, Waker};

use model::{Name, NodeId};

use super::key::{AffectedData, WatchKey, WatchedData, group};
use super::prefixes::PrefixMap;
use crate::change::{Change, Table};
use crate::hash::RunningHash;

/// Number of shards into which the registry divides the exact keys, so that readers on many cores
/// can register while a writer wakes others.
const SHARDS: usize = 64;

/// The waiting reads and the keys that wake them.
#[derive(Debug)]
pub struct WatchRegistry {
    shards: Box<[Mutex<Shard>]>,
    kv_prefixes: PrefixTrees,
    id_prefixes: PrefixTrees,
    parked: AtomicUsize,
    /// Number of keys of waiting reads, by the [`group`] of tables that they depend on.
    watched: [AtomicUsize; Table::ALL.len()],
    next: AtomicU64,
}

/// Waiting reads, first by the key that wakes them, then by their registration number. A change can
/// therefore remove all reads of a key at once.
type Shard = BTreeMap<WatchKey, BTreeMap<u64, Arc<ParkedRead>>>;

/// The reads that wait for a prefix, with one tree for each namespace.
type PrefixTrees = Mutex<BTreeMap<Name, PrefixMap<Arc<ParkedRead>>>>;

#[derive(Debug, Default)]
struct ParkedRead {
    woken: AtomicBool,
    waker: Mutex<Option<Waker>>,
}

/// A registered read. This future completes when something that the read depends on has changed
/// since it was registered. Dropping it removes the registration.
#[derive(Debug)]
#[must_use = "dropping a waiter removes its registration"]
pub struct Waiter {
    registry: Arc<WatchRegistry>,
    parked: Arc<ParkedRead>,
    number: u64,
    keys: Box<[WatchKey]>,
}

impl Default for WatchRegistry {
    fn default() -> Self {
        Self {
            shards: (0..SHARDS).map(|_| Mutex::default()).collect(),
            kv_prefixes: Mutex::default(),
            id_prefixes: Mutex::default(),
            parked: AtomicUsize::new(0),
            watched: std::array::from_fn(|_| AtomicUsize::new(0)),
            next: AtomicU64::new(0),
        }
    }
}

impl WatchRegistry {
    /// Registers a read that depends on these keys. The caller must register before it loads the
    /// state.
    pub fn register(self: &Arc<Self>, keys: &[WatchKey]) -> Waiter {
        let waiter = Waiter {
            registry: Arc::clone(self),
            parked: Arc::default(),
            number: self.next.fetch_add(1, Ordering::Relaxed),
            keys: keys.into(),
        };
        self.parked.fetch_add(1, Ordering::SeqCst);
        for key in &waiter.keys {
            self.watched[key.watched.group() as usize].fetch_add(1, Ordering::SeqCst);
            let parked = Arc::clone(&waiter.parked);
            match &key.watched {
                WatchedData::KvPrefix(prefix) => {
                    let mut trees = lock(&self.kv_prefixes);
                    let tree = trees.entry(Name::clone(&key.namespace)).or_default();
                    tree.insert(prefix, waiter.number, parked);
                }
                WatchedData::NodeIdPrefix(prefix) => {
                    let mut trees = lock(&self.id_prefixes);
                    let tree = trees.entry(Name::clone(&key.namespace)).or_default();
                    tree.insert(prefix.as_bytes(), waiter.number, parked);
                }
                _ => {
                    let mut shard = lock(self.shard(key));
                    if let Some(all) = shard.get_mut(key) {
                        all.insert(waiter.number, parked);
                    } else {
                        shard.insert(key.clone(), BTreeMap::from([(waiter.number, parked)]));
                    }
                }
            }
        }
        waiter
    }

    /// Wakes the reads that depend on these changes. The caller must publish the new state first.
    pub fn wake(&self, changes: &[Change]) {
        let touched = AffectedData::by(self.in_watched_tables(changes));
        let mut found = Vec::new();
        for key in touched.keys {
            let all = lock(self.shard(&key)).remove(&key).unwrap_or_default();
            found.extend(all.values().filter_map(|parked| parked.mark()));
        }
        if !touched.kv.is_empty() {
            let trees = lock(&self.kv_prefixes);
            for (namespace, key) in &touched.kv {
                if let Some(tree) = trees.get(namespace) {
                    found.extend(tree.of(key).filter_map(|parked| parked.mark()));
                }
            }
        }
        if !touched.ids.is_empty() {
            let trees = lock(&self.id_prefixes);
            for (namespace, id) in &touched.ids {
                if let Some(tree) = trees.get(namespace) {
                    let text = digits(*id);
                    found.extend(tree.of(text.as_bytes()).filter_map(|parked| parked.mark()));
                }
            }
        }
        // Call the wakers only now, when no lock of the registry is held.
        found.into_iter().for_each(Waker::wake);
    }

    /// Returns whether [`WatchRegistry::wake`] may find a read to wake. The caller must publish the new
    /// state first. This takes about as long as a call of `wake` that finds no read.
    ///
    /// Never waits for a lock, because waking very many reads can take long. While another thread
    /// holds a lock, this returns true.
    pub fn is_affected(&self, changes: &[Change]) -> bool {
        let AffectedData { keys, kv, ids } = AffectedData::by(self.in_watched_tables(changes));
        keys.iter().any(|key| is_locked_or(self.shard(key), |shard| shard.contains_key(key)))
            || kv.iter().any(|(namespace, key)| has_prefix_of(&self.kv_prefixes, namespace, key))
            || ids.iter().any(|(namespace, id)| {
                has_prefix_of(&self.id_prefixes, namespace, digits(*id).as_bytes())
            })
    }

    /// Returns false if no waiting read depends on the tables of these changes, so that
    /// [`WatchRegistry::wake`] would do nothing. The caller must publish the new state first.
    ///
    /// On a leader, some reads always wait, mostly for other tables. To find that out here is much
    /// cheaper than to look up each change.
    pub fn may_concern(&self, changes: &[Change]) -> bool {
        self.in_watched_tables(changes).next().is_some()
    }

    fn in_watched_tables<'a>(&self, changes: &'a [Change]) -> impl Iterator<Item = &'a Change> {
        let reads = |table: Table| self.watched[table as usize].load(Ordering::SeqCst);
        changes.iter().filter(move |change| reads(group(change.table)) > 0)
    }

    /// Wakes all reads, after a restore or after installing a snapshot.
    pub fn wake_all(&self) {
        let mut found: Vec<Waker> = Vec::new();
        for shard in &self.shards {
            let all = std::mem::take(&mut *lock(shard));
            found.extend(all.values().flat_map(BTreeMap::values).filter_map(|one| one.mark()));
        }
        for trees in [&self.kv_prefixes, &self.id_prefixes] {
            let trees = lock(trees);
            let all = trees.values().flat_map(PrefixMap::values);
            found.extend(all.filter_map(|parked| parked.mark()));
        }
        found.into_iter().for_each(Waker::wake);
    }

    /// Number of registered reads.
    pub fn parked(&self) -> usize {
        self.parked.load(Ordering::SeqCst)
    }

    fn shard(&self, key: &WatchKey) -> &Mutex<Shard> {
        let mut hasher = KeyHasher(RunningHash::new(0));
        key.hash(&mut hasher);
        &self.shards[(hasher.finish() % SHARDS as u64) as usize]
    }

    fn unregister(&self, waiter: &Waiter) {
        for key in &waiter.keys {
            self.watched[key.watched.group() as usize].fetch_sub(1, Ordering::SeqCst);
            match &key.watched {
                WatchedData::KvPrefix(prefix) => {
                    leave(&self.kv_prefixes, &key.namespace, prefix, waiter.number);
                }
                WatchedData::NodeIdPrefix(prefix) => {
                    leave(&self.id_prefixes, &key.namespace, prefix.as_bytes(), waiter.number);
                }
                _ => {
                    let mut shard = lock(self.shard(key));
                    if let Some(all) = shard.get_mut(key)
                        && all.remove(&waiter.number).is_some()
                        && all.is_empty()
                    {
                        shard.remove(key);
                    }
                }
            }
        }
        self.parked.fetch_sub(1, Ordering::SeqCst);
    }
}

/// Returns the hexadecimal digits of a node id, as in [`WatchedData::NodeIdPrefix`].
fn digits(id: NodeId) -> String {
    id.to_string().replace('-', "")
}

/// Returns whether a read waits for a prefix of this text, or whether another thread uses the
/// prefixes.
fn has_prefix_of(trees: &PrefixTrees, namespace: &Name, text: &[u8]) -> bool {
    is_locked_or(trees, |trees| {
        trees.get(namespace).is_some_and(|tree| tree.of(text).next().is_some())
    })
}

fn leave(trees: &PrefixTrees, namespace: &Name, prefix: &[u8], number: u64) {
    let mut trees = lock(trees);
    if let Some(tree) = trees.get_mut(namespace) {
        tree.remove(prefix, number);
        if tree.is_empty() {
            trees.remove(namespace);
        }
    }
}

impl ParkedRead {
    fn woken(&self) -> bool {
        self.woken.load(Ordering::SeqCst)
    }

    /// Marks the read as woken. Returns the waker of the read. The caller must release all its
    /// locks before it calls the waker.
    fn mark(&self) -> Option<Waker> {
        if self.woken.swap(true, Ordering::SeqCst) {
            return None;
        }
        lock(&self.waker).take()
    }
}

impl Waiter {
    /// Whether something that the read depends on has changed.
    pub fn is_woken(&self) -> bool {
        self.parked.woken()
    }
}

impl Future for Waiter {
    type Output = ();

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        if self.parked.woken() {
            return Poll::Ready(());
        }
        {
            let mut waker = lock(&self.parked.waker);
            match &mut *waker {
                Some(waker) => waker.clone_from(context.waker()),
                none => *none = Some(context.waker().clone()),
            }
        }
        // The read may have been woken before its waker was stored.
        if self.parked.woken() { Poll::Ready(()) } else { Poll::Pending }
    }
}

impl Drop for Waiter {
    fn drop(&mut self) {
        self.registry.unregister(self);
    }
}

/// Hashes a key to select its shard. The hash has no random seed, so that test runs are
/// reproducible.
struct KeyHasher(RunningHash);

impl Hasher for KeyHasher {
    fn finish(&self) -> u64 {
        self.0.value()
    }

    fn write(&mut self, bytes: &[u8]) {
        self.0.bytes(bytes);
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    // Poisoning is ignored: no code that holds these locks can panic.
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Returns whether another thread holds the lock, or else whether the value fulfils the condition.
fn is_locked_or<T>(mutex: &Mutex<T>, condition: impl FnOnce(&T) -> bool) -> bool {
    match mutex.try_lock() {
        Ok(value) => condition(&value),
        Err(TryLockError::Poisoned(value)) => condition(&value.into_inner()),
        Err(TryLockError::WouldBlock) => true,
    }
}

#[cfg(test)]
mod tests {
    use model::LogIndex;
    use model::row::NodeV1;

    use super::*;

    #[test]
    fn changes_may_affect_a_read_while_the_registry_is_in_use() {
        let registry: Arc<WatchRegistry> = Arc::default();
        let watched = WatchedData::NodeIdPrefix("ff".into());
        let waiter = registry.register(&[WatchKey { namespace: "default".into(), watched }]);
        let node = NodeV1 { name: "a".into(), id: Some(NodeId([1; 16])), ..NodeV1::default() };
        let changes = [Change {
            namespace: "default".into(),
            index: LogIndex(1),
            table: Table::Nodes,
            before: None,
            after: Some(Arc::new(node).into()),
            raised: None,
        }];
        assert!(!registry.is_affected(&changes));
        let in_use = lock(&registry.id_prefixes);
        assert!(registry.is_affected(&changes));
        drop(in_use);
        assert!(!registry.is_affected(&changes) && !waiter.is_woken());
    }
}

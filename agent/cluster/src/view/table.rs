//! The entries of the view, and their shared state.

use std::collections::{BTreeSet, HashMap};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock};

use model::Name;
use model::backend::Backend;
use model::rpc::{Consistency, RpcResult};
use rt::{BoundedCache, Clock, MemoryGauge, MemoryShare, Rng};
use tokio::sync::Semaphore;
use tokio::time::Instant;

use super::entry::CacheEntry;
use super::merge_budget::MergeBudget;
use super::missing_names::MissingNames;
use super::{ENTRIES_MAX, EntryHandle, HELD_MEMORY, PermissionWatch, ViewQuery, ViewSettings};
use crate::contact::Contact;
use crate::last_known::{LastKnown, OutagePolicy, ReadKey};
use crate::merge::{PeerSource, is_mergeable};
use crate::shared_limit::SharedLimit;

/// Maximum number of prepared queries that run only to renew their last known results.
const LATE_QUERIES_MAX: usize = 64;

/// State that the view shares with the tasks of its entries.
pub(super) struct EntryTable {
    policy: OutagePolicy,
    /// `None` if access control is disabled.
    pub(super) permissions: Option<Arc<PermissionWatch>>,
    pub(super) is_server: bool,
    pub(super) backend: Arc<dyn Backend>,
    pub(super) contact: Contact,
    pub(super) clock: Clock,
    pub(super) rng: Rng,
    /// Empty if the agent does not use its peers.
    pub(super) peers: OnceLock<Arc<PeerSource>>,
    /// Number of entries with an overlay.
    pub(super) overlays: AtomicUsize,
    pub(super) merge_budget: Mutex<MergeBudget>,
    pub(super) missing_names: Mutex<MissingNames>,
    /// A time, and the prepared queries whose definitions were read since, with token and namespace.
    pub(super) definitions: Mutex<(u64, BTreeSet<[Name; 3]>)>,
    /// For each namespace without bound prefixes, a token whose list has shown that.
    pub(super) unbound: Mutex<BoundedCache<Name, Name>>,
    /// Limits the prepared queries that still run although their clients have an answer.
    pub(super) late_queries: Arc<Semaphore>,
    entries: Mutex<Entries>,
    memory: MemoryGauge,
    start: Instant,
}

/// Entries by question. The limits apply only to entries with an answer. Entries without an answer
/// need no limit. Each of them has a running request, and the HTTP and DNS servers limit the number
/// of requests.
#[derive(Default)]
struct Entries {
    by_question: HashMap<ViewQuery, Arc<CacheEntry>>,
    /// Number of entries with an answer.
    answered: usize,
    /// Number of entries with a subscription.
    subscribed: SharedLimit,
    /// Memory of the entries with an answer, in bytes.
    bytes: usize,
    /// Number of new answers to store before the next attempt to evict entries. This is above 0
    /// after an attempt that could not free enough, because requests wait for the remaining
    /// entries.
    pass: usize,
}

impl EntryTable {
    pub(super) fn new(
        ViewSettings { policy, permissions, is_server }: ViewSettings,
        backend: Arc<dyn Backend>,
        contact: Contact,
        clock: Clock,
        rng: Rng,
    ) -> Self {
        let start = clock.now();
        Self {
            policy,
            permissions,
            is_server,
            backend,
            contact,
            clock,
            rng,
            peers: OnceLock::new(),
            overlays: AtomicUsize::new(0),
            merge_budget: Mutex::default(),
            missing_names: Mutex::default(),
            definitions: Mutex::default(),
            unbound: Mutex::new(BoundedCache::new("unbound_namespaces", MemoryShare(1))),
            late_queries: Arc::new(Semaphore::new(LATE_QUERIES_MAX)),
            entries: Mutex::default(),
            memory: MemoryGauge::new("followed_reads"),
            start,
        }
    }

    fn lock(&self) -> MutexGuard<'_, Entries> {
        rt::lock(&self.entries)
    }

    /// Returns the time since the table was created, in milliseconds.
    pub(super) fn now_ms(&self) -> u64 {
        let since = self.clock.now().saturating_duration_since(self.start);
        rt::millis(since)
    }

    pub(super) fn len(&self) -> usize {
        self.lock().by_question.len()
    }

    pub(super) fn subscribed(&self) -> usize {
        self.lock().subscribed.total()
    }

    pub(super) fn has_room(&self, question: &ViewQuery, max: usize) -> bool {
        let ViewQuery { namespace, token, .. } = question;
        self.lock().subscribed.check("followed files and services", max, namespace, token).is_ok()
    }

    /// Records that an entry has got its first subscription, or has lost its last one.
    pub(super) fn count_subscribed(&self, question: &ViewQuery, is_subscribed: bool) {
        let mut entries = self.lock();
        match is_subscribed {
            true => entries.subscribed.add(&question.namespace, &question.token),
            false => entries.subscribed.remove(&question.namespace, &question.token),
        };
    }

    pub(super) fn count_ended_overlay(&self) {
        let before = self.overlays.fetch_sub(1, Ordering::Relaxed);
        debug_assert!(before > 0, "each overlay is counted once");
    }

    #[cfg(test)]
    pub(super) fn bytes(&self) -> usize {
        self.lock().bytes
    }

    pub(super) fn held(self: &Arc<Self>, entry: Arc<CacheEntry>) -> EntryHandle {
        EntryHandle::new(entry, Arc::clone(self))
    }

    /// Whether known answers must not be returned now, because no server can check their tokens.
    pub(super) fn is_withheld(&self) -> bool {
        matches!(self.policy, OutagePolicy::Nothing) && self.contact.is_unreachable()
    }

    /// Returns the peers, if they can add to the answer of a cached question.
    pub(super) fn peers_for(&self, question: &ViewQuery) -> Option<&Arc<PeerSource>> {
        let source = self.peers.get().filter(|_| question.dc.is_empty());
        source.filter(|_| is_mergeable(&question.op, &question.namespace))
    }

    /// Whether any entry has an overlay. This costs one atomic load.
    pub(super) fn has_overlays(&self) -> bool {
        self.overlays.load(Ordering::Relaxed) > 0
    }

    /// Returns the last known answers, if the agent stores them.
    pub(super) fn last_known(&self) -> Option<&Arc<LastKnown>> {
        match &self.policy {
            OutagePolicy::LastKnown(last_known) => Some(last_known),
            OutagePolicy::Memory | OutagePolicy::Nothing => None,
        }
    }

    /// Returns the key under which the answer to a question is stored on disk. `None` if such
    /// answers are not stored.
    pub(super) fn stored_read(&self, question: &ViewQuery) -> Option<(&LastKnown, ReadKey)> {
        let last_known: &LastKnown = self.last_known()?;
        if question.consistency == Consistency::Consistent {
            return None;
        }

        let ViewQuery { op, dc, namespace, token, client, .. } = question;
        let token = last_known.reader(op, token, *client);
        Some((last_known, last_known.key(op, dc, namespace, token)?))
    }

    /// Whether the answer to a question may be stored on disk.
    pub(super) fn may_be_stored(&self, question: &ViewQuery) -> bool {
        self.stored_read(question).is_some_and(|(last_known, read)| last_known.may_have(&read))
    }

    /// Passes the new answer for a cache entry through [`LastKnown::accepted`].
    pub(super) async fn accepted(&self, question: &ViewQuery, answer: RpcResult) -> RpcResult {
        match self.stored_read(question) {
            Some((last_known, read)) => last_known.accepted(&read, answer).await,
            None => answer,
        }
    }

    /// Returns the question's entry, if there is one, and marks it as used.
    pub(super) fn get(&self, question: &ViewQuery) -> Option<Arc<CacheEntry>> {
        let entry = self.lock().by_question.get(question).map(Arc::clone)?;
        entry.touch(self.now_ms());
        Some(entry)
    }

    /// Returns the question's entry, and creates it if there is none. A new entry comes with its
    /// [`EntryGuard`], for the task that keeps it current.
    pub(super) fn enter(
        self: &Arc<Self>,
        question: ViewQuery,
    ) -> (Arc<CacheEntry>, Option<EntryGuard>) {
        let now = self.now_ms();
        let mut entries = self.lock();
        if let Some(entry) = entries.by_question.get(&question) {
            entry.touch(now);
            return (Arc::clone(entry), None);
        }
        let entry = Arc::new(CacheEntry::new(question.clone(), now));
        entries.by_question.insert(question, Arc::clone(&entry));
        let guard = EntryGuard { table: Arc::clone(self), entry: Arc::clone(&entry) };
        (entry, Some(guard))
    }
}

impl Entries {
    fn holds(&self, entry: &Arc<CacheEntry>) -> bool {
        self.by_question.get(&entry.question).is_some_and(|held| Arc::ptr_eq(held, entry))
    }

    /// Removes an entry, unless a newer entry for the same question has replaced it.
    fn remove(&mut self, entry: &Arc<CacheEntry>) {
        if self.holds(entry) {
            self.by_question.remove(&entry.question);
            self.answered -= usize::from(entry.bytes() > 0);
            self.bytes -= entry.bytes();
        }
    }

    /// Whether the entries take at most this many sixteenths of the limits.
    ///
    /// `awaited` is the size in bytes of the entries that requests wait for. These entries cannot
    /// be evicted, so at most half of the memory limit is counted for them. Otherwise, a few large
    /// ones would cause all other entries to be evicted. The same holds for the number of entries
    /// with a subscription.
    fn fit(&self, sixteenths: usize, awaited: usize) -> bool {
        let excess = awaited.saturating_sub(HELD_MEMORY.bytes() / 2);
        let uncounted = self.subscribed.total().saturating_sub(ENTRIES_MAX / 2);
        self.answered.saturating_sub(uncounted) <= ENTRIES_MAX / 16 * sixteenths
            && self.bytes.saturating_sub(excess) <= HELD_MEMORY.bytes() / 16 * sixteenths
    }

    /// Evicts entries if there are too many, or if they take too much memory. Entries that requests
    /// wait for are kept.
    ///
    /// Entries that were used only once are evicted first, and the other entries after them. In
    /// both groups, the least recently used entry goes first. So requests for many different names
    /// cannot evict the entries that are used again and again.
    ///
    /// Frees a sixteenth more than necessary, because this function sorts the entries, and should
    /// not do so for every new answer.
    fn make_room(&mut self) {
        if self.fit(16, 0) {
            return;
        }
        if self.pass > 0 {
            self.pass -= 1;
            return;
        }
        let awaited = self.by_question.values().filter(|entry| entry.is_awaited());
        let awaited = awaited.map(|entry| entry.bytes()).sum();
        if self.fit(16, awaited) {
            self.pass = ENTRIES_MAX / 16;
            return;
        }
        let mut order: Vec<Arc<CacheEntry>> =
            self.by_question.values().filter(|entry| !entry.is_awaited()).map(Arc::clone).collect();
        // Keys are computed only once, because entries may be used while they are sorted.
        order.sort_by_cached_key(|entry| entry.worth());
        let mut evicted = 0;
        for entry in order {
            if self.fit(15, awaited) {
                break;
            }
            entry.end();
            self.remove(&entry);
            evicted += 1;
        }
        metrics::counter!("muster.view.evicted").increment(evicted);
        if !self.fit(16, awaited) {
            self.pass = ENTRIES_MAX / 16;
        }
    }
}

/// Keeps an entry in the table. The entry's task holds this guard. When the task ends or is
/// stopped, the guard is dropped, which ends the entry and removes it from the table.
pub(super) struct EntryGuard {
    pub(super) table: Arc<EntryTable>,
    pub(super) entry: Arc<CacheEntry>,
}

impl EntryGuard {
    /// Records the size of the entry's current answer in bytes.
    pub(super) fn resize(&self, bytes: usize) {
        let mut entries = self.table.lock();
        let held = entries.holds(&self.entry);
        let old = self.entry.set_answer_bytes(bytes);
        if held {
            entries.answered += usize::from(old == 0);
            entries.bytes = entries.bytes - old + self.entry.bytes();
            entries.make_room();
            self.table.memory.set(entries.bytes);
        }
    }
}

impl Drop for EntryGuard {
    fn drop(&mut self) {
        self.entry.end();
        if self.entry.overlay().take().is_some() {
            self.table.count_ended_overlay();
        }

        let mut entries = self.table.lock();
        entries.remove(&self.entry);
        self.table.memory.set(entries.bytes);
    }
}

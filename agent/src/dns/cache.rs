//! Caches recent responses before they are encoded. All sockets share the cache. A cached response
//! is reused as long as the catalog rows that it was built from are unchanged.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use cluster::traffic::RoutingWatch;
use cluster::view::EntryHandle;
use rt::{MemoryGauge, MemoryShare};
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::Instant;

use super::message::query::{DnsQuery, NAME_MAX};
use super::message::record::DnsResponse;
use super::settings::AnswerSettings;

/// Maximum memory for cached responses. A response with 10,000 instances takes 2 to 3 MB.
const MEMORY: MemoryShare = MemoryShare(32);

/// Time between two sweeps. A sweep drops each response that was not used since the previous sweep.
/// A dropped response can be rebuilt from catalog rows, which the agent caches for longer.
const SWEEP_TIME: Duration = Duration::from_secs(30);

/// How long a response is reused if [`DnsResponse::brief`] is set. This limits the cost of a
/// popular name: however often it is asked for, its response is built about once a second.
const BRIEF_TIME: Duration = Duration::from_secs(1);

/// Estimated overhead of an entry in bytes: its slot in the table and its allocations. The
/// response, key and handles of the entry are counted separately.
const ENTRY_BYTES: usize = 200;

/// Responses by lower-case name, type, and whether the client uses EDNS.
pub(super) struct ResponseCache {
    table: Mutex<CacheTable>,
    memory: MemoryGauge,
    /// Held while a response is built from many rows: see [`ResponseCache::turn`].
    turn: Semaphore,
}

/// The rows that a response was built from, with their versions. Instances also have the routing of
/// their service.
pub(super) type RowVersions = Vec<(EntryHandle, u64, Option<RoutingWatch>)>;

#[derive(Default)]
struct CacheTable {
    kept: HashMap<Box<[u8]>, CachedResponse>,
    /// The settings that all entries were built with.
    settings: Option<Arc<AnswerSettings>>,
    /// Estimated size of all entries, in bytes.
    bytes: usize,
    /// Logical clock, which advances with each insertion and each sweep. Entries record it as the
    /// time of their last use.
    turn: u64,
    /// Value of `turn` at the last sweep.
    swept: u64,
}

struct CachedResponse {
    response: Arc<DnsResponse>,
    from: RowVersions,
    bytes: usize,
    /// Time at which the response must be built again, even if its rows have not changed. `None` if
    /// there is no such time.
    until: Option<Instant>,
    /// Value of `CacheTable::turn` when the entry was last used.
    used: u64,
}

impl CachedResponse {
    /// True if the response may still be used, and its rows have not changed since it was built.
    fn is_current(&self) -> bool {
        self.until.is_none_or(|until| Instant::now() < until)
            && self.from.iter().all(|(handle, version, routing)| {
                handle.version() == Some(*version)
                    && routing.as_ref().is_none_or(RoutingWatch::is_current)
            })
    }
}

impl ResponseCache {
    pub(super) fn new() -> Self {
        Self {
            table: Mutex::default(),
            memory: MemoryGauge::new("dns_answers"),
            turn: Semaphore::new(1),
        }
    }

    /// Waits until no other response is being built from many rows, and returns the permit to build
    /// one. When a large service changes, all queries for it wait for this permit. The first query
    /// builds the response, and the others then find it in the cache.
    pub(super) async fn turn(&self) -> Option<SemaphorePermit<'_>> {
        self.turn.acquire().await.ok()
    }

    /// Returns the cached response if it is not too old and its rows are unchanged.
    pub(super) fn get(
        &self,
        settings: &Arc<AnswerSettings>,
        query: &DnsQuery<'_>,
    ) -> Option<Arc<DnsResponse>> {
        let key = Key::new(query);
        let mut table = self.lock();
        table.fit(settings);
        let turn = table.turn;
        let kept = table.kept.get_mut(key.as_slice())?;
        let young = |(handle, ..): &(EntryHandle, _, _)| handle.age() <= settings.dns.max_stale;
        if !kept.is_current() || !kept.from.iter().all(young) {
            let old = table.remove(key.as_slice());
            // Release the lock before freeing the entry, which may be large.
            drop(table);
            drop(old);
            return None;
        }
        kept.used = turn;
        for (handle, ..) in &kept.from {
            handle.touch();
        }
        Some(Arc::clone(&kept.response))
    }

    /// Adds a response. The newest response is kept even if it alone exceeds [`MEMORY`].
    /// Otherwise, every query for a very large service would have to build its response again.
    pub(super) fn insert(
        &self,
        settings: &Arc<AnswerSettings>,
        query: &DnsQuery<'_>,
        response: Arc<DnsResponse>,
        from: RowVersions,
    ) {
        let key = Key::new(query);
        let handles = size_of_val(from.as_slice());
        let bytes = response.memory() + handles + key.as_slice().len() + ENTRY_BYTES;
        let mut table = self.lock();
        table.fit(settings);
        let old = table.remove(key.as_slice());
        let full = table.bytes + bytes > MEMORY.bytes();
        let dropped = if full { table.make_room(bytes) } else { Vec::new() };
        table.turn += 1;
        table.bytes += bytes;
        let until = response.brief.then(|| Instant::now() + BRIEF_TIME);
        let kept = CachedResponse { response, from, bytes, until, used: table.turn };
        table.kept.insert(key.as_slice().into(), kept);
        self.memory.set(table.bytes);
        drop(table);
        drop((old, dropped));
    }

    /// Sweeps periodically until the task is cancelled. Drops responses that are unused or out of
    /// date.
    pub(super) async fn sweep(self: Arc<Self>) {
        loop {
            tokio::time::sleep(SWEEP_TIME).await;
            let dropped = self.lock().sweep();
            self.memory.set(self.lock().bytes);
            drop(dropped);
        }
    }

    fn lock(&self) -> std::sync::MutexGuard<'_, CacheTable> {
        rt::lock(&self.table)
    }
}

impl CacheTable {
    /// Drops all entries if they were built with settings other than `settings`.
    fn fit(&mut self, settings: &Arc<AnswerSettings>) {
        if self.settings.as_ref().is_none_or(|made| !Arc::ptr_eq(made, settings)) {
            self.kept.clear();
            self.bytes = 0;
            self.settings = Some(Arc::clone(settings));
        }
    }

    fn remove(&mut self, key: &[u8]) -> Option<CachedResponse> {
        let kept = self.kept.remove(key)?;
        self.bytes -= kept.bytes;
        Some(kept)
    }

    /// Removes the entries that `keep` rejects. Returns them, so that the caller can free them
    /// after releasing the lock.
    fn retain(&mut self, keep: impl Fn(&CachedResponse) -> bool) -> Vec<CachedResponse> {
        let taken = self.kept.extract_if(|_, kept| !keep(kept));
        let taken: Vec<CachedResponse> = taken.map(|(_, kept)| kept).collect();
        self.bytes -= taken.iter().map(|kept| kept.bytes).sum::<usize>();
        taken
    }

    fn sweep(&mut self) -> Vec<CachedResponse> {
        let last = std::mem::replace(&mut self.swept, self.turn);
        self.turn += 1;
        let taken = self.retain(|kept| kept.used > last && kept.is_current());
        // A burst of queries may have made the table much larger than needed now.
        self.kept.shrink_to(self.kept.len() * 2);
        taken
    }

    /// Removes the least recently used entries until there is space for `bytes`. Frees another
    /// eighth of [`MEMORY`] too, so that not every insertion has to sort the entries.
    fn make_room(&mut self, bytes: usize) -> Vec<CachedResponse> {
        let mut order: Vec<_> = self.kept.values().map(|kept| (kept.used, kept.bytes)).collect();
        order.sort_unstable();
        let wanted = (self.bytes + bytes + MEMORY.bytes() / 8).saturating_sub(MEMORY.bytes());
        let (mut freed, mut until) = (0, 0);
        for (used, bytes) in order {
            if freed >= wanted {
                break;
            }
            freed += bytes;
            until = used;
        }
        self.retain(|kept| kept.used > until)
    }
}

/// Cache key of a query, stored inline.
struct Key {
    bytes: [u8; NAME_MAX + 3],
    length: usize,
}

impl Key {
    fn new(query: &DnsQuery<'_>) -> Self {
        let mut key = Self { bytes: [0; NAME_MAX + 3], length: 0 };
        let [high, low] = query.kind.to_be_bytes();
        let name = query.name.iter().map(u8::to_ascii_lowercase);
        let parts = [high, low, u8::from(query.edns.is_some())].into_iter().chain(name);
        for (place, byte) in key.bytes.iter_mut().zip(parts) {
            *place = byte;
            key.length += 1;
        }
        key
    }

    fn as_slice(&self) -> &[u8] {
        self.bytes.get(..self.length).unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use super::super::tests::zone;
    use super::*;
    use crate::config::DnsSettings;
    use crate::dns::message::query::kind;
    use crate::dns::message::record::{DnsName, DnsRecord, RecordData, RecordGroup};

    fn settings() -> Arc<AnswerSettings> {
        Arc::new(AnswerSettings::new(&zone(), &DnsSettings::default()).expect("a good domain"))
    }

    fn query(name: &[u8]) -> DnsQuery<'_> {
        DnsQuery { id: 0, flags: [0; 2], name, kind: kind::A, class: 1, edns: None }
    }

    fn response(instances: u32) -> Arc<DnsResponse> {
        let group = |number: u32| {
            let data = RecordData::Address(Ipv4Addr::from(number).into());
            let record = DnsRecord { owner: DnsName::question(), ttl: 0, data };
            RecordGroup::new(vec![record], Vec::new())
        };
        Arc::new(DnsResponse {
            groups: (0..instances).map(group).collect(),
            ..DnsResponse::empty()
        })
    }

    fn name(number: u32) -> Vec<u8> {
        [&[4][..], &number.to_be_bytes(), &[0]].concat()
    }

    #[test]
    fn memory_is_limited_and_used_responses_stay() {
        let (cache, settings, response) = (ResponseCache::new(), settings(), response(10_000));
        let often = [1, b'x', 0];
        cache.insert(&settings, &query(&often), Arc::clone(&response), Vec::new());
        for number in 0..200 {
            cache.insert(&settings, &query(&name(number)), Arc::clone(&response), Vec::new());
            let table = cache.lock();
            assert!(table.bytes <= MEMORY.bytes());
            assert_eq!(table.bytes, table.kept.values().map(|kept| kept.bytes).sum::<usize>());
            drop(table);
            assert!(cache.get(&settings, &query(&often)).is_some(), "after {number}");
            assert!(cache.get(&settings, &query(&name(number))).is_some());
        }
        assert!(cache.get(&settings, &query(&name(0))).is_none());
    }

    #[test]
    fn a_response_above_the_limit_is_kept_while_it_is_the_newest() {
        let (cache, settings) = (ResponseCache::new(), settings());
        let huge = response(u32::try_from(MEMORY.bytes() / 64).expect("fits"));
        assert!(huge.memory() > MEMORY.bytes());
        cache.insert(&settings, &query(&name(1)), response(1), Vec::new());
        cache.insert(&settings, &query(&name(2)), huge, Vec::new());
        assert!(cache.get(&settings, &query(&name(2))).is_some());
        cache.insert(&settings, &query(&name(3)), response(1), Vec::new());
        assert!(cache.get(&settings, &query(&name(2))).is_none());
        assert!(cache.get(&settings, &query(&name(3))).is_some());
    }

    #[tokio::test(start_paused = true)]
    async fn brief_responses_are_reused_for_a_second() {
        let (cache, settings) = (ResponseCache::new(), settings());
        let brief = DnsResponse { brief: true, ..DnsResponse::empty() };
        cache.insert(&settings, &query(&name(1)), Arc::new(brief), Vec::new());
        tokio::time::advance(BRIEF_TIME / 2).await;
        assert!(cache.get(&settings, &query(&name(1))).is_some());
        tokio::time::advance(BRIEF_TIME / 2).await;
        assert!(cache.get(&settings, &query(&name(1))).is_none());
    }

    #[test]
    fn unused_responses_are_dropped() {
        let (cache, settings) = (ResponseCache::new(), settings());
        for number in [1, 2] {
            cache.insert(&settings, &query(&name(number)), response(1), Vec::new());
        }
        drop(cache.lock().sweep());
        assert!(cache.get(&settings, &query(&name(1))).is_some());
        drop(cache.lock().sweep());
        assert!(cache.get(&settings, &query(&name(1))).is_some());
        assert!(cache.get(&settings, &query(&name(2))).is_none());
        drop(cache.lock().sweep());
        drop(cache.lock().sweep());
        let table = cache.lock();
        assert_eq!((table.kept.len(), table.bytes), (0, 0));
    }
}

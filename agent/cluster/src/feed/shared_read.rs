//! The reads that subscribers share, and the task that runs each of them.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::task::Waker;
use std::time::Duration;

use model::backend::Backend;
use model::history::{ChangeBatch, ChangesRead, TopicV1};
use model::range::{KeyRangeV1, RangeEndV1, RangeRejectionV1};
use model::rpc::{ClientProtocol, Consistency, Request, RpcError};
use model::{LogIndex, Name};
use rt::{Backoff, MemoryShare, Rng, Tasks};
use tokio::sync::Notify;
use tokio::time::Instant;

use super::change::FeedChange;
use super::distributor::{ChangeDistributor, NextFeedRead, SubscriberId};
use crate::problems::SERVER_REQUESTS;
use crate::shared_limit::SharedLimit;

/// Maximum number of shared reads. A client agent's connection to a server must keep room for the
/// view and for other requests.
const READS_MAX: usize = 4_096;
/// Maximum number of subscribers.
const SUBSCRIBERS_MAX: usize = 250_000;

/// Size of the changes that one read keeps in addition to its last reply, and that all reads keep
/// together, in bytes.
const RECENT_BYTES_MAX: usize = 4 << 20;
const ALL_RECENT_MEMORY: MemoryShare = MemoryShare(128);

/// Time that a read waits for a change. Each reply moves the position of quiet subscribers, so that
/// it stays within the history, and shows that the token is still valid.
const WAIT: Duration = Duration::from_secs(8);

/// Pauses after failed reads.
const RETRY: Backoff = Backoff::from_millis(50, 2_000);

/// The properties that subscribers must have in common to share a read.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct FeedScope {
    /// Datacenter to ask; empty for ours.
    pub dc: Name,
    /// Namespace of the data.
    pub namespace: Name,
    /// Keys, or the catalog.
    pub topic: TopicV1,
    /// Secret of the token; empty for the anonymous one.
    pub token: Name,
    /// Protocol of the clients.
    pub protocol: ClientProtocol,
    /// Whether the servers must treat the clients as [remote](model::rpc::is_remote_client).
    pub is_remote: bool,
    /// Whether a subscription is refused, or ends, unless the token may read every key of its range.
    /// If not, the changes that the token may not read are left out.
    pub needs_whole_ranges: bool,
}

/// The agent's source of changes. Subscribe with a [`FeedClient`](super::FeedClient).
pub struct ChangeFeed {
    pub(super) backend: Arc<dyn Backend>,
    pub(super) rng: Rng,
    pub(super) tasks: Tasks,
    scopes: Mutex<BTreeMap<FeedScope, ScopeReads>>,
    reads: Mutex<SharedLimit>,
    subscribers: Mutex<SharedLimit>,
}

/// The shared reads of one scope.
#[derive(Default)]
struct ScopeReads {
    reads: Vec<Arc<SharedRead>>,
    /// Whether the servers have refused a read of the whole topic.
    is_restricted: bool,
}

pub(super) struct SharedRead {
    scope: FeedScope,
    is_whole: bool,
    pub(super) core: Mutex<ChangeDistributor>,
    /// Ends the wait of the current request.
    interrupt: Notify,
}

/// The place of a subscriber in a shared read. Dropping it removes the subscriber.
pub(super) struct SubscriberGuard {
    feed: Arc<ChangeFeed>,
    pub(super) read: Arc<SharedRead>,
    pub(super) id: SubscriberId,
}

impl FeedScope {
    /// Sets the fields of a request that the scope determines.
    pub(super) fn request(&self, request: Request) -> Request {
        let Self { dc, namespace, token, protocol, is_remote, .. } = self.clone();
        let client = is_remote.then_some(model::rpc::REMOTE_CLIENTS);
        Request { dc, namespace, token, protocol, client, ..request }
    }

    /// Creates a read that continues a stream. `ranges` is empty for the whole topic.
    pub(super) fn read(&self, ranges: Vec<KeyRangeV1>, after: Option<LogIndex>) -> ChangesRead {
        let (needs_whole_ranges, first) =
            (self.needs_whole_ranges, ChangesRead::new(self.topic, after));
        ChangesRead { ranges, continues: true, needs_whole_ranges, ..first }
    }
}

impl ChangeFeed {
    /// Creates the feed. It has tasks only while it has subscribers.
    pub fn new(backend: Arc<dyn Backend>, rng: Rng, tasks: &Tasks) -> Arc<Self> {
        let (reads, subscribers) = (Mutex::default(), Mutex::default());
        let (tasks, scopes) = (tasks.clone(), Mutex::default());
        Arc::new(Self { backend, rng, tasks, scopes, reads, subscribers })
    }

    /// Adds a subscriber that wants the changes after `taken`. If it needs a new read, that begins
    /// after `revision`.
    pub(super) fn join(
        self: &Arc<Self>,
        scope: &FeedScope,
        range: &KeyRangeV1,
        taken: LogIndex,
        revision: LogIndex,
    ) -> Result<SubscriberGuard, RpcError> {
        let FeedScope { namespace, token, .. } = scope;
        rt::lock(&self.subscribers).check("watches", SUBSCRIBERS_MAX, namespace, token)?;
        let mut scopes = rt::lock(&self.scopes);
        let (reads, is_restricted) =
            scopes.get(scope).map_or((&[][..], false), |own| (&own.reads[..], own.is_restricted));
        // The newest read is the one of the whole topic, or the one that is most likely to have room.
        let mut candidates = reads.iter().rev().filter(|read| read.is_whole || !is_all(range));
        if let Some(guard) = candidates.find_map(|read| self.try_join(read, range, taken)) {
            return Ok(guard);
        }
        rt::lock(&self.reads).check("reads of changes", READS_MAX, namespace, token)?;
        let is_full = reads.iter().any(|read| !rt::lock(&read.core).is_closed());
        let is_whole = is_all(range) || (is_full && !is_restricted);
        let core = Mutex::new(ChangeDistributor::new(is_whole, revision));
        let read =
            Arc::new(SharedRead { scope: scope.clone(), is_whole, core, interrupt: Notify::new() });
        let guard = self.try_join(&read, range, taken).ok_or(RpcError::Busy)?;
        scopes.entry(scope.clone()).or_default().reads.push(Arc::clone(&read));
        let count = rt::lock(&self.reads).add(namespace, token);
        metrics::gauge!("muster.stream.reads").set(count as f64);
        drop(scopes);
        let (feed, scope) = (Arc::clone(self), scope.clone());
        self.tasks.spawn_until_stop("change feed", async move {
            let ended = feed.follow(&scope, &read).await;
            feed.remove(&scope, &read, ended.err());
        });
        Ok(guard)
    }

    fn try_join(
        self: &Arc<Self>,
        read: &Arc<SharedRead>,
        range: &KeyRangeV1,
        taken: LogIndex,
    ) -> Option<SubscriberGuard> {
        let id = read
            .update(|core, _| core.has_room_for(range).then(|| core.join(range.clone(), taken)))?;
        let count = rt::lock(&self.subscribers).add(&read.scope.namespace, &read.scope.token);
        metrics::gauge!("muster.stream.subscribers").set(count as f64);
        Some(SubscriberGuard { feed: Arc::clone(self), read: Arc::clone(read), id })
    }

    /// Sends requests until the read has no subscribers, or the servers refuse one.
    async fn follow(&self, scope: &FeedScope, read: &Arc<SharedRead>) -> Result<(), RpcError> {
        let (mut pause, mut is_first) = (Duration::ZERO, true);
        let mut problem = SERVER_REQUESTS.handle();
        let memory = rt::MemoryGauge::new("change_streams");
        let mut last_drop = Instant::now();
        while let Some(next) = read.update(ChangeDistributor::begin_read) {
            let NextFeedRead { ranges, after, not_before, may_wait } = next;
            let wait = if may_wait { WAIT + self.rng.jitter(WAIT / 4) } else { Duration::ZERO };
            let request = ChangesRead { not_before, ..scope.read(ranges, Some(after)) };
            let request = scope.request(request.into_request(rt::millis(wait)));
            // A read that does not wait is never interrupted, so that the position keeps moving.
            let reply = tokio::select! {
                biased;
                reply = self.ask(Request { consistency: Consistency::Stale, ..request }, after) => reply,
                () = read.interrupt.notified(), if may_wait => continue,
            };
            problem.set(reply.as_ref().err());
            match reply {
                Ok(ChangeBatch { entries, complete, revision, .. }) => {
                    let reads = rt::lock(&self.reads).total().max(1);
                    let bytes_max = RECENT_BYTES_MAX.min(ALL_RECENT_MEMORY.bytes() / reads);
                    let changes = FeedChange::all(entries);
                    read.update(|core, woken| {
                        if complete < revision {
                            core.on_unfinished();
                        }
                        if last_drop.elapsed() >= WAIT {
                            last_drop = Instant::now();
                            core.drop_taken();
                        }
                        core.on_reply(changes, complete, bytes_max, woken);
                        memory.set(core.recent_bytes());
                    });
                    if std::mem::take(&mut is_first) && read.is_whole {
                        self.close_narrow_reads(scope);
                    }
                    pause = Duration::ZERO;
                    // Let the subscribers run, even if the next reply is ready at once.
                    tokio::task::yield_now().await;
                }
                Err(error) if error.kind().is_outage() => {
                    read.update(|core, _| core.on_unfinished());
                    self.back_off(&mut pause).await;
                }
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    /// Sends a read of changes. `seen` is a revision that the servers have reported before, and at
    /// most the read's `not_before`.
    pub(super) async fn ask(
        &self,
        request: Request,
        seen: LogIndex,
    ) -> Result<ChangeBatch, RpcError> {
        let batch = ChangeBatch::try_from(self.backend.ask(request).await?.body)?;
        // The server has caught up with its leader, so this is no longer the same cluster.
        if batch.revision < seen {
            return Err(RangeRejectionV1::Future { newest: batch.revision }.into());
        }
        Ok(batch)
    }

    /// Waits after a failure, each time longer.
    pub(super) async fn back_off(&self, pause: &mut Duration) {
        *pause = RETRY.after(*pause);
        tokio::time::sleep(self.rng.spread(*pause)).await;
    }

    /// Makes the subscribers of a scope move to its read of the whole topic.
    fn close_narrow_reads(&self, scope: &FeedScope) {
        let reads = rt::lock(&self.scopes).get(scope).map(|own| own.reads.clone());
        for read in reads.iter().flatten().filter(|read| !read.is_whole) {
            read.update(ChangeDistributor::close);
            read.interrupt.notify_one();
        }
    }

    /// Ends a read. Its subscribers then ask by themselves, so that each learns whether the `error`
    /// concerns it.
    fn remove(&self, scope: &FeedScope, read: &Arc<SharedRead>, error: Option<RpcError>) {
        let mut scopes = rt::lock(&self.scopes);
        if let Some(own) = scopes.get_mut(scope) {
            let is_denied = error.is_some_and(|error| error.range_rejection().is_none());
            own.is_restricted |= read.is_whole && is_denied;
            own.reads.retain(|other| !Arc::ptr_eq(other, read));
            if own.reads.is_empty() {
                scopes.remove(scope);
            }
        }
        let count = rt::lock(&self.reads).remove(&scope.namespace, &scope.token);
        metrics::gauge!("muster.stream.reads").set(count as f64);
        drop(scopes);
        read.update(ChangeDistributor::close);
    }
}

impl SharedRead {
    /// Changes the core, and then wakes the subscribers and the task as it demands.
    pub(super) fn update<T>(
        &self,
        change: impl FnOnce(&mut ChangeDistributor, &mut Vec<Waker>) -> T,
    ) -> T {
        let (mut core, mut woken) = (rt::lock(&self.core), Vec::new());
        let was_urgent = core.is_urgent();
        let result = change(&mut core, &mut woken);
        let has_become_urgent = core.is_urgent() && !was_urgent;
        drop(core);
        if has_become_urgent {
            self.interrupt.notify_one();
        }
        woken.into_iter().for_each(Waker::wake);
        result
    }
}

impl Drop for SubscriberGuard {
    fn drop(&mut self) {
        rt::lock(&self.read.core).leave(self.id);
        let scope = &self.read.scope;
        let count = rt::lock(&self.feed.subscribers).remove(&scope.namespace, &scope.token);
        metrics::gauge!("muster.stream.subscribers").set(count as f64);
    }
}

/// Whether a range has all keys.
pub(super) fn is_all(range: &KeyRangeV1) -> bool {
    range.end == RangeEndV1::Open && matches!(range.start[..], [] | [0])
}

//! Follows a service once for all its subscribers with the same token and clusters.
//!
//! Subscribers have no queue. One that reads slowly skips states, and gets the newest one. If the
//! service has traffic rules, the subscribers with the same route and place share a snapshot.
//!
//! The snapshot is always the newest one, for new subscribers. Only waking the others is
//! [paced](cluster::pacing).

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, OnceLock};

use adapter::grpc::EncodedMessage;
use adapter::{ErrorKind, FeedTable, Sender};
use bytes::Bytes;
use cluster::pacing::ListRound;
use cluster::traffic::{RouteChoice, ServiceRouter};
use model::Name;
use model::instance::{InstanceRead, InstanceReply};
use model::rpc::RpcError;
use rt::MemoryGauge;
use tokio::sync::watch;

use super::ListKey;
use super::hosts::{HostList, ServiceQuery, have_same_lists};
use super::local_hosts::LocalHosts;
use super::removals::HeldRemovals;
use crate::access::ClusterAccess;

/// Maximum number of routed snapshots that are shared for one state of a service.
const ROUTED_MAX: usize = 256;

/// The labels of a connection.
pub(crate) type ClientLabels = Arc<[(Name, Name)]>;

/// `None` until the first answer. There is nothing after an error.
type FeedState = Option<Result<Arc<ServiceSnapshot>, RpcError>>;

/// The instances of a service at one time.
pub(crate) struct ServiceSnapshot {
    pub(crate) query: ServiceQuery,
    pub(crate) list: HostList,
    /// Unix milliseconds, which grow from each snapshot to the next.
    pub(crate) time_ms: u64,
    /// The push over gRPC, which the first subscriber encodes for all.
    pub(crate) message: OnceLock<EncodedMessage>,
    /// Likewise, the push over UDP.
    pub(crate) datagram: OnceLock<Bytes>,
    /// Whether the list has instances that were removed a moment ago.
    has_removed: AtomicBool,
    /// `None` if the service has no traffic rules, or if they have been applied.
    routed: Option<RoutedSnapshots>,
    _memory: MemoryGauge,
}

/// The inputs of routing, and the snapshots that were made from them.
struct RoutedSnapshots {
    reply: InstanceReply,
    routing: ServiceRouter,
    made: Mutex<BTreeMap<RouteChoice, Arc<ServiceSnapshot>>>,
}

impl ServiceSnapshot {
    fn new(query: &ServiceQuery, list: HostList, time_ms: u64) -> Self {
        let (query, message, datagram) = (query.clone(), OnceLock::new(), OnceLock::new());
        // The push has the list once more.
        let memory = MemoryGauge::new("shared_answers");
        memory.set(list.hosts.capacity() + list.hosts.len());
        Self {
            query,
            list,
            time_ms,
            message,
            datagram,
            has_removed: AtomicBool::new(false),
            routed: None,
            _memory: memory,
        }
    }

    /// Returns the snapshot for a client; `None` if the service has no traffic rules.
    fn routed_for(&self, labels: &[(Name, Name)]) -> Option<Arc<Self>> {
        let RoutedSnapshots { reply, routing, made } = self.routed.as_ref()?;
        let (choice, mut made) = (routing.choose(labels), rt::lock(made));
        if let Some(snapshot) = made.get(&choice) {
            return Some(Arc::clone(snapshot));
        }
        let list = HostList::new(reply, &self.query, Some((routing, &choice)));
        let snapshot = Arc::new(Self::new(&self.query, list, self.time_ms));
        if made.len() < ROUTED_MAX {
            made.insert(choice, Arc::clone(&snapshot));
        }
        Some(snapshot)
    }
}

/// Receives the snapshots of a service.
pub(crate) struct FeedReceiver {
    feed: watch::Receiver<FeedState>,
    labels: ClientLabels,
    /// The last snapshot, if it was routed.
    last_routed: Option<Arc<ServiceSnapshot>>,
    /// The time of the last snapshot.
    last_ms: u64,
}

impl FeedReceiver {
    /// Returns the current snapshot at the first call, and then waits for the next one. Cancelling
    /// it loses nothing.
    pub(crate) async fn next_snapshot(&mut self) -> Result<Arc<ServiceSnapshot>, RpcError> {
        loop {
            self.feed.changed().await.map_err(|_| RpcError::Leaving)?;
            let state = self.feed.borrow_and_update().clone();
            let Some(whole) = state.transpose()? else { continue };
            if std::mem::replace(&mut self.last_ms, whole.time_ms) == whole.time_ms {
                continue;
            }
            let routed = whole.routed_for(&self.labels);
            let last = std::mem::replace(&mut self.last_routed, routed.clone());
            let snapshot = routed.unwrap_or(whole);
            if last.is_none_or(|last| last.list != snapshot.list) {
                return Ok(snapshot);
            }
        }
    }
}

/// The services that have subscribers. Each has a task.
pub(super) struct ServiceFeeds {
    access: Arc<ClusterAccess>,
    feeds: FeedTable<ListKey, FeedState>,
}

impl ServiceFeeds {
    pub(super) fn new(access: &Arc<ClusterAccess>) -> Arc<Self> {
        let feeds = FeedTable::new(&access.context.tasks, "nacos.feed");
        Arc::new(Self { access: Arc::clone(access), feeds })
    }

    pub(super) fn subscribe(self: &Arc<Self>, key: ListKey, labels: ClientLabels) -> FeedReceiver {
        let shared = Arc::clone(self);
        let feed = self
            .feeds
            .subscribe(key, |key, feed| async move { Some(Err(shared.follow(key, &feed).await)) });
        FeedReceiver { feed, labels, last_routed: None, last_ms: u64::MAX }
    }

    /// Returns the list of the subscribers while it has instances that were removed a moment ago.
    /// A subscriber that also polls must get this list, because no push follows if they come back.
    pub(super) fn held_list(&self, key: &ListKey, labels: &[(Name, Name)]) -> Option<HostList> {
        let whole = self.feeds.state(key)??.ok()?;
        let has_removed = whole.has_removed.load(Ordering::Relaxed);
        has_removed.then(|| whole.routed_for(labels).unwrap_or(whole).list.clone())
    }

    /// Returns the error that prevents the first snapshot, or that ends the subscriptions.
    async fn follow(&self, key: ListKey, feed: &watch::Sender<FeedState>) -> RpcError {
        let (namespace, token, query) = key;
        let sender = Sender { token, namespace, address: None };
        loop {
            let Err(error) = self.publish_answers(&sender, &query, feed).await;
            let is_refused =
                matches!(ErrorKind::of(&error), ErrorKind::UnknownToken | ErrorKind::Denied);
            if error.is_missing_namespace() {
                self.publish(&InstanceReply::default(), None, &query, feed);
            } else if is_refused || feed.borrow().is_none() {
                return error;
            }
            // The last snapshot may still wait for its round.
            feed.send_modify(|_| {});
            self.access.pause_after(&sender, &error).await;
        }
    }

    async fn publish_answers(
        &self,
        sender: &Sender,
        query: &ServiceQuery,
        feed: &watch::Sender<FeedState>,
    ) -> Result<!, RpcError> {
        let read = InstanceRead::Service(Name::clone(&query.service.catalog));
        let mut subscription = self.access.context.follow(sender, read.into())?;
        let mut answer = subscription.answer().await?;
        let mut watch = self.access.context.routing(sender, &query.service.catalog).await;
        let (clock, mut removals) = (&self.access.context.clock, HeldRemovals::default());
        // The round of the last push, and whether a later snapshot waits for its end.
        let (mut round, mut is_waiting): (Option<Arc<ListRound>>, _) = (None, false);
        let pacer = &self.access.context.agent.cluster.pacer;
        // Whether the snapshot is also that of the latest answer.
        let mut is_published = false;
        loop {
            let (now, current) = (clock.now(), InstanceReply::of(&answer.reply.body)?);
            let listed = removals.listed(now, current);
            let mut router = watch.routing().cloned();
            if router.as_ref().is_some_and(ServiceRouter::may_leave) {
                let local = LocalHosts::new(&listed, query);
                if router.as_ref().is_some_and(|router| local.gap(router).is_some()) {
                    // Subscribers keep their list until local instances return, or others are known.
                    is_published = false;
                    let fail_first =
                        |error| if feed.borrow().is_none() { Err(error) } else { Ok(()) };
                    let next = tokio::select! {
                        biased;
                        closed = watch.outlast_gap(|router| local.gap(router), fail_first) => closed.map(|()| None)?,
                        next = subscription.answer() => Some(next?),
                    };
                    answer = next.unwrap_or(answer);
                    continue;
                }
                router.take_if(|router| !local.are_routed_by(router));
            }

            let is_routed = router.is_some();
            let routed = router.map(|routing| RoutedSnapshots {
                reply: InstanceReply::clone(&listed),
                routing,
                made: Mutex::default(),
            });
            let is_first = feed.borrow().is_none();
            if !std::mem::take(&mut is_published) {
                is_waiting |= self.publish(&listed, routed, query, feed);
            }
            let end = round.as_ref().map_or(now, |round| round.end());
            if is_waiting && end <= now {
                is_waiting = false;
                let list = feed
                    .borrow()
                    .as_ref()
                    .and_then(|it| it.as_ref().ok())
                    .map_or(0, |it| it.list.hosts.len());
                let bytes = if is_first { 0 } else { list * feed.receiver_count() };
                round = Some(pacer.on_sent(&sender.namespace, &query.service.catalog, bytes));
                feed.send_modify(|_| {});
            }
            let deadline = removals.next_deadline();
            if let Some(Ok(snapshot)) = &*feed.borrow() {
                snapshot.has_removed.store(deadline.is_some(), Ordering::Relaxed);
            }
            let next = tokio::select! {
                biased;
                () = watch.changed() => continue,
                next = subscription.answer() => next?,
                () = clock.sleep_until(deadline.unwrap_or(now)), if deadline.is_some() => continue,
                () = clock.sleep_until(end), if is_waiting => continue,
            };
            let replies = [current, InstanceReply::of(&next.reply.body)?];
            is_published = !is_routed && deadline.is_none() && have_same_lists(replies);
            if is_published {
                let list = |reply| HostList::new(reply, query, None);
                debug_assert_eq!(list(replies[0]), list(replies[1]));
            } else {
                removals.on_change(clock.now(), replies, query, is_routed);
            }
            answer = next;
        }
    }

    /// Replaces the snapshot without waking the subscribers. Returns false if the change does not concern
    /// them.
    fn publish(
        &self,
        reply: &InstanceReply,
        routed: Option<RoutedSnapshots>,
        query: &ServiceQuery,
        feed: &watch::Sender<FeedState>,
    ) -> bool {
        let (list, mut is_replaced) = (HostList::new(reply, query, None), false);
        feed.send_if_modified(|state| {
            let earliest_ms = match state {
                Some(Ok(old)) if old.list == list && old.routed.is_none() && routed.is_none() => {
                    return false;
                }
                Some(Ok(old)) => old.time_ms + 1,
                _ => 0,
            };
            // The clock is read under the channel's lock. So this time is not earlier than any time
            // that a subscriber has read before it got the old snapshot.
            let time_ms = self.access.context.clock.wall_ms().max(earliest_ms);
            let snapshot = ServiceSnapshot { routed, ..ServiceSnapshot::new(query, list, time_ms) };
            (*state, is_replaced) = (Some(Ok(Arc::new(snapshot))), true);
            false
        });
        is_replaced
    }
}

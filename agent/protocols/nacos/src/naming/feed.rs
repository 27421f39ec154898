//! Follows a service once for all its subscribers with the same token and clusters.
//!
//! Subscribers have no queue. One that reads slowly skips states, and gets the newest one.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::pin::pin;
use std::sync::{Arc, Mutex, OnceLock};

use adapter::grpc::Message;
use adapter::{ErrorKind, Sender};
use bytes::Bytes;
use model::Name;
use model::instance::{InstanceRead, InstanceReply};
use model::rpc::RpcError;
use tokio::sync::watch;

use super::ListKey;
use super::hosts::{HostList, ServiceQuery};
use crate::access::ClusterAccess;

/// `None` until the first answer. There is nothing after an error.
type FeedState = Option<Result<Arc<ServiceSnapshot>, RpcError>>;

/// The instances of a service at one time.
pub(crate) struct ServiceSnapshot {
    pub(crate) query: ServiceQuery,
    pub(crate) list: HostList,
    /// Unix milliseconds, which grow from each snapshot to the next.
    pub(crate) time_ms: u64,
    /// The push over gRPC, which the first subscriber encodes for all.
    pub(crate) message: OnceLock<Message>,
    /// Likewise, the push over UDP.
    pub(crate) datagram: OnceLock<Bytes>,
}

/// Receives the snapshots of a service.
pub(crate) struct FeedReceiver(watch::Receiver<FeedState>);

impl FeedReceiver {
    /// Returns the current snapshot at the first call, and then waits for the next one. Cancelling
    /// it loses nothing.
    pub(crate) async fn next_snapshot(&mut self) -> Result<Arc<ServiceSnapshot>, RpcError> {
        loop {
            self.0.changed().await.map_err(|_| RpcError::Leaving)?;
            let state = self.0.borrow_and_update().clone();
            if let Some(result) = state {
                return result;
            }
        }
    }
}

/// The services that have subscribers. Each has a task.
pub(super) struct ServiceFeeds {
    access: Arc<ClusterAccess>,
    feeds: Mutex<BTreeMap<ListKey, watch::Sender<FeedState>>>,
}

impl ServiceFeeds {
    pub(super) fn new(access: &Arc<ClusterAccess>) -> Arc<Self> {
        Arc::new(Self { access: Arc::clone(access), feeds: Mutex::default() })
    }

    pub(super) fn subscribe(self: &Arc<Self>, key: ListKey) -> FeedReceiver {
        let mut feeds = rt::lock(&self.feeds);
        if let Some(feed) = feeds.get(&key) {
            let mut receiver = feed.subscribe();
            receiver.mark_changed();
            return FeedReceiver(receiver);
        }
        let (feed, receiver) = watch::channel(None);
        feeds.insert(key.clone(), feed.clone());
        drop(feeds);
        self.access.context.tasks.spawn_until_stop("nacos.feed", Arc::clone(self).run(key, feed));
        FeedReceiver(receiver)
    }

    /// Follows a service until it has no subscribers, or until it cannot be read.
    async fn run(self: Arc<Self>, key: ListKey, feed: watch::Sender<FeedState>) {
        let mut following = pin!(self.follow(&key, &feed));
        loop {
            let error = tokio::select! {
                error = &mut following => Some(error),
                () = feed.closed() => None,
            };
            let mut feeds = rt::lock(&self.feeds);
            if error.is_some() || feed.receiver_count() == 0 {
                feeds.remove(&key);
                feed.send_replace(error.map(Err));
                return;
            }
        }
    }

    /// Returns the error that prevents the first snapshot, or that ends the subscriptions.
    async fn follow(&self, key: &ListKey, feed: &watch::Sender<FeedState>) -> RpcError {
        let (namespace, token, query) = key.clone();
        let sender = Sender { token, namespace, address: None };
        loop {
            let Err(error) = self.publish_answers(&sender, &query, feed).await;
            let is_refused =
                matches!(ErrorKind::of(&error), ErrorKind::UnknownToken | ErrorKind::Denied);
            if error.is_missing_namespace() {
                self.publish(&InstanceReply::default(), &query, feed);
            } else if is_refused || feed.borrow().is_none() {
                return error;
            }
            self.access.pause_after(&sender, &error).await;
        }
    }

    async fn publish_answers(
        &self,
        sender: &Sender,
        query: &ServiceQuery,
        feed: &watch::Sender<FeedState>,
    ) -> Result<Infallible, RpcError> {
        let read = InstanceRead::Service(Name::clone(&query.service.catalog));
        let mut subscription = self.access.follow(sender, read.into())?;
        loop {
            let answer = subscription.answer().await?;
            self.publish(InstanceReply::of(&answer.reply.body)?, query, feed);
        }
    }

    /// Wakes the subscribers, unless the change does not concern them.
    fn publish(
        &self,
        reply: &InstanceReply,
        query: &ServiceQuery,
        feed: &watch::Sender<FeedState>,
    ) {
        let list = HostList::new(reply, query);
        feed.send_if_modified(|state| {
            let earliest_ms = match state {
                Some(Ok(old)) if old.list == list => return false,
                Some(Ok(old)) => old.time_ms + 1,
                _ => 0,
            };
            // The clock is read under the channel's lock. So this time is not earlier than any time
            // that a subscriber has read before it got the old snapshot.
            let time_ms = self.access.context.clock.wall_ms().max(earliest_ms);
            let (query, message, datagram) = (query.clone(), OnceLock::new(), OnceLock::new());
            let snapshot = ServiceSnapshot { query, list, time_ms, message, datagram };
            *state = Some(Ok(Arc::new(snapshot)));
            true
        });
    }
}

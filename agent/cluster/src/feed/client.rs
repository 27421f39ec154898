//! The client of a feed, and the reads that its subscribers send by themselves.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use model::LogIndex;
use model::history::{ChangeBatch, ChangesRead, HistoryCommandV1, HistoryOp};
use model::range::{KEY_BYTES_MAX, KeyRangeV1, RangeEndV1, RangeRejectionV1};
use model::rpc::{Consistency, Request, RpcError};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, oneshot};

use super::shared_read::{ChangeFeed, FeedScope, is_all};
use super::subscription::ChangeSubscription;
use crate::problems::SERVER_REQUESTS;

/// Number of subscribers of one client that can catch up at once. Each holds a reply until the
/// client has taken it.
const CATCHING_UP_MAX: usize = 4;

/// A client that subscribes to changes, such as one stream of gRPC. Clones share its limits.
/// Only a few of its subscriptions catch up at once, so poll all of them or none.
#[derive(Clone)]
pub struct FeedClient {
    /// Consistency of the first read of each subscription, and of the reads that catch up. It
    /// decides how recent "now" is, and whether these reads need a leader.
    pub consistency: Consistency,
    /// Longest time to look for a server, in milliseconds.
    pub hold_ms: u64,
    /// Whether the client may return later and ask for the changes that it has missed. If it reads all again
    /// instead, the servers need to keep only the recent changes.
    pub needs_past: bool,
    pub(super) feed: Arc<ChangeFeed>,
    pub(super) scope: Arc<FeedScope>,
    turns: Arc<Semaphore>,
    /// Whether it has asked for the usual history without being told to.
    has_enabled: Arc<AtomicBool>,
}

/// The reply to a read that catches up, with the turn that it occupies.
pub(super) type CatchUpReply = (Result<ChangeBatch, RpcError>, Option<OwnedSemaphorePermit>);

impl FeedClient {
    /// Creates a client whose own reads go to the leader.
    pub fn new(feed: &Arc<ChangeFeed>, scope: FeedScope) -> Self {
        Self {
            consistency: Consistency::Default,
            hold_ms: 7_000,
            needs_past: true,
            feed: Arc::clone(feed),
            scope: Arc::new(scope),
            turns: Arc::new(Semaphore::new(CATCHING_UP_MAX)),
            has_enabled: Arc::default(),
        }
    }

    /// Subscribes to the changes of a range of keys, or with `None` of the whole topic. They begin
    /// after the index `after`, which may be in the future, or else now. Turns the history on if it
    /// is off.
    ///
    /// Fails if no server answers, if the token is refused, and with a [`RangeRejectionV1`] if the
    /// history is forbidden or does not reach back far enough.
    pub async fn subscribe(
        &self,
        range: Option<&KeyRangeV1>,
        after: Option<LogIndex>,
    ) -> Result<ChangeSubscription, RpcError> {
        let range = match range {
            Some(range) => detached(range)?,
            None => KeyRangeV1 { start: Bytes::new(), end: RangeEndV1::Open },
        };
        let not_before = after.unwrap_or_default();
        let continues = !self.needs_past && after.is_none();
        let first = ChangesRead { continues, not_before, ..self.read(&range, after) };
        let batch = match self.ask(first.clone()).await {
            Err(error) if is_history_off(&error) => self.enable_and_ask(first).await?,
            reply => reply?,
        };

        // Only the leader says that a history is too short for this client.
        let is_unchecked = !continues && self.consistency != Consistency::Default;
        if is_unchecked && !self.has_enabled.swap(true, Ordering::Relaxed) {
            let client = self.clone();
            self.feed.tasks.spawn_until_stop("change feed read", async move {
                _ = client.enable(true).await;
            });
        }
        ChangeSubscription::new(self.clone(), range, after, batch)
    }

    /// Turns the history on, and repeats the first read.
    async fn enable_and_ask(&self, first: ChangesRead) -> Result<ChangeBatch, RpcError> {
        match self.enable(!first.continues).await {
            Ok(not_before) => self.ask(ChangesRead { not_before, ..first }).await,
            // The recent changes are better than none, as while the disk of the leader is full.
            Err(error) if !first.continues && !error.kind().is_outage() => {
                let reply = self.ask(ChangesRead { continues: true, ..first }).await;
                reply.map_err(|second| if is_history_off(&second) { error } else { second })
            }
            Err(error) => Err(error),
        }
    }

    /// Turns the history on, and returns the index from which it is.
    async fn enable(&self, needs_past: bool) -> Result<LogIndex, RpcError> {
        let op = match needs_past {
            true => HistoryOp::Write(HistoryCommandV1::Enable(self.scope.topic)),
            false => HistoryOp::EnableRecent(self.scope.topic),
        };
        let reply = self.feed.backend.ask(self.request(Request::new(op.into()))).await?;
        Ok(reply.meta.index)
    }

    /// Returns the current revision of the topic, with a linearizable read. The token must be able
    /// to subscribe to `range`.
    pub async fn revision(&self, range: &KeyRangeV1) -> Result<LogIndex, RpcError> {
        let client = Self { consistency: Consistency::Consistent, ..self.clone() };
        Ok(client.ask(self.read(range, None)).await?.revision)
    }

    /// Starts a read of the changes after `after`, which is repeated during an outage. The servers
    /// have reported the revision `seen` before. If `is_delayed`, the read begins after a pause.
    pub(super) fn catch_up(
        &self,
        range: &KeyRangeV1,
        after: LogIndex,
        seen: LogIndex,
        is_delayed: bool,
    ) -> oneshot::Receiver<CatchUpReply> {
        metrics::counter!("muster.stream.catch_ups").increment(1);
        let read = ChangesRead { not_before: seen, ..self.read(range, Some(after)) };
        let request = self.request(read.into_request(0));
        let (feed, turns) = (Arc::clone(&self.feed), Arc::clone(&self.turns));
        self.run(async move {
            let mut pause = Duration::ZERO;
            if is_delayed {
                feed.back_off(&mut pause).await;
            }
            let turn = turns.acquire_owned().await.ok();
            let mut problem = SERVER_REQUESTS.handle();
            loop {
                match feed.ask(request.clone(), seen).await {
                    Err(error) if error.kind().is_outage() => {
                        problem.fail(&error);
                        feed.back_off(&mut pause).await;
                    }
                    reply => return (reply, turn),
                }
            }
        })
    }

    async fn ask(&self, read: ChangesRead) -> Result<ChangeBatch, RpcError> {
        let (feed, request) = (Arc::clone(&self.feed), self.request(read.into_request(0)));
        let reply = self.run(async move { feed.ask(request, LogIndex::ZERO).await });
        reply.await.unwrap_or(Err(RpcError::Leaving))
    }

    /// Runs a read in a task, until its receiver is dropped. A caller may be polled only while its
    /// client reads, and a request that is not polled would occupy the server.
    fn run<T: Send + 'static>(
        &self,
        read: impl Future<Output = T> + Send + 'static,
    ) -> oneshot::Receiver<T> {
        let (mut sender, receiver) = oneshot::channel();
        self.feed.tasks.spawn_until_stop("change feed read", async move {
            let reply = tokio::select! {
                biased;
                () = sender.closed() => return,
                reply = read => reply,
            };
            // Sending fails only if the subscriber has just gone.
            let _ = sender.send(reply);
        });
        receiver
    }

    fn read(&self, range: &KeyRangeV1, after: Option<LogIndex>) -> ChangesRead {
        self.scope.read(if is_all(range) { Vec::new() } else { vec![range.clone()] }, after)
    }

    fn request(&self, request: Request) -> Request {
        Request {
            consistency: self.consistency,
            hold_ms: self.hold_ms,
            ..self.scope.request(request)
        }
    }
}

fn is_history_off(error: &RpcError) -> bool {
    error.range_rejection() == Some(RangeRejectionV1::HistoryOff)
}

/// Copies a range, so that it does not keep the buffer of a connection alive.
fn detached(range: &KeyRangeV1) -> Result<KeyRangeV1, RangeRejectionV1> {
    let copy = |key: &Bytes| match key.len() <= KEY_BYTES_MAX {
        true => Ok(Bytes::copy_from_slice(key)),
        false => Err(RangeRejectionV1::RequestTooLarge),
    };
    let end = match &range.end {
        RangeEndV1::Before(end) => RangeEndV1::Before(copy(end)?),
        end => end.clone(),
    };
    Ok(KeyRangeV1 { start: copy(&range.start)?, end })
}

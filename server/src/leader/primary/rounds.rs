//! Lets requests wait for a round of replication.
//!
//! A client that reads an object, changes it and writes it back would otherwise undo its own last write, which
//! the primary datacenter has carried out. The write requests a round and waits for its end. So the replication
//! stays the only writer of the copies, and concurrent writes share a round.

use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use model::rpc::RpcError;
use tokio::sync::Notify;
use tokio::time::timeout;

use crate::primary::BreakPolicy;
use crate::watched::ValueSender;

/// Requests for rounds of one replication. A round reads everything from the primary datacenter and stores the
/// differences.
#[derive(Debug, Default)]
pub(crate) struct ReplicationRounds {
    /// Number of the last request.
    requested: AtomicU64,
    /// Number of the last request for [`BreakPolicy::Accept`] that still waits; 0 if none does.
    accepting: AtomicU64,
    /// Number of the last request that was made before the last finished round began.
    served: ValueSender<u64>,
    /// The error of that round.
    failure: Mutex<Option<RpcError>>,
    /// When the primary datacenter last confirmed the copies, in Unix milliseconds; 0 if it has not.
    confirmed_ms: AtomicU64,
    wake: Notify,
}

/// Withdraws a request for [`BreakPolicy::Accept`] when its caller stops waiting.
struct AcceptGuard<'a>(&'a AtomicU64, u64);

impl Drop for AcceptGuard<'_> {
    fn drop(&mut self) {
        let _ = self.0.compare_exchange(self.1, 0, Ordering::SeqCst, Ordering::SeqCst);
    }
}

impl ReplicationRounds {
    /// Requests a round without waiting for it, and returns the number of the request.
    pub(crate) fn request(&self) -> u64 {
        let number = self.requested.fetch_add(1, Ordering::SeqCst) + 1;
        self.wake.notify_one();
        number
    }

    /// Waits for the end of a round that begins after this call, but no longer than `limit`.
    pub(crate) async fn catch_up(&self, limit: Duration) -> Result<(), RpcError> {
        let number = self.request();
        let mut served = self.served.watch();
        if timeout(limit, served.until(|served| *served >= number)).await.is_err() {
            return Err(RpcError::NotReady);
        }
        rt::lock(&self.failure).clone().map_or(Ok(()), Err)
    }

    /// Like [`Self::catch_up`], for a round in which the side of the primary datacenter wins.
    pub(crate) async fn accept(&self, limit: Duration) -> Result<(), RpcError> {
        let guard = AcceptGuard(&self.accepting, self.requested.fetch_add(1, Ordering::SeqCst) + 1);
        self.accepting.store(guard.1, Ordering::SeqCst);
        self.catch_up(limit).await
    }

    /// Waits for `event`. Returns `None` as soon as a round is requested.
    pub(crate) async fn unless_requested<T>(&self, event: impl Future<Output = T>) -> Option<T> {
        let requested = async {
            while self.requested.load(Ordering::SeqCst) <= self.served.get() {
                self.wake.notified().await;
            }
        };
        tokio::select! {
            biased;
            () = requested => None,
            value = event => Some(value),
        }
    }

    /// Runs a round, and then ends the waits that began before it.
    pub(crate) async fn serve<T, F: Future<Output = Result<T, RpcError>>>(
        &self,
        round: impl FnOnce(BreakPolicy) -> F,
    ) -> Result<T, RpcError> {
        let number = self.requested.load(Ordering::SeqCst);
        let accepts = self.accepting.load(Ordering::SeqCst) > 0;

        let result = round(if accepts { BreakPolicy::Accept } else { BreakPolicy::Hold }).await;
        *rt::lock(&self.failure) = result.as_ref().err().cloned();
        self.served.set(number);
        result
    }

    /// Notes that the copies were current at this time, in Unix milliseconds.
    pub(super) fn confirm(&self, now_ms: u64) {
        self.confirmed_ms.store(now_ms, Ordering::Relaxed);
    }

    pub(super) fn confirmed_ms(&self) -> Option<u64> {
        Some(self.confirmed_ms.load(Ordering::Relaxed)).filter(|time_ms| *time_ms > 0)
    }

    /// Ends all waits, because the task that serves them has stopped.
    pub(super) fn reset(&self) {
        self.confirm(0);
        *rt::lock(&self.failure) = Some(RpcError::NotReady);
        self.served.set(self.requested.load(Ordering::SeqCst));
    }
}

//! A lock that only one session can hold at a time, stored the same way as by Consul's clients.

use std::time::Duration;

use client::kv::KvEntry;
use client::{ApiError, ApiResult};
use rt::os::boot_time;
use tokio::time::{Instant, sleep};

use super::kv_client::{KvClient, ReadOptions};
use super::{HeldLock, LEFT_ALONE, WAIT, WatchResult, context, lost_immediately, remaining};

/// Flags of a key that is used as a lock. All Consul clients use this value.
const FLAGS: &str = "3304740253564472344";
/// Pause before the next attempt if the lock is refused although no session holds it. The reason
/// for the refusal is an active lock-delay.
const REFUSED_PAUSE: Duration = Duration::from_secs(1);

pub(super) struct ExclusiveLock<'a> {
    pub(super) client: KvClient<'a>,
    pub(super) key: String,
    /// Whether to wait in the lock's queue, instead of competing each time the lock is free.
    pub(super) queue: bool,
}

impl ExclusiveLock<'_> {
    /// Acquires the lock for this session. Returns `None` if the deadline passes first.
    pub(super) async fn acquire(
        &self,
        session: &str,
        deadline: Option<Instant>,
    ) -> ApiResult<Option<HeldLock>> {
        if self.queue {
            return self.acquire_in_order(session, deadline).await;
        }
        let mut read = ReadOptions::NOW;
        loop {
            let (entry, index) = self.read(read).await?;
            let holder = entry.and_then(|entry| entry.session);
            if holder.is_none() || holder.as_deref() == Some(session) {
                let query = [("acquire", session), ("flags", FLAGS)];
                let taken = self.client.put(&self.key, &query, Vec::new()).await;
                if taken.map_err(context("failed to acquire lock"))? {
                    return self.held(session).await.map(Some);
                }
                let Some(pause) = remaining(deadline, REFUSED_PAUSE) else { return Ok(None) };
                let (entry, index) = self.read(ReadOptions::NOW).await?;
                if entry.is_some_and(|entry| entry.session.is_some()) {
                    read = ReadOptions { index, ..read };
                } else {
                    sleep(pause).await;
                    read = ReadOptions::NOW;
                }
            } else {
                read = ReadOptions { index, ..read };
            }
            match remaining(deadline, WAIT) {
                Some(wait) => read.wait = wait,
                None => return Ok(None),
            }
        }
    }

    /// Like [`ExclusiveLock::acquire`], with the lock's queue. Releasing the lock leaves the queue.
    async fn acquire_in_order(
        &self,
        session: &str,
        deadline: Option<Instant>,
    ) -> ApiResult<Option<HeldLock>> {
        // Fails if the key is used for something else.
        self.read(ReadOptions::NOW).await?;
        loop {
            // Once the servers have passed the lock to the session, this changes nothing.
            let query = [("acquire", session), ("queue", ""), ("flags", FLAGS)];
            let taken = self.client.put(&self.key, &query, Vec::new()).await;
            if taken.map_err(context("failed to acquire lock"))? {
                return self.held(session).await.map(Some);
            }
            let mut index = 0;
            loop {
                let Some(wait) = remaining(deadline, WAIT) else { return Ok(None) };
                let read = ReadOptions { index, wait, ..ReadOptions::NOW };
                let waiting = self.client.waiting(&self.key, session, read).await;
                match waiting.map_err(context("failed to read the lock's queue"))? {
                    Some(next) => index = next,
                    None => break,
                }
            }
        }
    }

    /// Returns the index from which to watch the lock, and the environment variables for the
    /// program. One of them is a number that is higher for each new holder of the lock.
    async fn held(&self, session: &str) -> ApiResult<HeldLock> {
        let confirmed = Some(boot_time());
        let (entry, index) = self.read(ReadOptions::CONFIRMED).await?;
        let Some(entry) = entry.filter(|entry| entry.session.as_deref() == Some(session)) else {
            return Err(lost_immediately());
        };
        let facts = vec![
            ("MUSTER_LOCK_KEY", self.key.clone()),
            ("MUSTER_LOCK_INDEX", entry.lock_index.to_string()),
            ("MUSTER_LOCK_SESSION", session.to_owned()),
            // The modify index of the acquisition is higher for each new holder. This is true even
            // if the key was deleted in between and its LockIndex started again.
            ("MUSTER_LOCK_FENCE", entry.modify_index.to_string()),
        ];
        Ok(HeldLock { index, facts, confirmed })
    }

    /// Returns whether this session holds the lock now.
    pub(super) async fn is_held(&self, session: &str, limit: Duration) -> ApiResult<bool> {
        let read = ReadOptions { limit, ..ReadOptions::CONFIRMED };
        let (entries, _) = self.client.read(&self.key, read).await?;
        Ok(entries.first().is_some_and(|entry| entry.session.as_deref() == Some(session)))
    }

    /// Waits for a change of the key after an index.
    pub(super) async fn watch(&self, session: &str, index: u64) -> WatchResult {
        let key = &self.key;
        let read =
            self.client.read(key, ReadOptions { index, wait: WAIT, ..ReadOptions::CONFIRMED });
        let (entries, next) = read.await.map_err(context(format!("cannot watch {key}")))?;

        Ok(match entries.first().map(|entry| entry.session.as_deref()) {
            None => Err(format!("key {key} was deleted")),
            Some(None) => Err(format!("key {key} was released")),
            Some(Some(holder)) if holder != session => Err(format!("session {holder} holds {key}")),
            Some(Some(_)) => Ok(next),
        })
    }

    /// Releases the lock. It is no error if this session does not hold it any more.
    pub(super) async fn release(&self, session: &str) -> ApiResult<()> {
        let query = [("release", session), ("flags", FLAGS)];
        self.client.put(&self.key, &query, Vec::new()).await.map(drop)
    }

    /// Deletes the key, unless a session holds it. Returns a message if the key was left in place.
    pub(super) async fn clean_up(&self) -> ApiResult<Option<&'static str>> {
        let (entry, _) = self.read(ReadOptions::NOW).await?;
        let Some(entry) = entry else { return Ok(None) };
        let gone =
            entry.session.is_none() && self.client.delete(&self.key, entry.modify_index).await?;
        Ok((!gone).then_some(LEFT_ALONE))
    }

    async fn read(&self, read: ReadOptions) -> ApiResult<(Option<KvEntry>, u64)> {
        let (entries, index) =
            self.client.read(&self.key, read).await.map_err(context("failed to read lock"))?;
        let entry = entries.into_iter().next();
        if entry.as_ref().is_some_and(|entry| entry.flags.to_string() != FLAGS) {
            return Err(ApiError::Malformed("Existing key does not match lock use".to_owned()));
        }
        Ok((entry, index))
    }
}

//! Queues of sessions that wait for locks. The log entry that frees a lock also gives it to the
//! first waiter, unless a lock-delay begins. Then the leader proposes that step later.

use std::sync::Arc;

use bytes::Bytes;
use model::SessionId;
use model::command::{KvPutV1, Rejection};
use model::row::LockWaiterV1;

use super::ApplyContext;
use super::kv::KeyPut;
use crate::change::Row;

impl ApplyContext<'_> {
    /// Acquires a lock, or else adds the session to its queue. Returns whether the session holds the
    /// lock. A session that waits already keeps its place, and replaces its value and flags.
    pub(super) fn acquire_or_wait(
        &mut self,
        put: &KvPutV1,
        session: SessionId,
    ) -> Result<bool, Rejection> {
        if self.space.sessions.get(session).is_none() {
            return Err(Rejection::InvalidSession(session.to_string()));
        }
        // A transaction can lock a key in spite of the lock-delay that it has itself started.
        if self.holder(&put.key) == Some(session) {
            return Ok(self.acquire_despite_delay(put.into(), session)?.is_some());
        }
        if self.acquire(put.into(), session)? {
            return Ok(true);
        }
        let waiters = &self.space.lock_waiters;
        let before = waiters.get(&put.key, session).cloned();
        let (ticket, create_index) = match (&before, waiters.queue(&put.key)) {
            (Some(row), _) if row.value == put.value && row.flags == put.flags => return Ok(false),
            (Some(row), _) => (row.ticket, row.create_index),
            (None, Some(queue)) if queue.len() >= LockWaiterV1::QUEUE_MAX => {
                let most = LockWaiterV1::QUEUE_MAX;
                return Err(Rejection::Other(format!(
                    "{most} sessions already wait for this lock"
                )));
            }
            (None, queue) => {
                let last = queue.and_then(|queue| queue.get_max()).map_or(0, |(last, _)| *last);
                (last.saturating_add(1), self.index)
            }
        };
        // Copy the bytes, because they may be slices of a much larger buffer.
        let (key, value) = (Bytes::copy_from_slice(&put.key), Bytes::copy_from_slice(&put.value));
        let flags = put.flags;
        let row = Arc::new(LockWaiterV1 { key, ticket, session, value, flags, create_index });
        Arc::make_mut(&mut self.space.lock_waiters).put(Arc::clone(&row));
        self.changed(before, Some(row));
        Ok(false)
    }

    /// Removes a session from the queue of a key. Returns whether it was waiting.
    pub(super) fn leave_queue(&mut self, key: &[u8], session: SessionId) -> bool {
        let Some(row) = self.space.lock_waiters.get(key, session).cloned() else { return false };
        Arc::make_mut(&mut self.space.lock_waiters).remove(&row);
        self.changed(Some(row), None);
        true
    }

    pub(super) fn leave_all_queues(&mut self, session: SessionId) {
        let rows: Vec<_> = self.space.lock_waiters.of_session(session).cloned().collect();
        for row in rows {
            self.leave_queue(&row.key, session);
        }
    }

    /// Gives a lock to the first waiter if it is free. Returns whether it did.
    pub(super) fn pass_lock(&mut self, key: &[u8]) -> bool {
        let Some(next) = self.space.lock_waiters.first(key).cloned() else { return false };
        let put = KeyPut { key, value: &next.value, flags: next.flags };
        self.acquire(put, next.session) == Ok(true)
    }

    /// Passes on the locks that the command has released or deleted.
    pub(super) fn pass_freed_locks(&mut self) {
        let waiters = &self.space.lock_waiters;
        let keys = self.changes.iter().filter_map(|change| match &change.before {
            Some(Row::Kv(row)) if row.numbers().session.is_some() => {
                waiters.first(row.key()).map(|first| first.key.clone())
            }
            _ => None,
        });
        let keys: Vec<Bytes> = keys.collect();
        for key in keys {
            self.pass_lock(&key);
        }
    }

    fn holder(&self, key: &[u8]) -> Option<SessionId> {
        self.space.kv.get(key)?.numbers().session
    }
}

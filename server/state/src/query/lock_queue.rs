//! Reads of the sessions that wait for locks.

use bytes::Bytes;
use model::SessionId;
use model::rpc::{Body, LockQueue};

use super::QueryResult;
use crate::change::Table;
use crate::state::{Space, State};

/// Returns the holder of a lock and its waiters, or only the waiter `session`.
///
/// While that session waits, the index stays the same, so changes of the queue do not end its
/// blocking read.
pub(super) fn read(
    space: &Space,
    key: &[u8],
    session: Option<SessionId>,
    now_ms: u64,
) -> QueryResult {
    let queue = space.lock_waiters.queue(key);
    let own = session.and_then(|session| space.lock_waiters.get(key, session));
    let index = match (session, own) {
        (Some(_), Some(own)) => own.create_index.max(space.indexes.floor),
        (Some(_), None) => space.indexes.table(Table::LockWaiters),
        (None, _) => space.indexes.max(&[Table::LockWaiters, Table::Kv]),
    };
    let waiters = match (session, queue) {
        (None, Some(queue)) => queue.values().map(|row| row.session).collect(),
        _ => own.iter().map(|own| own.session).collect(),
    };
    let found = LockQueue {
        holder: space.kv.get(key).and_then(|row| row.numbers().session),
        is_delayed: space.lock_delays.active(key, now_ms),
        length: queue.map_or(0, |queue| queue.len() as u64),
        waiters,
    };
    QueryResult::new(index, Body::LockQueue(Box::new(found)))
}

impl State {
    /// Whether any session waits for a lock.
    pub fn has_lock_waiters(&self, namespace: &str) -> bool {
        !self.space(namespace).lock_waiters.is_empty()
    }

    /// Returns the keys that have waiters but no holder. Each comes with the milliseconds of cluster
    /// time that remain of its lock-delay.
    pub fn unclaimed_locks(&self, namespace: &str) -> Vec<(Bytes, u64)> {
        let space = self.space(namespace);
        let is_free =
            |key: &&Bytes| space.kv.get(key).is_none_or(|row| row.numbers().session.is_none());
        let left_ms =
            |key: &[u8]| space.lock_delays.until_ms(key).saturating_sub(self.cluster_time_ms);
        space.lock_waiters.keys().filter(is_free).map(|key| (key.clone(), left_ms(key))).collect()
    }
}

//! Commands of the key-value store. How each field changes is defined by the Consul API docs,
//! /v1/kv.

use bytes::Bytes;
use model::command::{KvCommandV1, KvPutV1, Outcome, Rejection};
use model::txn::KvTxnV1;
use model::{LogIndex, SessionId};

use super::ApplyContext;
use crate::change::Table;
use crate::kv_row::{KvNumbers, KvRow};

/// The data that a command writes to a key.
#[derive(Clone, Copy)]
pub(super) struct KeyPut<'a> {
    pub(super) key: &'a [u8],
    pub(super) value: &'a [u8],
    pub(super) flags: u64,
}

impl<'a> From<&'a KvPutV1> for KeyPut<'a> {
    fn from(put: &'a KvPutV1) -> Self {
        Self { key: &put.key, value: &put.value, flags: put.flags }
    }
}

impl<'a> From<&'a KvTxnV1> for KeyPut<'a> {
    fn from(op: &'a KvTxnV1) -> Self {
        Self { key: &op.key, value: &op.value, flags: op.flags }
    }
}

impl ApplyContext<'_> {
    pub(super) fn kv(&mut self, command: &KvCommandV1) -> Result<Outcome, Rejection> {
        let held = match command {
            KvCommandV1::Set(put) => {
                named(&put.key)?;
                self.set(put.into()).is_some()
            }
            KvCommandV1::Cas(put, index) => {
                named(&put.key)?;
                self.cas(put.into(), *index).is_some()
            }
            KvCommandV1::Acquire(put, session) => {
                named(&put.key)?;
                self.acquire(put.into(), *session)?
            }
            KvCommandV1::Release(put, session) => {
                named(&put.key)?;
                self.release(put.into(), *session).is_some() || self.leave_queue(&put.key, *session)
            }
            KvCommandV1::AcquireOrWait(put, session) => {
                named(&put.key)?;
                self.acquire_or_wait(put, *session)?
            }
            KvCommandV1::Import(new) => {
                named(&new.key)?;
                self.import_key(new);
                true
            }
            KvCommandV1::PassLock(key) => self.pass_lock(key),
            KvCommandV1::Delete(key) => {
                named(key)?;
                self.delete_key(key);
                true
            }
            KvCommandV1::DeleteCas(key, index) => {
                named(key)?;
                self.delete_cas(key, *index)
            }
            KvCommandV1::DeleteTree(prefix) => {
                self.delete_tree(prefix);
                true
            }
        };
        Ok(Outcome::Bool(held))
    }

    // The next four functions write a key. They return its `KvNumbers` after the write, or `None`
    // if the condition of the write is not fulfilled.

    pub(super) fn set(&mut self, put: KeyPut<'_>) -> Option<KvNumbers> {
        // As in Consul, a plain write does not release the lock, but it resets the lock index to 0.
        self.write(put, |old| Some((0, old.and_then(|old| old.session))))
    }

    pub(super) fn cas(&mut self, put: KeyPut<'_>, index: LogIndex) -> Option<KvNumbers> {
        self.write(put, |old| match old {
            None => (index == LogIndex::ZERO).then_some((0, None)),
            Some(old) => {
                let held = index != LogIndex::ZERO && old.modify_index == index;
                held.then_some((0, old.session))
            }
        })
    }

    /// Locks a key even if it has an active lock-delay. Transactions need this, because they check
    /// all lock-delays before their first operation. The delay of a marked session holds even
    /// against the transaction that has started it.
    pub(super) fn acquire_despite_delay(
        &mut self,
        put: KeyPut<'_>,
        session: SessionId,
    ) -> Result<Option<KvNumbers>, Rejection> {
        if self.space.sessions.get(session).is_none() {
            return Err(Rejection::InvalidSession(session.to_string()));
        }
        let first = self.space.lock_waiters.first(put.key).map(|first| first.session);
        let is_closed = self.space.marked_delays.is_active(put.key, self.now_ms);
        let written = self.write(put, |old| {
            let holder = old.and_then(|old| old.session);
            if holder.is_none() && (is_closed || first.is_some_and(|first| first != session)) {
                return None;
            }
            let lock_index = match old {
                None => 1,
                Some(old) => match old.session {
                    None => old.lock_index.saturating_add(1),
                    Some(holder) if holder == session => old.lock_index,
                    Some(_) => return None,
                },
            };
            Some((lock_index, Some(session)))
        });
        if written.is_some() && first == Some(session) {
            self.leave_queue(put.key, session);
        }
        Ok(written)
    }

    pub(super) fn release(&mut self, put: KeyPut<'_>, session: SessionId) -> Option<KvNumbers> {
        self.write(put, |old| {
            let old = old.filter(|old| old.session == Some(session))?;
            Some((old.lock_index, None))
        })
    }

    /// Writes the value of a key, which keeps its flags and its lock.
    pub(super) fn set_value(&mut self, key: &[u8], value: &[u8]) {
        let flags = self.space.kv.get(key).map_or(0, |old| old.numbers().flags);
        self.write(KeyPut { key, value, flags }, |old| {
            Some(old.map_or((0, None), |old| (old.lock_index, old.session)))
        });
    }

    pub(super) fn acquire(
        &mut self,
        put: KeyPut<'_>,
        session: SessionId,
    ) -> Result<bool, Rejection> {
        if self.space.lock_delays.active(put.key, self.now_ms) {
            return Ok(false);
        }
        Ok(self.acquire_despite_delay(put, session)?.is_some())
    }

    /// Stores a key, and returns its [`KvNumbers`]. An unchanged key raises no index. Like a put
    /// of etcd that names no lease, the write takes the key out of its client lease.
    ///
    /// `lock` gets the numbers of the key before the write. It returns the new lock index and the
    /// session that holds the lock, or `None` if the key must not be written.
    fn write(
        &mut self,
        put: KeyPut<'_>,
        lock: impl FnOnce(Option<&KvNumbers>) -> Option<(u64, Option<SessionId>)>,
    ) -> Option<KvNumbers> {
        let old = self.space.kv.get(put.key).map(|old| (old.value(), old.numbers()));
        let (lock_index, session) = lock(old.as_ref().map(|(_, old)| old))?;
        if let Some((value, old)) = &old
            && old.lock_index == lock_index
            && old.flags == put.flags
            && old.session == session
            && old.lease.is_none()
            && *value == put.value
        {
            return Some(*old);
        }
        let old = old.map(|(_, old)| old);
        let numbers = KvNumbers {
            flags: put.flags,
            lock_index,
            session,
            version: old.map_or(1, |old| old.version.saturating_add(1)),
            lease: None,
            create_index: old.map_or(self.index, |old| old.create_index),
            modify_index: self.index,
        };
        // `KvRow::new` copies the bytes. This is necessary, because the client's value may be a
        // slice of a much larger buffer.
        self.put_key(KvRow::new(put.key, put.value, &numbers));
        Some(numbers)
    }

    pub(super) fn put_key(&mut self, row: KvRow) {
        let before = self.space.kv.put(row.clone());
        self.changed(before, Some(row));
    }

    /// Releases the lock on a key whose session has ended. The key keeps its value and flags.
    pub(super) fn release_key(&mut self, key: &Bytes) {
        if let Some(old) = self.space.kv.get(key) {
            let mut numbers = old.numbers();
            numbers.session = None;
            numbers.version = numbers.version.saturating_add(1);
            numbers.modify_index = self.index;
            self.put_key(old.with_numbers(&numbers));
        }
    }

    pub(super) fn delete_key(&mut self, key: &Bytes) {
        if self.remove_key(key) {
            self.add_tombstone(Bytes::copy_from_slice(key));
        }
    }

    pub(super) fn delete_cas(&mut self, key: &Bytes, index: LogIndex) -> bool {
        match self.space.kv.get(key) {
            None => true,
            Some(row) if row.modify_index() == index => {
                self.delete_key(key);
                true
            }
            Some(_) => false,
        }
    }

    pub(super) fn delete_tree(&mut self, prefix: &Bytes) {
        let keys: Vec<Bytes> = self.space.kv.under(prefix).map(KvRow::key_bytes).collect();
        for key in &keys {
            self.remove_key(key);
        }
        // A recursive delete writes one tombstone for the prefix, not one for each key.
        if !keys.is_empty() {
            self.add_tombstone(Bytes::copy_from_slice(prefix));
        }
    }

    /// Every deletion of a key passes here. As in Consul, it frees the lock at once, unless the holder is marked.
    fn remove_key(&mut self, key: &Bytes) -> bool {
        let Some(row) = self.space.kv.remove(key) else { return false };
        let marked = row.session().filter(|id| self.space.session_marks.contains_key(id));
        self.changed(Some(row), None);

        if let Some(session) = marked.and_then(|id| self.space.sessions.get(id)).cloned() {
            self.start_lock_delay(key, &session);
        }
        true
    }

    fn add_tombstone(&mut self, key: Bytes) {
        self.space.tombstones.put(key, self.index);
        self.raise(Table::Tombstones);
    }
}

fn named(key: &Bytes) -> Result<(), Rejection> {
    if key.is_empty() { Err(Rejection::Other("Missing key name".into())) } else { Ok(()) }
}

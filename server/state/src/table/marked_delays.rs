//! The running lock-delays of marked sessions. Those of a namespace's own keys are also among its
//! [`LockDelays`](super::LockDelays). `default` additionally has those of deleted namespaces.

use std::sync::Arc;

use bytes::Bytes;
use imbl::{OrdMap, OrdSet};
use model::row::MarkedDelayV1;
use model::{LogIndex, Name};

use super::record::{Rows, TableRecord, extension_bytes};
use crate::hash::RunningHash;
use crate::state::Space;

/// The deleted namespace, if any, and the key.
type DelayKey = (Option<Name>, Bytes);

/// Rows by namespace and key.
#[derive(Debug, Clone, Default)]
pub(crate) struct MarkedDelays {
    rows: OrdMap<DelayKey, Arc<MarkedDelayV1>>,
    by_time: OrdSet<(u64, DelayKey)>,
}

impl MarkedDelays {
    /// Returns whether a key of this namespace has a running delay.
    pub(crate) fn is_active(&self, key: &[u8], now_ms: u64) -> bool {
        !self.rows.is_empty()
            && (self.rows.get(&(None, Bytes::copy_from_slice(key))))
                .is_some_and(|row| row.until_ms > now_ms)
    }

    pub(crate) fn get(&self, like: &MarkedDelayV1) -> Option<&Arc<MarkedDelayV1>> {
        self.rows.get(&key_of(like))
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &Arc<MarkedDelayV1>> {
        self.rows.values()
    }

    pub(crate) fn first_end_ms(&self) -> Option<u64> {
        self.by_time.get_min().map(|(until_ms, _)| *until_ms)
    }

    pub(crate) fn put(&mut self, row: Arc<MarkedDelayV1>) -> Option<Arc<MarkedDelayV1>> {
        let key = key_of(&row);
        let before = self.remove(&key);
        self.by_time.insert((row.until_ms, key.clone()));
        self.rows.insert(key, row);
        before
    }

    /// Removes and returns the rows that are kept for a deleted namespace.
    pub(crate) fn take_kept_for(&mut self, namespace: &Name) -> Vec<Arc<MarkedDelayV1>> {
        let namespace = Some(Name::clone(namespace));
        let keys = self.rows.range((namespace.clone(), Bytes::new())..).map(|(key, _)| key);
        let keys: Vec<DelayKey> = keys.take_while(|key| key.0 == namespace).cloned().collect();
        keys.iter().filter_map(|key| self.remove(key)).collect()
    }

    /// Removes the delays that have ended.
    pub(crate) fn expire(&mut self, now_ms: u64) {
        while let Some((_, key)) = self.by_time.get_min().filter(|(at, _)| *at <= now_ms).cloned() {
            self.remove(&key);
        }
    }

    fn remove(&mut self, key: &DelayKey) -> Option<Arc<MarkedDelayV1>> {
        let row = self.rows.remove(key)?;
        self.by_time.remove(&(row.until_ms, key.clone()));
        Some(row)
    }
}

fn key_of(row: &MarkedDelayV1) -> DelayKey {
    (row.kept_for.clone(), row.key.clone())
}

impl TableRecord for Arc<MarkedDelayV1> {
    fn type_name(&self) -> &'static str {
        "MarkedDelay"
    }

    fn hash_key(&self, hash: &mut RunningHash) {
        hash.bytes(self.kept_for.as_deref().unwrap_or_default().as_bytes());
        hash.bytes(&self.key);
    }

    fn snapshot_bytes(&self) -> usize {
        let namespace = self.kept_for.as_deref().unwrap_or_default();
        32 + namespace.len() + self.key.len() + extension_bytes(&self.extensions)
    }

    fn cap_indexes(&mut self, _cap: LogIndex) {}

    fn put(self, space: &mut Space) -> bool {
        space.marked_delays.put(self).is_some()
    }

    fn rows(space: &Space) -> Rows {
        Box::new(space.marked_delays.rows.clone().into_iter().map(|(_, row)| row.into()))
    }

    /// Invariant: the index matches the rows, and each own key has a lock-delay that is at least as long.
    fn verify(space: &Space) -> Result<(), String> {
        let delays = &space.marked_delays;
        let by_time: OrdSet<_> = delays.iter().map(|row| (row.until_ms, key_of(row))).collect();
        if by_time != delays.by_time {
            return Err("index of marked delays does not follow from their rows".into());
        }

        let mut own = delays.iter().filter(|row| row.kept_for.is_none());
        match own.find(|row| space.lock_delays.until_ms(&row.key) < row.until_ms) {
            Some(row) => Err(format!("the lock-delay of {:?} ends before its marked one", row.key)),
            None => Ok(()),
        }
    }
}

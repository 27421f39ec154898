//! Keys that no session can lock yet, because the session that last held the lock ended recently.
//!
//! Lock-delays are stored in the replicated state and measured in cluster time. So all replicas
//! have the same lock-delays, and a new leader knows them.

use bytes::Bytes;
use imbl::{OrdMap, OrdSet};

/// Keys that no session can lock yet, with the cluster time in milliseconds (timestamp in the log)
/// at which each can be locked again.
#[derive(Debug, Clone, Default)]
pub(crate) struct LockDelays {
    rows: OrdMap<Bytes, u64>,
    by_time: OrdSet<(u64, Bytes)>,
}

impl LockDelays {
    pub(crate) fn active(&self, key: &[u8], now_ms: u64) -> bool {
        self.rows.get(key).is_some_and(|until_ms| *until_ms > now_ms)
    }

    /// Returns the cluster time in milliseconds at which the key can be locked again; 0 if it has no
    /// lock-delay.
    pub(crate) fn until_ms(&self, key: &[u8]) -> u64 {
        self.rows.get(key).copied().unwrap_or(0)
    }

    /// Sets the cluster time in milliseconds at which the key can be locked again. Replaces the
    /// previous time even if that time is later, because the session that ended last decides.
    pub(crate) fn put(&mut self, key: Bytes, until_ms: u64) -> Option<u64> {
        let before = self.rows.insert(key.clone(), until_ms);
        if let Some(before) = before {
            self.by_time.remove(&(before, key.clone()));
        }
        self.by_time.insert((until_ms, key));
        before
    }

    pub(crate) fn first_end_ms(&self) -> Option<u64> {
        self.by_time.get_min().map(|(until_ms, _)| *until_ms)
    }

    /// Removes lock-delays that have ended.
    pub(crate) fn expire(&mut self, now_ms: u64) {
        while let Some((until_ms, key)) = self.by_time.get_min().cloned() {
            if until_ms > now_ms {
                break;
            }
            self.by_time.remove(&(until_ms, key.clone()));
            self.rows.remove(&key);
        }
    }

    /// Returns all rows as an O(1) copy.
    pub(crate) fn rows(&self) -> OrdMap<Bytes, u64> {
        self.rows.clone()
    }

    pub(crate) fn verify(&self) -> Result<(), String> {
        let by_time: OrdSet<_> = self.rows.iter().map(|(key, at)| (*at, key.clone())).collect();
        if by_time != self.by_time {
            return Err("index of lock delays does not follow from their rows".into());
        }
        Ok(())
    }
}

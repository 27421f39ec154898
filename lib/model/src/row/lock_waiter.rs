//! The row of a session that waits for a lock.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::id::{LogIndex, SessionId};

/// A session that waits for the lock on a key. It gets the lock when all earlier waiters are gone.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LockWaiterV1 {
    /// The key.
    pub key: Bytes,
    /// Place in the queue of the key: higher than that of all earlier waiters.
    pub ticket: u64,
    /// The session. It waits at most once for each key, and does not hold the lock.
    pub session: SessionId,
    /// Value that the key gets together with the lock.
    pub value: Bytes,
    /// Flags that the key gets together with the lock.
    pub flags: u64,
    /// Index of the log entry in which the session began to wait.
    pub create_index: LogIndex,
}

impl LockWaiterV1 {
    /// Maximum number of waiters for one key. Applying commands depends on this number, so it must
    /// never change.
    pub const QUEUE_MAX: usize = 16_384;
}

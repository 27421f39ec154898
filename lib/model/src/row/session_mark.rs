//! The rows of marked sessions, whose programs rely on the lock-delay however they lose a key.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::id::{Name, SessionId};

/// Marks a session. If it loses a key other than by releasing it, its lock-delay begins.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SessionMarkV1 {
    /// The session. The mark ends with it.
    pub session: SessionId,
    /// Numbered fields of later state versions. Empty so far.
    pub extensions: Vec<(u32, Bytes)>,
}

/// Records that a running lock-delay is that of a marked session, so that it outlasts its namespace.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MarkedDelayV1 {
    /// The deleted namespace for which `default` keeps the row. `None` in the key's own namespace.
    pub kept_for: Option<Name>,
    /// The key that the session has lost.
    pub key: Bytes,
    /// Cluster time in milliseconds at which the key can be locked again.
    pub until_ms: u64,
    /// Numbered fields of later state versions. Empty so far.
    pub extensions: Vec<(u32, Bytes)>,
}

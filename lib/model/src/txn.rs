//! Transactions: their operations as the log stores them, and their results.
//!
//! Invariant: as in [`crate::command`], released types never change and new variants are only
//! appended.

use std::sync::Arc;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::id::{LogIndex, Name};
use crate::row::{CheckV1, KvV1, NodeV1, ServiceV1};
use crate::text::duration::quote;

/// Maximum number of operations in a transaction. Consul accepts 128, although its documentation
/// says 64.
pub const OPERATIONS_MAX: usize = 128;

/// An operation of a transaction.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum TxnOpV1 {
    /// An operation on a key.
    Kv(KvTxnV1),
    /// An operation on a node. Reads find the node by its id if one is given. Writes find it by its
    /// name. `cas` requires that the stored row has the same modify index as the given row.
    Node(CatalogVerbV1, NodeV1),
    /// An operation on a service of the node named in the row.
    Service(CatalogVerbV1, ServiceV1),
    /// An operation on a check of the node named in the row.
    Check(CatalogVerbV1, CheckV1),
}

/// An operation on a key.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct KvTxnV1 {
    /// Kind of operation.
    pub verb: KvVerbV1,
    /// The key, or a prefix for operations on trees.
    pub key: Bytes,
    /// New value.
    pub value: Bytes,
    /// New flags.
    pub flags: u64,
    /// Index that `cas`, `check-index` and `delete-cas` compare with the key's modify index.
    pub index: LogIndex,
    /// Id of the session as the client wrote it. The original text is needed for errors.
    pub session: Name,
}

/// Operations on keys.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[expect(missing_docs, reason = "the verbs are the client's own words")]
pub enum KvVerbV1 {
    Set,
    Cas,
    Lock,
    Unlock,
    Get,
    GetOrEmpty,
    GetTree,
    CheckIndex,
    CheckSession,
    CheckNotExists,
    Delete,
    DeleteCas,
    DeleteTree,
}

impl KvVerbV1 {
    /// Parses the name of the operation in the client's request.
    pub fn parse(word: &str) -> Option<Self> {
        Some(match word {
            "set" => Self::Set,
            "cas" => Self::Cas,
            "lock" => Self::Lock,
            "unlock" => Self::Unlock,
            "get" => Self::Get,
            "get-or-empty" => Self::GetOrEmpty,
            "get-tree" => Self::GetTree,
            "check-index" => Self::CheckIndex,
            "check-session" => Self::CheckSession,
            "check-not-exists" => Self::CheckNotExists,
            "delete" => Self::Delete,
            "delete-cas" => Self::DeleteCas,
            "delete-tree" => Self::DeleteTree,
            _ => return None,
        })
    }

    /// Whether the operation changes something.
    pub fn is_write(self) -> bool {
        use KvVerbV1::{Cas, Delete, DeleteCas, DeleteTree, Lock, Set, Unlock};
        matches!(self, Set | Cas | Lock | Unlock | Delete | DeleteCas | DeleteTree)
    }
}

/// Operations on nodes, services and checks.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[expect(missing_docs, reason = "the verbs are the client's own words")]
pub enum CatalogVerbV1 {
    Get,
    Set,
    Cas,
    Delete,
    DeleteCas,
}

impl CatalogVerbV1 {
    /// Parses the name of the operation in the client's request.
    pub fn parse(word: &str) -> Option<Self> {
        Some(match word {
            "get" => Self::Get,
            "set" => Self::Set,
            "cas" => Self::Cas,
            "delete" => Self::Delete,
            "delete-cas" => Self::DeleteCas,
            _ => return None,
        })
    }
}

impl TxnOpV1 {
    /// Whether the operation changes something.
    pub fn is_write(&self) -> bool {
        match self {
            Self::Kv(op) => op.verb.is_write(),
            Self::Node(verb, _) | Self::Service(verb, _) | Self::Check(verb, _) => {
                *verb != CatalogVerbV1::Get
            }
        }
    }
}

/// Result of an operation. If the operation wrote a key, the key is returned without its value.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum TxnResultV1 {
    /// A key.
    Kv(Arc<KvV1>),
    /// A node.
    Node(Arc<NodeV1>),
    /// A service.
    Service(Arc<ServiceV1>),
    /// A check.
    Check(Arc<CheckV1>),
}

/// Error of one operation.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TxnErrorV1 {
    /// Position of the operation in the transaction, from 0.
    pub op_index: u32,
    /// Consul's error text.
    pub what: String,
}

impl TxnErrorV1 {
    /// Creates the error for a key that cannot be locked yet, because a lock-delay is active.
    pub fn lock_delay(op_index: usize, key: &[u8]) -> Self {
        let key = quote(&String::from_utf8_lossy(key));
        let op_index = u32::try_from(op_index).unwrap_or(u32::MAX);
        Self { op_index, what: format!("failed to lock key {key} due to lock delay") }
    }
}

/// Results of a transaction in order. If there are errors, nothing was changed.
pub type TxnOutcomeV1 = Result<Vec<TxnResultV1>, Vec<TxnErrorV1>>;

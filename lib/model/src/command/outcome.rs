//! Results of commands, and the reasons for rejecting them.

use serde::{Deserialize, Serialize};

use crate::appconfig::{AppOutcomeV1, AppRejectionV1};
use crate::etcd_auth::EtcdAuthErrorV1;
use crate::id::NodeId;
use crate::range::{RangeRejectionV1, RangeTxnOutcomeV1};
use crate::txn::TxnOutcomeV1;
use crate::undo::UndoReportV1;
use crate::znode::ZnodeOutcomeV1;

/// Result of applying a command, returned to the caller.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Outcome {
    /// The command was applied.
    Done,
    /// Whether the condition of the command was fulfilled. If not, nothing was changed.
    Bool(bool),
    /// The command was rejected and changed nothing.
    Rejected(Rejection),
    /// Results of a transaction. If there are errors, nothing was changed.
    Txn(TxnOutcomeV1),
    /// The changes that a command of the configuration centre made.
    AppConfig(Box<AppOutcomeV1>),
    /// Results of a transaction on ranges of keys.
    RangeTxn(Box<RangeTxnOutcomeV1>),
    /// Result of a command for znodes or a session of ZooKeeper.
    Znode(Box<ZnodeOutcomeV1>),
    /// What a command of undo has changed and skipped.
    Undo(Box<UndoReportV1>),
}

/// Reasons for rejecting a command. The error texts are Consul's, because clients match them.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum Rejection {
    /// A lock operation names a session that does not exist.
    #[error("raft apply failed: invalid session \"{0}\"")]
    InvalidSession(String),
    /// A lock operation names no session.
    #[error("raft apply failed: missing session")]
    MissingSession,
    /// The new session names a node that does not exist.
    #[error("apply failed: Missing node registration")]
    SessionNode,
    /// The new session names a check that does not exist.
    #[error("apply failed: Missing check '{0}' registration")]
    SessionCheck(String),
    /// The new session names a check that is critical.
    #[error("apply failed: Check '{0}' is in critical state")]
    SessionCheckCritical(String),
    /// A check names a service that is not on the node.
    #[error("failed inserting check on node \"{node}\": Missing service registration")]
    CheckService {
        /// Name of the node.
        node: String,
    },
    /// The node's name is already used by another node that is alive.
    #[error("failed inserting node: {0}")]
    Node(String),
    /// The write had already been sent before, and may have been applied at that time. Its outcome
    /// is no longer stored.
    #[error("outcome unknown: the request's origin was forgotten; read before you write again")]
    OutcomeUnknown,
    /// The process that sent the write has too many writes in progress.
    #[error("rate limit exceeded, try again later or against a different server")]
    TooManyOpen,
    /// Any other reason.
    #[error("{0}")]
    Other(String),
    /// The configuration centre rejected the request.
    #[error("{0}")]
    AppConfig(Box<AppRejectionV1>),
    /// A transaction on ranges of keys, or an operation on the history, was rejected.
    #[error("{0}")]
    Range(RangeRejectionV1),
    /// etcd's users and roles do not permit the request.
    #[error("{0}")]
    EtcdAuth(EtcdAuthErrorV1),
    /// The condition of [`Command::IfIndexV1`](super::Command::IfIndexV1) does not hold. The index is that
    /// of the rejected log entry, and can be the condition of a write that follows a new read.
    #[error("the object has changed since it was read; the current index is {0}")]
    Changed(crate::LogIndex),
}

impl Rejection {
    /// Creates the error for an agent whose node name now belongs to another node. The text is part
    /// of the replicated outcome and must not change.
    pub fn name_passed_on(name: &str, id: NodeId, holder: NodeId) -> Self {
        Self::Other(format!("Node name {name} belongs to node {holder} now, not to {id}"))
    }
}

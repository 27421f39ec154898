//! The operations on znodes and sessions, and their replies.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::{
    SessionErrorV1, SessionTicketV1, StepFailureV1, WriteOutcomeV1, ZnodeAclV1, ZnodeCallerV1,
    ZnodeErrorV1, ZnodeOutcomeV1, ZnodeStepV1,
};
use crate::id::{LogIndex, Name};
use crate::row::{ZnodeStatV1, ZnodeV1};
use crate::rpc::{Body, Op};

/// Body of [`Op::Znode`].
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum ZnodeOp {
    /// Creates a session. Returns [`ZnodeReply::Attached`].
    Open {
        /// The timeout, within [`SESSION_TIMEOUT_MS`](super::SESSION_TIMEOUT_MS).
        timeout_ms: u64,
        /// See [`password_hash`](super::password_hash).
        password_hash: [u8; 32],
    },
    /// Gives a session to a new connection, and renews it with this timeout. No write of an earlier
    /// connection is applied afterwards. Returns [`ZnodeReply::Attached`] or [`ZnodeReply::Lost`].
    Attach {
        /// Id of the session.
        id: u64,
        /// The new timeout.
        timeout_ms: u64,
        /// Must be that of the session.
        password_hash: [u8; 32],
    },
    /// Ends a session, and deletes its ephemeral znodes in the same log entry. Returns
    /// [`ZnodeReply::Closed`] or [`ZnodeReply::Lost`].
    Close(SessionTicketV1),
    /// Returns [`ZnodeReply::Written`] or [`ZnodeReply::Lost`].
    Write(ZnodeWrites),
    /// Follows `Request::consistency`, and never blocks. Returns [`ZnodeReply::Answers`].
    Read(ZnodeReads),
    /// Stores at most [`BATCH_MAX`](super::BATCH_MAX) znodes of a migration, each after its parent. No
    /// number of creations goes down. Needs `acl:write`. Returns [`ZnodeReply::Imported`].
    Import(Vec<ZnodeV1>),
    /// The writes of several connections with one token, together within the limits of one
    /// [`ZnodeOp::Write`]. Returns [`Body::Batch`], with the result of such an operation for each
    /// connection.
    Combined(Vec<ZnodeWrites>),
    /// Writes, and for each of them the reads that see the tree directly after it; at most
    /// [`BATCH_MAX`](super::BATCH_MAX) reads in all. Returns [`ZnodeReply::Mixed`] or
    /// [`ZnodeReply::Lost`].
    Mixed(ZnodeWrites, Vec<Vec<ZnodeRead>>),
}

/// Consecutive writes of one connection. Each becomes a log entry of its own.
///
/// A connection numbers its writes from 0, and a write uses up its number even if a step fails. Only
/// the next number is applied, so repeating the operation is harmless. A number must never stand for
/// two different writes: after an [`RpcError`], either send the same writes again or close the
/// connection.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct ZnodeWrites {
    /// The connection.
    pub session: SessionTicketV1,
    /// Number of the first write.
    pub first: u64,
    /// The identities of the connection.
    pub caller: ZnodeCallerV1,
    /// The steps of each of 1 to [`BATCH_MAX`](super::BATCH_MAX) writes. Only a `multi` has another
    /// number of steps than one.
    pub writes: Vec<Vec<ZnodeStepV1>>,
}

/// Reads that see the same state. Without any, and with `Consistency::Consistent`, this is `sync`:
/// later reads use the index of the reply as `not_before`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct ZnodeReads {
    /// The identities of the connection.
    pub caller: ZnodeCallerV1,
    /// A server that has not applied this index first catches up; 0 for none. If the leader has not
    /// reached it either, the error is [`Future`](crate::range::RangeRejectionV1::Future).
    pub not_before: LogIndex,
    /// At most [`BATCH_MAX`](super::BATCH_MAX) reads.
    pub reads: Vec<ZnodeRead>,
}

/// One read. Most name the path of a znode, and fail with [`ZnodeErrorV1::NoNode`] without it.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum ZnodeRead {
    /// Returns [`ZnodeAnswer::Stat`]. The ACL of the znode does not apply.
    Exists(Name),
    /// Returns [`ZnodeAnswer::Data`].
    Data(Name),
    /// Returns [`ZnodeAnswer::Children`].
    Children(Name),
    /// Returns [`ZnodeAnswer::Acl`], without hashes unless the caller may set the ACL.
    Acl(Name),
    /// Counts all descendants that the token may see. Returns [`ZnodeAnswer::Count`].
    Descendants(Name),
    /// Lists the ephemeral znodes of a session whose paths begin with this text. Returns
    /// [`ZnodeAnswer::Paths`].
    Ephemerals(u64, Name),
    /// Returns [`ZnodeAnswer::Totals`]. Needs `znode:read` for some path.
    Totals,
    /// Returns [`ZnodeAnswer::Page`], for the HTTP API. The ACLs of znodes do not apply to a token
    /// with `acl:write`, nor while ACLs are disabled.
    Browse {
        /// Path of the znode.
        path: Name,
        /// Only children with names above this one are listed.
        after: Name,
        /// Maximum number of children, up to [`PAGE_CHILDREN_MAX`](super::PAGE_CHILDREN_MAX).
        limit: u32,
    },
    /// Lists whole znodes, from the one after this path on, or from the root if it is empty. Needs
    /// `acl:write`. Returns [`ZnodeAnswer::Znodes`].
    Export(Name),
    /// Like `Exists`, if the ACL of the znode lets the caller read it.
    Stat(Name),
    /// Reads the children of each path with `true`, and the data of each other one. Returns an answer
    /// for each of at most [`STEPS_MAX`](super::STEPS_MAX) paths, all in one reply. It must be the
    /// only read of its operation.
    Together(Vec<(Name, bool)>),
}

/// Content of [`Body::Znode`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum ZnodeReply {
    /// The connection has the session. Its reads must not be before the index of this reply.
    Attached(SessionTicketV1),
    /// The session has ended.
    Closed,
    /// The outcomes of the first writes, at least one. Send the others again, with their numbers.
    Written(Vec<WriteOutcomeV1>),
    /// The connection must be closed.
    Lost(SessionErrorV1),
    /// The answers to the first reads, at least one unless there were none. They end after
    /// [`REPLY_BYTES`](super::REPLY_BYTES); send the other reads again.
    Answers(Vec<Result<ZnodeAnswer, ZnodeErrorV1>>),
    /// The znodes that were not imported.
    Imported(Vec<StepFailureV1>),
    /// Like `Written`, with the answers to the reads after each write. Only those after the last one
    /// can be missing.
    Mixed(Vec<(WriteOutcomeV1, Vec<Result<ZnodeAnswer, ZnodeErrorV1>>)>),
}

/// The answer to a [`ZnodeRead`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum ZnodeAnswer {
    /// The znode exists.
    Stat(ZnodeStatV1),
    /// The data of the znode.
    Data(Option<Bytes>, ZnodeStatV1),
    /// The names of the children that the token may see, sorted by their bytes.
    Children(Vec<Name>, ZnodeStatV1),
    /// The ACL of the znode.
    Acl(ZnodeAclV1, ZnodeStatV1),
    /// A number of znodes.
    Count(u64),
    /// Paths of znodes.
    Paths(Vec<Name>),
    /// Sizes of the namespace.
    Totals(ZnodeTotals),
    /// A znode with some of its children.
    Page(Box<ZnodePage>),
    /// Some znodes; none if there are no further ones.
    Znodes(Vec<ZnodeV1>),
}

/// Sizes of the tree of a namespace.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ZnodeTotals {
    /// Number of znodes, including the built-in ones.
    pub znodes: u64,
    /// Number of ephemeral znodes.
    pub ephemerals: u64,
    /// Size of the znodes in bytes, as the limit of the namespace counts it.
    pub bytes: u64,
    /// Number of sessions.
    pub sessions: u64,
}

/// A znode with some of its children.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ZnodePage {
    /// The znode. Its ACL has no hashes.
    pub znode: ZnodeV1,
    /// Whether data and ACL are left out, because the token may only read znodes below this one.
    pub is_data_hidden: bool,
    /// Names and stats of children, sorted by name.
    pub children: Vec<(Name, ZnodeStatV1)>,
    /// Whether further children follow.
    pub has_more: bool,
}

impl ZnodeOp {
    /// Whether the operation changes znodes or a session.
    pub fn is_write(&self) -> bool {
        !matches!(self, Self::Read(_))
    }
}

impl From<ZnodeOp> for Op {
    fn from(op: ZnodeOp) -> Self {
        Op::Znode(Box::new(op))
    }
}

impl From<ZnodeOutcomeV1> for ZnodeReply {
    fn from(outcome: ZnodeOutcomeV1) -> Self {
        match outcome {
            ZnodeOutcomeV1::Attached(ticket) => Self::Attached(ticket),
            ZnodeOutcomeV1::Closed => Self::Closed,
            ZnodeOutcomeV1::Written(outcome) => Self::Written(vec![outcome]),
            ZnodeOutcomeV1::Lost(loss) => Self::Lost(loss),
            ZnodeOutcomeV1::Imported(failures) => Self::Imported(failures),
        }
    }
}

impl From<ZnodeReply> for Body {
    fn from(reply: ZnodeReply) -> Self {
        Body::Znode(Box::new(reply))
    }
}

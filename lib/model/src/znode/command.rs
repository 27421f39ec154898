//! The command for znodes and sessions, the steps of a write, and their outcomes.

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

use super::{DATA_BYTES_MAX, TTL_MS, ZnodeAclV1, ZnodeCallerV1, is_valid_path};
use crate::id::{AclId, LogIndex, Name};
use crate::row::{ZnodeKindV1, ZnodeStatV1, ZnodeV1};

/// Body of [`Command::ZnodeV1`](crate::command::Command::ZnodeV1). [`ZnodeOp`](super::ZnodeOp)
/// describes what clients ask for.
#[expect(missing_docs, reason = "the operations describe the fields")]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum ZnodeCommandV1 {
    /// Create a session, and turn the history of znodes on.
    Open { timeout_ms: u64, password_hash: [u8; 32], owner: Option<AclId> },
    /// Give a session to a new connection.
    Attach { id: u64, timeout_ms: u64, password_hash: [u8; 32], owner: Option<AclId> },
    /// End a session, and delete its ephemeral znodes.
    Close(SessionTicketV1),
    /// Apply all steps or none, if `number` is that of the session's next write.
    Write { session: SessionTicketV1, number: u64, caller: ZnodeCallerV1, steps: Vec<ZnodeStepV1> },
    /// Delete containers and znodes with a TTL. Skips each one that has children, or whose data or
    /// children have changed after the index.
    Reap(Vec<(Name, LogIndex)>),
    /// Create or replace persistent znodes with their versions and times, whatever their ACLs say.
    Import(Vec<ZnodeV1>),
    /// Record the token with which a session must end.
    Bind(SessionTicketV1, SessionLoginV1),
}

/// The token with which a client holds ephemeral znodes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct SessionLoginV1 {
    /// Accessor id of the token.
    pub accessor: AclId,
    /// The [`password_hash`] of its secret, which changes with the password of a user.
    pub secret_hash: [u8; 32],
}

/// Identifies one connection of a session.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct SessionTicketV1 {
    /// Id of the session and of its lease. It is positive as a signed number, and never used again.
    pub id: u64,
    /// See [`ZnodeSessionV1::generation`](crate::row::ZnodeSessionV1::generation).
    pub generation: u64,
}

/// Returns the SHA-256 of a session's password. The agent chooses the password at random, and
/// servers never see it.
pub fn password_hash(password: &[u8]) -> [u8; 32] {
    Sha256::digest(password).into()
}

/// A step of a write. A `version` of -1 matches every version. Servers check paths and limits.
#[expect(missing_docs, reason = "the line above each variant says what its fields are")]
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum ZnodeStepV1 {
    /// Creates a znode. Returns [`ZnodeResultV1::Created`].
    Create(ZnodeCreateV1),
    /// Deletes a znode without children. Returns [`ZnodeResultV1::Done`].
    Delete { path: Name, version: i32 },
    /// Replaces the data. Returns [`ZnodeResultV1::Changed`].
    SetData { path: Name, data: Option<Bytes>, version: i32 },
    /// Replaces the ACL; `version` is that of the ACL. Returns [`ZnodeResultV1::Changed`].
    SetAcl { path: Name, acl: ZnodeAclV1, version: i32 },
    /// Requires that a znode exists with this version. Returns [`ZnodeResultV1::Done`].
    Check { path: Name, version: i32 },
    /// Fails. It stands for an invalid or forbidden step, whose error counts only if the steps before
    /// it succeed.
    Fail(ZnodeErrorV1),
}

/// A znode to create.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct ZnodeCreateV1 {
    /// The path, without the number of a sequential znode.
    pub path: Name,
    /// The data.
    pub data: Option<Bytes>,
    /// The ACL.
    pub acl: ZnodeAclV1,
    /// The kind. An ephemeral znode always belongs to the writing session, whatever id this has.
    pub kind: ZnodeKindV1,
    /// Whether to append the parent's number of creations to the path, in ten digits.
    pub is_sequential: bool,
}

impl ZnodeStepV1 {
    /// Returns the path that the step names.
    pub fn path(&self) -> Option<&Name> {
        match self {
            Self::Create(ZnodeCreateV1 { path, .. })
            | Self::Delete { path, .. }
            | Self::SetData { path, .. }
            | Self::SetAcl { path, .. }
            | Self::Check { path, .. } => Some(path),
            Self::Fail(_) => None,
        }
    }

    /// Whether the step can make the state larger.
    pub fn adds_data(&self) -> bool {
        matches!(self, Self::Create(_) | Self::SetData { .. } | Self::SetAcl { .. })
    }

    /// Checks everything that needs no state.
    pub fn validate(&self) -> Result<(), ZnodeErrorV1> {
        let (data, acl, kind, is_sequential) = match self {
            Self::Create(new) => (new.data.as_ref(), Some(&new.acl), new.kind, new.is_sequential),
            Self::SetData { data, .. } => (data.as_ref(), None, ZnodeKindV1::Persistent, false),
            Self::SetAcl { acl, .. } => (None, Some(acl), ZnodeKindV1::Persistent, false),
            _ => (None, None, ZnodeKindV1::Persistent, false),
        };
        if self.path().is_some_and(|path| !is_valid_path(path, is_sequential))
            || data.is_some_and(|data| data.len() > DATA_BYTES_MAX)
            || matches!(kind, ZnodeKindV1::Ttl(ttl_ms) if !TTL_MS.contains(&ttl_ms))
        {
            return Err(ZnodeErrorV1::BadArguments);
        }
        match acl.is_none_or(ZnodeAclV1::is_within_limits) {
            true => Ok(()),
            false => Err(ZnodeErrorV1::InvalidAcl),
        }
    }
}

/// Content of [`Outcome::Znode`](crate::command::Outcome::Znode).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum ZnodeOutcomeV1 {
    /// A session was opened or attached.
    Attached(SessionTicketV1),
    /// A session was closed.
    Closed,
    /// A write has used up its number.
    Written(WriteOutcomeV1),
    /// Nothing was changed.
    Lost(SessionErrorV1),
    /// All znodes were imported, except these.
    Imported(Vec<StepFailureV1>),
}

/// The outcome of one write.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct WriteOutcomeV1 {
    /// The revision after the write. If the write has changed something, this is its own zxid.
    pub revision: LogIndex,
    /// The result of each step, or the first step that failed.
    pub results: Result<Vec<ZnodeResultV1>, StepFailureV1>,
}

/// The result of a step. A stat is the one directly after that step.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum ZnodeResultV1 {
    /// The path of the new znode, with its number if it is sequential, and its stat.
    Created(Name, ZnodeStatV1),
    /// The data or the ACL was set.
    Changed(ZnodeStatV1),
    /// The step has no result.
    Done,
}

/// The step because of which a write has changed nothing.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct StepFailureV1 {
    /// Position of the step, from 0.
    pub position: u32,
    /// The reason.
    pub error: ZnodeErrorV1,
}

/// Why a connection can no longer use its session, and must be closed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum SessionErrorV1 {
    /// The session does not exist, or the password is wrong.
    Expired,
    /// Another connection has attached the session.
    Moved,
    /// The write does not have the next number. An earlier attempt may have been applied.
    OutOfOrder,
}

/// The errors of steps and reads, with ZooKeeper's names.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize, thiserror::Error)]
pub enum ZnodeErrorV1 {
    /// Also for the deletion of a built-in znode, and for sizes beyond the limits.
    #[error("invalid path or argument")]
    BadArguments,
    /// The znode does not exist, or the parent of a new one.
    #[error("the znode does not exist")]
    NoNode,
    /// The token or the ACL of the znode does not allow it.
    #[error("permission denied")]
    NoAuth,
    /// The znode has another version.
    #[error("the znode has another version")]
    BadVersion,
    /// The parent is ephemeral.
    #[error("ephemeral znodes cannot have children")]
    NoChildrenForEphemerals,
    /// The znode exists already.
    #[error("the znode exists already")]
    NodeExists,
    /// The znode has children.
    #[error("the znode has children")]
    NotEmpty,
    /// The ACL is empty, too large or malformed.
    #[error("invalid ACL")]
    InvalidAcl,
    /// The namespace has reached its limit, the disks are nearly full, or no reply could hold a list.
    #[error("a limit is exceeded")]
    QuotaExceeded,
}

impl ZnodeErrorV1 {
    /// Returns the code in ZooKeeper's protocol.
    pub fn code(self) -> i32 {
        match self {
            Self::BadArguments => -8,
            Self::NoNode => -101,
            Self::NoAuth => -102,
            Self::BadVersion => -103,
            Self::NoChildrenForEphemerals => -108,
            Self::NodeExists => -110,
            Self::NotEmpty => -111,
            Self::InvalidAcl => -114,
            Self::QuotaExceeded => -125,
        }
    }
}

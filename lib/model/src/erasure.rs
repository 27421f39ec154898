//! How an agent finds out which of the values on its disk were erased.
//!
//! The agent names the values that it has, and a server says which of them to drop. So the reply has no
//! names of keys or files, and the request needs no token.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::row::AppFileIdV1;
use crate::rpc::{Body, RpcError};
use crate::undo::UndoReply;
use crate::{LogIndex, Name};

/// Maximum number of values in one [`ErasureCheck`].
pub const CHECKED_VALUES_MAX: usize = 1_000;

/// Body of [`UndoOp::Erasures`](crate::undo::UndoOp::Erasures). Without values, it only asks for the last erasure.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct ErasureCheck {
    /// The last erasure that the agent has carried out. Only later ones count.
    pub handled: LogIndex,
    /// The values that the agent has.
    pub values: Vec<ValueId>,
}

/// Identifies one value of a key, or the content of one release.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct ValueId {
    /// The namespace of the key or file.
    pub namespace: Name,
    /// The key or the release.
    pub source: ValueSource,
    /// The index of the log entry that has written the value.
    pub index: LogIndex,
}

/// The row that a value is from.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum ValueSource {
    /// A key.
    Key(Bytes),
    /// The release of a file with this number.
    Release(AppFileIdV1, u64),
}

/// The reply to an [`ErasureCheck`].
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ErasureVerdicts {
    /// The index of the last erasure; 0 if there was none.
    pub last: LogIndex,
    /// For each value of the request, whether it was erased.
    pub are_erased: Vec<bool>,
}

impl TryFrom<Body> for ErasureVerdicts {
    type Error = RpcError;

    fn try_from(body: Body) -> Result<Self, RpcError> {
        match UndoReply::try_from(body) {
            Ok(UndoReply::Erasures(verdicts)) => Ok(verdicts),
            _ => Err(RpcError::unexpected_reply()),
        }
    }
}

//! The command and the operations for traffic rules.

use serde::{Deserialize, Serialize};

use crate::id::{LogIndex, Name};
use crate::row::TrafficRulesV1;
use crate::rpc::Op;

/// Body of [`Command::TrafficV1`](crate::command::Command::TrafficV1). With an index, it has an
/// effect only if the stored rules have this modify index; 0 stands for no rules. The outcome says
/// whether this condition held.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum TrafficCommandV1 {
    /// Create or replace the rules of a service.
    Put(TrafficRulesV1, Option<LogIndex>),
    /// Delete the rules of the service with this name.
    Delete(Name, Option<LogIndex>),
}

impl TrafficCommandV1 {
    /// Maximum size of all encoded rules of a namespace, in bytes. Agents read them as one list.
    /// Applying the command depends on this number, so it must never change.
    pub const NAMESPACE_BYTES_MAX: usize = 2 << 20;

    /// Returns the name of the service.
    pub fn service(&self) -> &Name {
        match self {
            Self::Put(TrafficRulesV1 { service, .. }, _) | Self::Delete(service, _) => service,
        }
    }
}

/// Body of [`Op::Traffic`].
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum TrafficOp {
    /// Lists the rules of all services that the token may read.
    List,
    /// Reads the rules of the service with this name.
    Read(Name),
    /// Changes the rules of a service.
    Write(TrafficCommandV1),
    /// Borrows tokens for the global limits of the service with this name from the leader's memory.
    /// Has at most [`QuotaRequest::BATCH_MAX`] requests.
    Borrow(Name, Vec<QuotaRequest>),
}

impl From<TrafficOp> for Op {
    fn from(op: TrafficOp) -> Self {
        Op::Traffic(Box::new(op))
    }
}

/// An agent's message to the leader about one bucket of a global limit.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct QuotaRequest {
    /// Name of the limit.
    pub limit: Name,
    /// Identifies the bucket within the limit. It is a hash, so labels do not leave their agent.
    pub bucket: u64,
    /// Number of calls that the agent has allowed without tokens, because the bucket had some.
    pub owed: u32,
    /// Number of calls that the agent has allowed without tokens, because the leader was late.
    pub bridged: u32,
    /// Number of tokens that the agent asks for.
    pub wanted: u32,
    /// The level that the agent assumes without `owed`, in thousandths of a token. A new
    /// leader begins with it.
    pub assumed_level: i64,
}

impl QuotaRequest {
    /// Maximum number of requests in one operation.
    pub const BATCH_MAX: usize = 4_096;
}

/// The leader's answer to a [`QuotaRequest`].
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct QuotaGrant {
    /// Number of tokens that now belong to the agent.
    pub tokens: u32,
    /// The rest in the bucket, in thousandths of a token. Negative while it has debts.
    pub level: i64,
}

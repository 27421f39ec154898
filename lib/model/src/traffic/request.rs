//! The command and the operations for traffic rules.

use std::collections::HashMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::remote::{AclDomain, CatalogPart, RemoteRead};
use crate::id::{LogIndex, Name};
use crate::row::{DatacenterDrainV1, TrafficRulesV1, TrafficRulesV2};
use crate::rpc::{Body, Op, RpcError};

/// Body of [`Command::TrafficV1`](crate::command::Command::TrafficV1). With an index, it has an
/// effect only if the stored rules have this modify index; 0 stands for no rules. The outcome says
/// whether this condition held.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum TrafficCommandV1 {
    /// Create or replace the rules of a service.
    Put(TrafficRulesV1, Option<LogIndex>),
    /// Delete the rules of the service with this name.
    Delete(Name, Option<LogIndex>),
    /// Like `Put`. The leader proposes a `Put` instead if the rules are not regional.
    PutV2(TrafficRulesV2, Option<LogIndex>),
    /// Begin the drain of this datacenter, or end it.
    Drain(Option<DatacenterDrainV1>),
}

impl TrafficCommandV1 {
    /// Maximum size of all encoded rules of a namespace, in bytes. Agents read them as one list.
    /// Applying the command depends on this number, so it must never change.
    pub const NAMESPACE_BYTES_MAX: usize = 2 << 20;

    /// Returns the name of the service; `None` for a drain.
    pub fn service(&self) -> Option<&Name> {
        match self {
            Self::Put(TrafficRulesV1 { service, .. }, _)
            | Self::PutV2(TrafficRulesV2 { service, .. }, _)
            | Self::Delete(service, _) => Some(service),
            Self::Drain(_) => None,
        }
    }
}

/// Body of [`Op::Traffic`].
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum TrafficOp {
    /// Lists the local parts of the rules of all services that the token may read.
    List,
    /// Reads the local part of the rules of the service with this name.
    Read(Name),
    /// Changes the rules of a service.
    Write(TrafficCommandV1),
    /// Borrows tokens for the global limits of the service with this name from the leader's memory.
    /// Has at most [`QuotaRequest::BATCH_MAX`] requests.
    Borrow(Name, Vec<QuotaRequest>),
    /// Reads a [`RuleList`] for the service with this name, or for all that the token may read.
    Rules(Option<Name>),
    /// Reads a [`RuleList`] that has only the drain. Needs no token.
    Drain,
    /// Reads a service in another datacenter.
    Remote(RemoteRead),
    /// Reads without a token, for a server of another datacenter that filters the reply for its callers. It
    /// is refused unless both have this domain.
    ForServer(AclDomain, CatalogPart),
}

/// The traffic rules of a namespace, and the drain of the datacenter.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RuleList {
    /// The local parts of all rules, sorted by the lower-case name of the service.
    pub local: Vec<Arc<TrafficRulesV1>>,
    /// Those of the rules that are regional.
    pub regional: Vec<Arc<TrafficRulesV2>>,
    /// `None` unless the datacenter is drained.
    pub drain: Option<Arc<DatacenterDrainV1>>,
}

impl RuleList {
    /// Reads the reply to any read of rules.
    pub fn of(body: &Body) -> Result<Self, RpcError> {
        match body {
            Body::RuleList(list) => Ok(Self::clone(list)),
            Body::TrafficRules(local) => Ok(Self { local: local.clone(), ..Self::default() }),
            _ => Err(RpcError::unexpected_reply()),
        }
    }

    /// Returns the local part and the whole of each service's rules.
    pub fn rules(&self) -> impl Iterator<Item = (&Arc<TrafficRulesV1>, Arc<TrafficRulesV2>)> {
        let mut regional: HashMap<_, _> =
            self.regional.iter().map(|row| (&row.service, Arc::clone(row))).collect();
        self.local.iter().map(move |local| {
            let whole = regional.remove(&local.service);
            (local, whole.unwrap_or_else(|| Arc::new((&**local).into())))
        })
    }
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

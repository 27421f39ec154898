//! What an agent tells the leader about a removal or a drain on its node: who has asked for it, and why.

use std::net::IpAddr;

use serde::{Deserialize, Serialize};

use super::maintenance::check_id;
use crate::rpc::Op;
use crate::timeline::CauseV1;
use crate::{AclId, Name};

/// Body of [`Op::AgentAction`]. The agent has done this already.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct AgentAction {
    /// What it has done.
    pub kind: AgentActionKind,
    /// The id of the service or the check. Empty for a drain of the node.
    pub id: Name,
    /// One of [`CauseV1::OF_AGENTS`].
    pub cause: CauseV1,
    /// The accessor id of the client's token.
    pub accessor: Option<AclId>,
    /// The client's address.
    pub client: Option<IpAddr>,
    /// The id of the client's request in the logs.
    pub trace_id: u64,
}

/// What an agent has done.
#[expect(missing_docs, reason = "the names say it")]
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum AgentActionKind {
    DeregisterService,
    DeregisterCheck,
    BeginDrain,
    EndDrain,
}

impl AgentAction {
    /// Whether this write of the agent brings the action into the catalog.
    pub fn explains(&self, write: &Op) -> bool {
        use AgentActionKind::{BeginDrain, DeregisterCheck, DeregisterService, EndDrain};

        match (self.kind, write) {
            (DeregisterService, Op::Deregister { service_id: Some(id), .. })
            | (DeregisterCheck, Op::Deregister { check_id: Some(id), .. }) => *id == self.id,
            (EndDrain, Op::Deregister { check_id: Some(id), .. }) => **id == check_id(&self.id),
            (BeginDrain, Op::Register(registration)) => {
                let id = check_id(&self.id);
                registration.checks.iter().any(|check| *check.id == id)
            }
            _ => false,
        }
    }
}

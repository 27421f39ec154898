//! Statements: what agents tell the catalog about the instances of their clients.
//!
//! An agent that has no leader accepts changes itself, and states them later. Each statement says how
//! old it is, so the catalog can ignore one that another change has overtaken.

use serde::{Deserialize, Serialize};

use super::{CatalogInstance, InstanceChangeV1, InstanceLeaseV1, owners};
use crate::id::{AclId, LogIndex, Name};
use crate::row::{ClientKindV1, InstanceKeyV1, RegistrationSubjectV1};

/// Body of [`Command::InstancesV2`](crate::command::Command::InstancesV2). Each statement is applied
/// or skipped by itself.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct InstanceCommandV2 {
    /// See [`InstanceCommandV1::kind`](super::InstanceCommandV1::kind).
    pub kind: Option<ClientKindV1>,
    /// The token that owns the leases that the statements store.
    pub accessor: Option<AclId>,
    /// The statements, in order.
    pub statements: Vec<InstanceStatementV1>,
}

/// One thing that an agent says about the instances of a service.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct InstanceStatementV1 {
    /// Name of the service. If it is empty, a removal whose object is missing is not remembered.
    pub service: Name,
    /// What the agent says.
    pub content: StatementContentV1,
    /// The agent's node, if it hears the client and will speak for it during an outage.
    pub owner: Option<Name>,
    /// How long ago the agent has accepted the change, in milliseconds. An age needs no agreement
    /// between clocks. `None` if the client still waits: the change is then the latest one.
    pub age_ms: Option<u64>,
}

/// Content of an [`InstanceStatementV1`].
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum StatementContentV1 {
    /// A change that the client or an operator has made.
    Change(InstanceChangeV1),
    /// The owner hears the client of the lease with this id.
    Heard(u64),
    /// Removes an instance if it has a lease. Its client had moved it to a new connection, and has
    /// closed that one before the catalog learnt of the move.
    RemoveLeased(InstanceKeyV1),
    /// The owner has not heard the client of the lease with this id for a whole TTL. It changes no row,
    /// but a new leader need not wait for this client any longer. Its age is the length of the silence,
    /// if that has begun during an outage.
    Unheard(u64),
}

/// A registration as the catalog has it. Its owners get it with their statements, and after changes
/// that others have made.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CatalogRegistration {
    /// Name of the service.
    pub service: Name,
    /// The registration.
    pub subject: RegistrationSubjectV1,
    /// Index of its latest change; 0 if that is not known.
    pub index: LogIndex,
    /// Its lease, if that exists.
    pub lease: Option<InstanceLeaseV1>,
    /// Its instances. None if it has ended.
    pub instances: Vec<CatalogInstance>,
}

impl InstanceStatementV1 {
    /// Creates the statement of a change whose client waits for the result.
    pub fn new(service: Name, change: InstanceChangeV1) -> Self {
        Self { service, content: StatementContentV1::Change(change), owner: None, age_ms: None }
    }

    /// Returns the change, if the statement is one.
    pub fn change(&self) -> Option<&InstanceChangeV1> {
        match &self.content {
            StatementContentV1::Change(change) => Some(change),
            StatementContentV1::Heard(_)
            | StatementContentV1::RemoveLeased(_)
            | StatementContentV1::Unheard(_) => None,
        }
    }

    /// Returns the id of the lease whose instances the statement registers or hears.
    pub fn lease_id(&self) -> Option<u64> {
        match &self.content {
            StatementContentV1::Change(InstanceChangeV1::Register(new)) => {
                new.lease.filter(|_| !new.instances.is_empty()).map(|lease| lease.id)
            }
            StatementContentV1::Heard(id) => Some(*id),
            StatementContentV1::Change(_)
            | StatementContentV1::RemoveLeased(_)
            | StatementContentV1::Unheard(_) => None,
        }
    }

    /// Fails if the statement must not be proposed. The error is for the client.
    pub fn check(&self) -> Result<(), String> {
        if self.owner.as_ref().is_some_and(|owner| !owners::is_valid(owner)) {
            return Err(
                "this name of a node cannot be stored as the owner of an instance".to_owned()
            );
        }
        self.change().map_or(Ok(()), InstanceChangeV1::check)
    }

    /// Whether the statement can only make the state smaller, apart from the version of its registration.
    pub fn only_removes(&self) -> bool {
        match &self.content {
            StatementContentV1::Change(change) => change.only_removes(),
            StatementContentV1::Heard(_) => false,
            StatementContentV1::RemoveLeased(_) | StatementContentV1::Unheard(_) => true,
        }
    }
}

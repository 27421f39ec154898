//! The row of a catalog lease.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::id::{AclId, LeaseId, LogIndex, Name};

/// A catalog lease: services and checks of a program that has no agent. They are deregistered when
/// the lease ends. The lease ends when the program revokes it or does not renew it in time.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LeaseV1 {
    /// Id of the lease, created by the leader.
    pub id: LeaseId,
    /// Time to live in milliseconds. It is 0 if the lease has already ended. The row of an ended
    /// lease remains until the sessions on its node have ended.
    pub ttl_ms: u64,
    /// Accessor id of the token that created the lease. `None` if ACLs were disabled.
    pub owner: Option<AclId>,
    /// Name of the node on which the services and checks are registered.
    pub node: Name,
    /// Whether the node was created for a lease. Such a node is removed with its last lease, if
    /// nothing else is on it.
    pub owns_node: bool,
    /// Ids, in lower case, of the services that are deregistered when the lease ends.
    pub services: BTreeSet<Name>,
    /// Ids, in lower case, of the checks that are deregistered when the lease ends. Does not
    /// include the checks of `services`, which are removed with their service.
    pub checks: BTreeSet<Name>,
    /// Index of the log entry that created the lease. Set when the command is applied.
    pub create_index: LogIndex,
    /// Index of the log entry that last changed the lease. Set when the command is applied.
    pub modify_index: LogIndex,
}

impl LeaseV1 {
    /// Whether no service or check belongs to the lease any more.
    pub fn is_empty(&self) -> bool {
        self.services.is_empty() && self.checks.is_empty()
    }
}

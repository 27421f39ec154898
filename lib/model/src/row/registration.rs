//! The row that orders the changes of a registration, and names the agents that hear its client.

use serde::{Deserialize, Serialize};

use super::{InstanceKeyV1, LeaseKeyV1};
use crate::id::{LogIndex, Name};

/// Identifies a registration within its service.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum RegistrationSubjectV1 {
    /// One instance that needs no heartbeats, or the removal of any one instance.
    Instance(InstanceKeyV1),
    /// All instances that a lease has of the service.
    Lease(LeaseKeyV1),
}

/// The version of a registration. It outlasts the instances for some time, so that an older change
/// that arrives late cannot bring them back.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RegistrationVersionV1 {
    /// Name of the service.
    pub service: Name,
    /// The registration. The key of an instance is in lower case.
    pub subject: RegistrationSubjectV1,
    /// When an agent has accepted the latest change from the client, in Unix milliseconds.
    pub accepted_ms: u64,
    /// The nodes whose agents have had the client's heartbeats or its connection, the earliest first.
    pub owners: Vec<Name>,
    /// The owner that has made the latest change of the rows, and need not be told of it.
    pub writer: Option<Name>,
    /// Cluster time in milliseconds at which the row is removed. `None` while it has instances.
    pub until_ms: Option<u64>,
    /// Index of the log entry that last changed this row or the rows of the instances.
    pub modify_index: LogIndex,
}

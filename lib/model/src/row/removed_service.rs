//! The row of a service that was deregistered everywhere.

use serde::{Deserialize, Serialize};

use crate::id::{LogIndex, Name, NodeId};

/// A service that a client has deregistered everywhere. If the agent of its node registers the
/// service again, the servers refuse the registration, and the agent removes the service from its
/// own list. This also works if the agent was offline for a long time.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RemovedServiceV1 {
    /// Id of the node whose agent had registered the service.
    pub node_id: NodeId,
    /// Id of the service, in lower case.
    pub service_id: Name,
    /// Index of the log entry that removed the service. Set when the command is applied.
    pub create_index: LogIndex,
}

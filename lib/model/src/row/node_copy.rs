//! The rows that connect agents with namespaces other than `default`.

use serde::{Deserialize, Serialize};

use crate::id::{LogIndex, Name};

/// Marks a node of a namespace as the [copy](crate::catalog::node_copy) of an agent's node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeCopyV1 {
    /// Name of the node, in lower case.
    pub node: Name,
    /// Index of the log entry that has made the copy.
    pub create_index: LogIndex,
}

/// Records that a namespace was deleted. Agents need this proof before they drop its services, because
/// servers that wait for a restore lack the namespace too.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeletedNamespaceV1 {
    /// Name of the namespace.
    pub name: Name,
    /// Index of the log entry that has deleted it.
    pub delete_index: LogIndex,
}

//! The command that creates, changes and deletes namespaces.

use serde::{Deserialize, Serialize};

use super::AclKeyV1;
use crate::id::Name;
use crate::row::NameMap;

/// Body of [`Command::NamespaceV1`](super::Command::NamespaceV1). It names its namespace itself; that
/// of the log entry is ignored. The outcome says whether the condition of the command held.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum NamespaceCommandV1 {
    /// Create a namespace, on the condition that it does not exist.
    Create(NamespaceSettingsV1),
    /// Create a namespace, or change the existing one.
    Put(NamespaceSettingsV1),
    /// Delete a namespace with all its data, on the condition that it exists and is not `default`.
    Delete(Name),
    /// Delete a namespace other than `default`, and these objects of access control, as one entry of undo. The
    /// condition is that any of them exists.
    DeleteTeam(Name, Vec<AclKeyV1>),
}

/// The settings of a namespace. A limit that is `None` keeps its value, so that clients
/// which know only Consul's fields do not reset it.
#[expect(missing_docs, reason = "see `NamespaceV1` and `NamespaceLimitsV1`")]
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct NamespaceSettingsV1 {
    pub name: Name,
    pub description: Name,
    pub meta: NameMap,
    pub appconfig_bytes_max: Option<u64>,
    pub appconfig_file_bytes_max: Option<u64>,
}

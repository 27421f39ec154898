//! The contents of a cluster, in a form that does not depend on where they were read.

use std::collections::BTreeMap;

use serde_json::Value;

use crate::fields::text;

/// Node metadata that marks a mirror. Its value is the name of the original node.
pub(crate) const MIRROR_MARK: &str = "muster-mirror-of";
/// Node metadata that marks the copy of an external node.
pub(crate) const COPY_MARK: &str = "muster-copied-from";
/// Node metadata that marks the mirror of instances of Eureka or Nacos. Its value names the source.
pub(crate) const SOURCE_MARK: &str = "muster-mirror-from";

/// Keys by their names.
pub(crate) type KeyInventory = BTreeMap<String, KeyContent>;
/// Objects by their kind and by what identifies them in both clusters, usually the name.
pub(crate) type ObjectInventory = BTreeMap<(ObjectType, String), MigratedObject>;
/// Nodes by their names in lower case.
pub(crate) type NodeInventory = BTreeMap<String, CatalogNode>;

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct KeyContent {
    pub(crate) flags: u64,
    pub(crate) value: Vec<u8>,
    /// Id of the session that holds the key.
    pub(crate) session: Option<String>,
}

impl KeyContent {
    /// Compares what can be copied.
    pub(crate) fn same_as(&self, other: &Self) -> bool {
        self.flags == other.flags && self.value == other.value
    }
}

/// Kinds of objects. An object refers only to those of its own kind and of earlier kinds.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum ObjectType {
    Policy,
    Role,
    Token,
    AuthMethod,
    BindingRule,
    ConfigEntry,
    Query,
}

impl ObjectType {
    /// Returns the words for the object with this name, for messages.
    pub(crate) fn describe(self, name: &str) -> String {
        let kind = match self {
            Self::Policy => "policy",
            Self::Role => "role",
            Self::Token => "token",
            Self::AuthMethod => "auth method",
            Self::BindingRule => "binding rule",
            Self::ConfigEntry => "config entry",
            Self::Query => "prepared query",
        };
        format!("{kind} \"{name}\"")
    }
}

#[derive(Debug, Clone, PartialEq)]
pub(crate) struct MigratedObject {
    /// The last part of the object's path in its own cluster.
    pub(crate) id: String,
    /// Body of the request that creates the object in any cluster.
    pub(crate) body: Value,
}

/// A node with its services and checks, each as the body of a registration, without empty fields.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct CatalogNode {
    pub(crate) owner: NodeOwner,
    /// `ID`, `Node`, `Address`, `TaggedAddresses` and `Meta`.
    pub(crate) row: Value,
    /// Services by id, without the service `consul` of a server.
    pub(crate) services: BTreeMap<String, Value>,
    pub(crate) checks: BTreeMap<String, Value>,
}

impl CatalogNode {
    pub(crate) fn name(&self) -> &str {
        text(&self.row, "Node")
    }
}

/// Says who maintains a node in the catalog.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum NodeOwner {
    Server,
    Client,
    /// Registered through the catalog's API, without an agent.
    External,
    /// Copied from an external node by a migration.
    Copy,
    /// Stands for a node of the other cluster while `-follow` runs.
    Mirror,
}

impl NodeOwner {
    /// Whether a migration has made the node. It changes no other nodes.
    pub(crate) fn is_managed(self) -> bool {
        matches!(self, Self::Copy | Self::Mirror)
    }
}

/// Something that is not copied.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct SkippedItem {
    pub(crate) what: String,
    pub(crate) why: String,
    /// True if the user has to act. False for what no migration can copy, such as a session.
    pub(crate) is_error: bool,
}

impl SkippedItem {
    pub(crate) fn note(what: impl Into<String>, why: impl Into<String>) -> Self {
        Self { what: what.into(), why: why.into(), is_error: false }
    }

    pub(crate) fn error(what: impl Into<String>, why: impl Into<String>) -> Self {
        Self { what: what.into(), why: why.into(), is_error: true }
    }

    pub(crate) fn line(&self) -> String {
        let verdict = if self.is_error { "cannot copy" } else { "not copied:" };
        format!("{verdict} {}: {}", self.what, self.why)
    }
}

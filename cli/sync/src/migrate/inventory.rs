//! The contents of a cluster, in a form that does not depend on where they were read.

use std::collections::BTreeMap;

use model::text::date::parse_rfc3339;
use serde_json::Value;

use crate::fields::text;

/// Node metadata that marks a mirror. Its value is the name of the original node.
pub(crate) const MIRROR_MARK: &str = "muster-mirror-of";
/// Node metadata that marks the copy of an external node.
pub(crate) const COPY_MARK: &str = "muster-copied-from";
/// Node metadata that marks the mirror of instances of Eureka or Nacos. Its value names the source.
pub(crate) const SOURCE_MARK: &str = "muster-mirror-from";

/// Name of the settings of autopilot.
pub(crate) const AUTOPILOT: &str = "autopilot";
/// Name of the settings of the certificate authority.
pub(crate) const AUTHORITY: &str = "the certificate authority";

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

/// A part of the keys that one request reads.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum KeyRange {
    /// The keys that begin with this text.
    Prefix(String),
    Single(String),
}

impl KeyRange {
    pub(crate) const ALL: Self = Self::Prefix(String::new());

    /// Returns the entries of a map that lie in this range.
    pub(crate) fn of<'a, T>(
        &'a self,
        keys: &'a BTreeMap<String, T>,
    ) -> impl Iterator<Item = (&'a String, &'a T)> {
        let (Self::Prefix(first) | Self::Single(first)) = self;
        keys.range(first.clone()..).take_while(move |(name, _)| match self {
            Self::Prefix(prefix) => name.starts_with(prefix),
            Self::Single(single) => *name == single,
        })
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
    /// Stored settings, which exist in every cluster: [`AUTOPILOT`] and [`AUTHORITY`].
    Settings,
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
            Self::Settings => return format!("the settings of {name}"),
        };
        format!("{kind} \"{name}\"")
    }

    /// Whether a cluster has such objects only if it uses ACLs.
    pub(crate) fn needs_acls(self) -> bool {
        self <= Self::BindingRule
    }
}

#[derive(Debug, Clone, PartialEq)]
pub(crate) struct MigratedObject {
    /// The last part of the object's path in its own cluster.
    pub(crate) id: String,
    /// Body of the request that creates the object in any cluster.
    pub(crate) body: Value,
}

impl MigratedObject {
    /// Whether the primary datacenter owns the object, so that the others only have replicas.
    pub(crate) fn is_global(&self, kind: ObjectType) -> bool {
        match kind {
            ObjectType::Policy | ObjectType::Role | ObjectType::ConfigEntry => true,
            ObjectType::Token => self.body["Local"] != true,
            _ => false,
        }
    }
}

/// Returns the time at which a token expires, in milliseconds since 1970.
pub(crate) fn expiry_ms(token: &Value) -> Option<u64> {
    u64::try_from(parse_rfc3339(text(token, "ExpirationTime"))?).ok()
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

/// Something that is not copied, or not as it is.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct SkippedItem {
    pub(crate) verdict: CopyVerdict,
    pub(crate) what: String,
    pub(crate) why: String,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum CopyVerdict {
    /// The copy differs from the original.
    Changed,
    /// No migration can copy such a thing, for example a session.
    LeftOut,
    /// The user has to act.
    Refused,
}

impl SkippedItem {
    pub(crate) fn changed(what: impl Into<String>, why: impl Into<String>) -> Self {
        Self { verdict: CopyVerdict::Changed, what: what.into(), why: why.into() }
    }

    pub(crate) fn note(what: impl Into<String>, why: impl Into<String>) -> Self {
        Self { verdict: CopyVerdict::LeftOut, what: what.into(), why: why.into() }
    }

    pub(crate) fn error(what: impl Into<String>, why: impl Into<String>) -> Self {
        Self { verdict: CopyVerdict::Refused, what: what.into(), why: why.into() }
    }

    pub(crate) fn is_error(&self) -> bool {
        self.verdict == CopyVerdict::Refused
    }

    pub(crate) fn line(&self) -> String {
        let verdict = match self.verdict {
            CopyVerdict::Changed => "changed:",
            CopyVerdict::LeftOut => "not copied:",
            CopyVerdict::Refused => "cannot copy",
        };
        format!("{verdict} {}: {}", self.what, self.why)
    }
}

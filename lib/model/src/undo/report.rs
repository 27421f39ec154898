//! What a command of undo has changed and skipped. Released types never change.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

/// The outcome of a command of undo, or the preview of it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct UndoReportV1 {
    /// The numbers of all objects, sorted by kind and effect.
    pub counts: Vec<UndoCountV1>,
    /// The first objects that change.
    pub changed: Vec<UndoItemV1>,
    /// The objects that are skipped, up to a limit.
    pub skipped: Vec<UndoItemV1>,
}

/// The number of objects of one kind with one effect.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct UndoCountV1 {
    /// The kind of the objects.
    pub kind: ItemKindV1,
    /// What happens to them.
    pub effect: EffectV1,
    /// Their number.
    pub count: u64,
}

/// One object of a report.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct UndoItemV1 {
    /// The kind of the object.
    pub kind: ItemKindV1,
    /// What happens to it.
    pub effect: EffectV1,
    /// Its name.
    pub name: Bytes,
}

/// The kinds of objects in a report.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum ItemKindV1 {
    /// A namespace.
    Namespace,
    /// A key.
    Key,
    /// A configuration file with its releases.
    File,
    /// A draft of a file.
    Draft,
    /// A tag of an app.
    Tag,
    /// The policy of an app, the approvals that it needs, or an ACL policy.
    Policy,
    /// A znode.
    Znode,
    /// A node of the catalog.
    Node,
    /// An instance of a service with its checks.
    Instance,
    /// The traffic rules or the settings of a service.
    Rule,
    /// A prepared query.
    Query,
    /// All users and roles of etcd.
    EtcdLogins,
    /// An ACL token.
    Token,
    /// A user with its token.
    User,
    /// An ACL role.
    Role,
}

impl ItemKindV1 {
    /// Returns the name in the API.
    pub fn name(self) -> &'static str {
        match self {
            Self::Namespace => "namespace",
            Self::Key => "key",
            Self::File => "file",
            Self::Draft => "draft",
            Self::Tag => "tag",
            Self::Policy => "policy",
            Self::Znode => "znode",
            Self::Node => "node",
            Self::Instance => "instance",
            Self::Rule => "rule",
            Self::Query => "query",
            Self::EtcdLogins => "etcd-logins",
            Self::Token => "token",
            Self::User => "user",
            Self::Role => "role",
        }
    }
}

/// What happens to an object.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum EffectV1 {
    /// It is missing, and comes back.
    Restored,
    /// It gets its earlier content.
    Replaced,
    /// It is deleted, because it did not exist then.
    Deleted,
    /// It has its earlier content already.
    Unchanged,
    /// Skipped, because it was written or deleted later.
    ChangedSince,
    /// Skipped, because it belongs to a lock, a semaphore, a session or a lease.
    Held,
    /// Skipped, because the agent of its node decides whether it is registered.
    OfAgent,
    /// Skipped, because it does not fit the other objects that the namespace has now.
    Conflict,
    /// Skipped, because its earlier values were erased.
    Erased,
    /// Skipped, because it is a sign-in, has expired, or has lost its auth method.
    Ended,
    /// Skipped, because the namespace of its team, or one of the team's names, was created again.
    NameTaken,
    /// Skipped, because it is global, and another datacenter is the primary one now.
    NotPrimary,
}

impl EffectV1 {
    /// Returns the name in the API.
    pub fn name(self) -> &'static str {
        match self {
            Self::Restored => "restored",
            Self::Replaced => "replaced",
            Self::Deleted => "deleted",
            Self::Unchanged => "unchanged",
            Self::ChangedSince => "changed-since",
            Self::Held => "held",
            Self::OfAgent => "of-agent",
            Self::Conflict => "conflict",
            Self::Erased => "erased",
            Self::Ended => "ended",
            Self::NameTaken => "name-taken",
            Self::NotPrimary => "not-primary",
        }
    }

    /// Whether the object stays as it is, although it differs from the earlier one.
    pub fn is_skipped(self) -> bool {
        !matches!(self, Self::Restored | Self::Replaced | Self::Deleted | Self::Unchanged)
    }
}

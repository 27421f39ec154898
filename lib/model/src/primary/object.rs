//! The global objects, as datacenters exchange them.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::id::LogIndex;
use crate::row::{
    AclPolicyV1, AclRoleV1, AclTokenV1, AclUserV1, ChangeStampV1, ConfigEntryV1, ObjectGroupV1,
    ObjectKeyV1, ObjectVersionV1, SeenChangesV1,
};

/// An object that the primary datacenter owns, and of which the others have copies.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum GlobalObject {
    /// A policy.
    Policy(Arc<AclPolicyV1>),
    /// A role.
    Role(Arc<AclRoleV1>),
    /// A user.
    User(Arc<AclUserV1>),
    /// A token that is not local.
    Token(Arc<AclTokenV1>),
    /// A config entry.
    Entry(Arc<ConfigEntryV1>),
}

/// All objects of some groups in one datacenter, with what that has seen of their past.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ObjectList {
    /// The groups, each with the changes that the datacenter has seen.
    pub seen: Vec<(ObjectGroupV1, SeenChangesV1)>,
    /// The changes that are exceptions from `seen`.
    pub declined: Vec<(ObjectKeyV1, ChangeStampV1)>,
    /// The objects.
    pub objects: Vec<(GlobalObject, ObjectVersionV1)>,
}

impl GlobalObject {
    /// Returns its key.
    pub fn key(&self) -> ObjectKeyV1 {
        match self {
            Self::Policy(row) => ObjectKeyV1::Policy(row.id),
            Self::Role(row) => ObjectKeyV1::Role(row.id),
            Self::User(row) => ObjectKeyV1::User(row.accessor),
            Self::Token(row) => ObjectKeyV1::Token(row.accessor),
            Self::Entry(row) => ObjectKeyV1::entry(&row.kind, &row.name),
        }
    }

    /// Returns its create index and its modify index, which are different in each datacenter.
    pub fn indexes(&self) -> [LogIndex; 2] {
        match self {
            Self::Policy(row) => [row.create_index, row.modify_index],
            Self::Role(row) => [row.create_index, row.modify_index],
            Self::User(row) => [row.create_index, row.modify_index],
            Self::Token(row) => [row.create_index, row.modify_index],
            Self::Entry(row) => [row.create_index, row.modify_index],
        }
    }
}

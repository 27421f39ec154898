//! Rows of etcd's own access control. Each namespace has its own. They only restrict what the ACL
//! token of an etcd client allows.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::SecretV1;
use crate::id::Name;

/// A row of the table for etcd's access control.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum EtcdAuthRowV1 {
    /// Whether clients must log in. Exists from the first change of the table on.
    Status(EtcdAuthStatusV1),
    /// A role, identified by its name.
    Role(EtcdRoleV1),
    /// A user, identified by its name.
    User(EtcdUserV1),
}

/// Says whether etcd's clients must log in.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct EtcdAuthStatusV1 {
    /// Whether users and roles are checked.
    pub enabled: bool,
    /// Number of changes of the table so far.
    pub changes: u64,
}

/// A user of etcd's clients.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct EtcdUserV1 {
    /// Name; case matters.
    pub name: Name,
    /// Hash of the password in the PHC string format; empty if the user has no password.
    pub password_hash: SecretV1,
    /// Random key that signs the user's tokens. It is replaced together with the password.
    pub token_key: SecretV1,
    /// Names of the user's roles, sorted. The role `root` need not exist.
    pub roles: Vec<Name>,
}

impl EtcdUserV1 {
    /// Whether the user has the role with this name.
    pub fn has_role(&self, role: &str) -> bool {
        self.roles.iter().any(|own| **own == *role)
    }
}

/// A named set of permissions.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct EtcdRoleV1 {
    /// Name; case matters.
    pub name: Name,
    /// Permissions, sorted by key and then by the end of the range.
    pub permissions: Vec<EtcdPermissionV1>,
}

/// Allows reading or writing a range of keys. The range is kept as the client wrote it, because the
/// client must name it in the same way to revoke the permission.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct EtcdPermissionV1 {
    /// The first key of the range.
    pub key: Bytes,
    /// The first key after the range. Empty for a single key, and one zero byte for no end.
    pub range_end: Bytes,
    /// Whether the keys may be read.
    pub read: bool,
    /// Whether the keys may be written.
    pub write: bool,
}

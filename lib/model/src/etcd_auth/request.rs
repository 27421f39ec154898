//! Requests and replies for etcd's users and roles. Variants are only appended.

use serde::{Deserialize, Serialize};

use super::{EtcdAuthEditV1, EtcdPermissions};
use crate::acl::PasswordLogin;
use crate::id::Name;
use crate::row::{EtcdAuthStatusV1, EtcdPermissionV1, SecretV1};
use crate::rpc::{Body, Op};

/// Body of [`Op::EtcdAuth`]. Managing users and roles needs `key:write` for all keys of the
/// namespace and, while clients must log in, the role `root`.
#[expect(missing_docs, reason = "the line above each variant says what its fields are")]
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum EtcdAuthOp {
    /// Reads users or roles. It can block.
    Read(EtcdAuthRead),
    /// Returns a token for a name and a password.
    Authenticate(PasswordLogin),
    /// Creates a user, or replaces the password of one. With an empty password, the user has none.
    SetPassword { user: Name, password: SecretV1, is_new: bool },
    /// Makes any other change.
    Edit(EtcdAuthEditV1),
}

impl EtcdAuthOp {
    /// Whether the operation changes something.
    pub fn is_write(&self) -> bool {
        matches!(self, Self::SetPassword { .. } | Self::Edit(_))
    }
}

/// A read of etcd's users and roles.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum EtcdAuthRead {
    /// Reads whether clients must log in. Needs no permission.
    Status,
    /// Returns what the caller's roles allow. Every user may ask.
    OwnPermissions,
    /// Lists the names of all users.
    Users,
    /// Lists the names of all roles.
    Roles,
    /// Lists the roles of a user. Every user may list its own.
    RolesOfUser(Name),
    /// Lists the permissions of a role. Every user may list those of its own roles.
    PermissionsOfRole(Name),
}

/// Body of [`Body::EtcdAuth`]. Writes return [`Body::Done`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum EtcdAuthReply {
    /// For `Status`.
    Status(EtcdAuthStatusV1),
    /// For `OwnPermissions`. `None` if roles do not restrict the caller.
    OwnPermissions(Option<EtcdPermissions>),
    /// For `Users`, `Roles` and `RolesOfUser`, sorted. `None` if there is no such user.
    Names(Option<Vec<Name>>),
    /// For `PermissionsOfRole`. `None` if there is no such role.
    Permissions(Option<Vec<EtcdPermissionV1>>),
    /// For `Authenticate`.
    Token(SecretV1),
}

impl From<EtcdAuthOp> for Op {
    fn from(op: EtcdAuthOp) -> Self {
        Self::EtcdAuth(Box::new(op))
    }
}

impl From<EtcdAuthReply> for Body {
    fn from(reply: EtcdAuthReply) -> Self {
        Self::EtcdAuth(Box::new(reply))
    }
}

//! Changes of etcd's users and roles, and the reasons for rejecting them. Released types never
//! change; new variants are only appended.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::command::Rejection;
use crate::id::Name;
use crate::row::{EtcdPermissionV1, SecretV1};
use crate::rpc::RpcError;

/// Body of [`Command::EtcdAuthV1`](crate::command::Command::EtcdAuthV1).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum EtcdAuthCommandV1 {
    /// Create a user, or replace the password of one.
    SetPassword {
        /// Name of the user.
        user: Name,
        /// Whether to create the user. Otherwise, it must exist.
        is_new: bool,
        /// See [`crate::row::EtcdUserV1::password_hash`].
        password_hash: SecretV1,
        /// See [`crate::row::EtcdUserV1::token_key`].
        token_key: SecretV1,
    },
    /// Make a change that involves no password.
    Edit(EtcdAuthEditV1),
}

impl EtcdAuthCommandV1 {
    /// Maximum number of users in a namespace, and of roles. Applying commands depends on this
    /// number and the next two, so they must never change.
    pub const NAMES_MAX: usize = 16_384;
    /// Maximum number of roles of a user.
    pub const USER_ROLES_MAX: usize = 256;
    /// Maximum number of permissions of a role.
    pub const ROLE_PERMISSIONS_MAX: usize = 1_024;
}

/// A change of etcd's users and roles that involves no password.
#[expect(missing_docs, reason = "the line above each variant says what its fields are")]
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum EtcdAuthEditV1 {
    /// Make clients log in. Needs the user `root` with the role `root`.
    Enable,
    /// Stop checking users and roles.
    Disable,
    /// Delete a user.
    DeleteUser { user: Name },
    /// Give a role to a user.
    GrantRole { user: Name, role: Name },
    /// Take a role from a user.
    RevokeRole { user: Name, role: Name },
    /// Create a role without permissions.
    AddRole { role: Name },
    /// Delete a role, and take it from all users.
    DeleteRole { role: Name },
    /// Add a permission to a role. It replaces one with the same range.
    GrantPermission { role: Name, permission: EtcdPermissionV1 },
    /// Remove the permission with exactly this range from a role.
    RevokePermission { role: Name, key: Bytes, range_end: Bytes },
}

/// Reasons for rejecting a request of an etcd client. The texts are etcd's, without its prefix.
#[expect(missing_docs, reason = "the texts say what the variants are")]
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum EtcdAuthErrorV1 {
    #[error("root user does not exist")]
    RootUserMissing,
    #[error("root user does not have root role")]
    RootRoleMissing,
    /// The change would leave no user that can make changes.
    #[error("invalid auth management")]
    RootProtected,
    #[error("user name already exists")]
    UserExists,
    /// Also the error for a client that has not logged in.
    #[error("user name is empty")]
    UserEmpty,
    #[error("user name not found")]
    UserNotFound,
    #[error("role name already exists")]
    RoleExists,
    #[error("role name is empty")]
    RoleEmpty,
    #[error("role name not found")]
    RoleNotFound,
    #[error("role is not granted to the user")]
    RoleNotGranted,
    #[error("permission is not granted to the role")]
    PermissionNotGranted,
    #[error("authentication is not enabled")]
    NotEnabled,
}

impl From<EtcdAuthErrorV1> for Rejection {
    fn from(error: EtcdAuthErrorV1) -> Self {
        Self::EtcdAuth(error)
    }
}

impl From<EtcdAuthErrorV1> for RpcError {
    fn from(error: EtcdAuthErrorV1) -> Self {
        Self::Rejected(error.into())
    }
}

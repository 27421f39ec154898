//! Reads of etcd's users and roles.

use model::etcd_auth::{EtcdAuthOp, EtcdAuthRead, EtcdAuthReply};

use super::QueryResult;
use crate::change::Table;
use crate::state::Space;

/// Returns `None` for operations that do not only read the table.
pub(super) fn read(space: &Space, op: &EtcdAuthOp) -> Option<QueryResult> {
    let EtcdAuthOp::Read(read) = op else { return None };
    let tables = &space.etcd_auth;
    let reply = match read {
        EtcdAuthRead::Status => EtcdAuthReply::Status(tables.status()),
        // The endpoint knows the caller, and fills in its permissions.
        EtcdAuthRead::OwnPermissions => EtcdAuthReply::OwnPermissions(None),
        EtcdAuthRead::Users => EtcdAuthReply::Names(Some(tables.users.keys().cloned().collect())),
        EtcdAuthRead::Roles => EtcdAuthReply::Names(Some(tables.roles.keys().cloned().collect())),
        EtcdAuthRead::RolesOfUser(user) => {
            EtcdAuthReply::Names(tables.user(user).map(|user| user.roles.clone()))
        }
        EtcdAuthRead::PermissionsOfRole(role) => {
            EtcdAuthReply::Permissions(tables.roles.get(role).map(|role| role.permissions.clone()))
        }
    };
    Some(QueryResult::new(space.indexes.table(Table::EtcdAuth), reply.into()))
}

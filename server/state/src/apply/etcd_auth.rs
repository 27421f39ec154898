//! Changes etcd's users and roles, by etcd's rules.

use std::sync::Arc;

use model::Name;
use model::command::{Outcome, Rejection};
use model::etcd_auth::{EtcdAuthCommandV1, EtcdAuthEditV1, EtcdAuthErrorV1 as Error, ROOT};
use model::row::{EtcdAuthRowV1, EtcdAuthStatusV1, EtcdRoleV1, EtcdUserV1};

use super::ApplyContext;

impl ApplyContext<'_> {
    pub(super) fn etcd_auth(&mut self, command: &EtcdAuthCommandV1) -> Result<Outcome, Rejection> {
        let status = self.space.etcd_auth.status();
        let mut enabled = status.enabled;
        match command {
            EtcdAuthCommandV1::SetPassword { user, is_new, password_hash, token_key } => {
                let roles = match is_new {
                    true => self.admit_etcd_user(user).map(|()| Vec::new())?,
                    false => self.etcd_user(user)?.roles,
                };
                self.put_etcd_row(EtcdAuthRowV1::User(EtcdUserV1 {
                    name: Name::clone(user),
                    password_hash: password_hash.clone(),
                    token_key: token_key.clone(),
                    roles,
                }));
            }
            EtcdAuthCommandV1::Edit(edit) => self.edit_etcd_auth(edit, &mut enabled)?,
        }
        if enabled != status.enabled || !self.changes.is_empty() {
            let changes = status.changes.saturating_add(1);
            self.put_etcd_row(EtcdAuthRowV1::Status(EtcdAuthStatusV1 { enabled, changes }));
        }
        Ok(Outcome::Done)
    }

    fn edit_etcd_auth(
        &mut self,
        edit: &EtcdAuthEditV1,
        enabled: &mut bool,
    ) -> Result<(), Rejection> {
        if *enabled && removes_root(edit) {
            return Err(Error::RootProtected.into());
        }
        match edit {
            EtcdAuthEditV1::Enable => {
                let root = self.space.etcd_auth.user(ROOT).ok_or(Error::RootUserMissing)?;
                if !root.has_role(ROOT) {
                    return Err(Error::RootRoleMissing.into());
                }
                *enabled = true;
            }
            EtcdAuthEditV1::Disable => *enabled = false,
            EtcdAuthEditV1::DeleteUser { user } => {
                let row = self.etcd_user(user)?;
                Arc::make_mut(&mut self.space.etcd_auth).users.remove(user);
                self.changed(Some(Arc::new(EtcdAuthRowV1::User(row))), None);
            }
            EtcdAuthEditV1::GrantRole { user, role } => {
                let mut row = self.etcd_user(user)?;
                if &**role != ROOT && !self.space.etcd_auth.roles.contains_key(role) {
                    return Err(Error::RoleNotFound.into());
                }
                if let Err(at) = row.roles.binary_search(role) {
                    below(row.roles.len(), EtcdAuthCommandV1::USER_ROLES_MAX, "roles of a user")?;
                    row.roles.insert(at, Name::clone(role));
                    self.put_etcd_row(EtcdAuthRowV1::User(row));
                }
            }
            EtcdAuthEditV1::RevokeRole { user, role } => self.revoke_etcd_role(user, role)?,
            EtcdAuthEditV1::AddRole { role } => {
                let roles = &self.space.etcd_auth.roles;
                if role.is_empty() {
                    return Err(Error::RoleEmpty.into());
                }
                if roles.contains_key(role) {
                    return Err(Error::RoleExists.into());
                }
                below(roles.len(), EtcdAuthCommandV1::NAMES_MAX, "roles")?;
                let row = EtcdRoleV1 { name: Name::clone(role), permissions: Vec::new() };
                self.put_etcd_row(EtcdAuthRowV1::Role(row));
            }
            EtcdAuthEditV1::DeleteRole { role } => {
                let row = self.etcd_role(role)?;
                let users = self.space.etcd_auth.users.clone();
                for user in users.values().filter(|user| user.has_role(role)) {
                    self.revoke_etcd_role(&user.name, role)?;
                }
                Arc::make_mut(&mut self.space.etcd_auth).roles.remove(role);
                self.changed(Some(Arc::new(EtcdAuthRowV1::Role(row))), None);
            }
            EtcdAuthEditV1::GrantPermission { role, permission } => {
                let mut row = self.etcd_role(role)?;
                match position(&row, &permission.key, &permission.range_end) {
                    Ok(at) => row.permissions[at] = permission.clone(),
                    Err(at) => {
                        let most = EtcdAuthCommandV1::ROLE_PERMISSIONS_MAX;
                        below(row.permissions.len(), most, "permissions of a role")?;
                        row.permissions.insert(at, permission.clone());
                    }
                }
                self.put_etcd_row(EtcdAuthRowV1::Role(row));
            }
            EtcdAuthEditV1::RevokePermission { role, key, range_end } => {
                let mut row = self.etcd_role(role)?;
                let at = position(&row, key, range_end).map_err(|_| Error::PermissionNotGranted)?;
                row.permissions.remove(at);
                self.put_etcd_row(EtcdAuthRowV1::Role(row));
            }
        }
        Ok(())
    }

    fn admit_etcd_user(&self, name: &str) -> Result<(), Rejection> {
        let users = &self.space.etcd_auth.users;
        match name {
            "" => Err(Error::UserEmpty.into()),
            _ if users.contains_key(name) => Err(Error::UserExists.into()),
            _ => below(users.len(), EtcdAuthCommandV1::NAMES_MAX, "users"),
        }
    }

    fn revoke_etcd_role(&mut self, user: &str, role: &Name) -> Result<(), Error> {
        let mut row = self.etcd_user(user)?;
        let at = row.roles.binary_search(role).map_err(|_| Error::RoleNotGranted)?;
        row.roles.remove(at);
        self.put_etcd_row(EtcdAuthRowV1::User(row));
        Ok(())
    }

    fn etcd_user(&self, name: &str) -> Result<EtcdUserV1, Error> {
        self.space.etcd_auth.user(name).map(|row| (**row).clone()).ok_or(Error::UserNotFound)
    }

    fn etcd_role(&self, name: &str) -> Result<EtcdRoleV1, Error> {
        self.space.etcd_auth.roles.get(name).map(|row| (**row).clone()).ok_or(Error::RoleNotFound)
    }

    fn put_etcd_row(&mut self, row: EtcdAuthRowV1) {
        let before = Arc::make_mut(&mut self.space.etcd_auth).put(row.clone());
        self.changed(before.map(Arc::new), Some(Arc::new(row)));
    }
}

/// Whether a change would leave the user `root` without the role `root`.
fn removes_root(edit: &EtcdAuthEditV1) -> bool {
    match edit {
        EtcdAuthEditV1::DeleteUser { user: name } | EtcdAuthEditV1::DeleteRole { role: name } => {
            &**name == ROOT
        }
        EtcdAuthEditV1::RevokeRole { user, role } => &**user == ROOT && &**role == ROOT,
        _ => false,
    }
}

/// Returns the place of the permission with this range, or else the place where it belongs.
fn position(role: &EtcdRoleV1, key: &[u8], range_end: &[u8]) -> Result<usize, usize> {
    role.permissions
        .binary_search_by(|one| (&one.key[..], &one.range_end[..]).cmp(&(key, range_end)))
}

fn below(count: usize, most: usize, what: &str) -> Result<(), Rejection> {
    match count < most {
        true => Ok(()),
        false => Err(Rejection::Other(format!("there cannot be more than {most} {what}"))),
    }
}

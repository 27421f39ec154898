//! Logins of etcd's clients, and changes of etcd's users and roles.

use model::acl::{PasswordLogin, USER_NAME_BYTES_MAX};
use model::command::Command;
use model::etcd_auth::{
    EtcdAuthCommandV1, EtcdAuthEditV1, EtcdAuthErrorV1, EtcdAuthOp, EtcdAuthReply,
};
use model::row::SecretV1;
use model::rpc::{Request, RpcResult};
use model::{AclId, LogIndex, Name};

use super::namespace;
use crate::acl::etcd::token_for;
use crate::acl::{check_size, login_refused};
use crate::endpoint::write::WriteScope;
use crate::endpoint::{Endpoint, WriteResult, rejected};

/// Maximum length of each end of a permission's range, in bytes.
const RANGE_BYTES_MAX: usize = 4_096;

impl Endpoint {
    /// Returns the token for the name and password of an etcd client.
    ///
    /// While etcd's users are not checked, the name is that of one of Muster's users. Otherwise it
    /// is that of an etcd user. If that user has no password, Muster's user with the same name can
    /// log in as it, and then acts with its own ACL token.
    pub(in crate::endpoint) async fn authenticate_etcd(
        &self,
        request: &Request,
        login: &PasswordLogin,
    ) -> RpcResult {
        let (is_enabled, user) = {
            let state = self.parts.consensus.state();
            namespace::require(&state, &request.namespace)?;
            let tables = state.etcd_auth(&request.namespace);
            (tables.status().enabled, tables.user(&login.name).cloned())
        };
        let has_acls = self.parts.config.acl.enabled;
        let token = match user {
            _ if !is_enabled && !has_acls => return Err(EtcdAuthErrorV1::NotEnabled.into()),
            _ if !is_enabled => self.log_in_for(request, login, true).await?.secret.clone(),
            Some(user) if has_acls && user.password_hash.0.is_empty() => {
                token_for(&user, &self.log_in_for(request, login, false).await?.secret.0)
            }
            user => {
                let hash = user.as_ref().map(|user| user.password_hash.clone()).unwrap_or_default();
                self.passwords.verify(login, hash, request.client).await?;
                token_for(&*user.ok_or_else(login_refused)?, "")
            }
        };
        self.reply(LogIndex(1), EtcdAuthReply::Token(token).into())
    }

    pub(in crate::endpoint) async fn write_etcd_auth(
        &self,
        frame: &WriteScope<'_>,
        op: &EtcdAuthOp,
    ) -> WriteResult {
        let command = match op {
            EtcdAuthOp::SetPassword { user, password, is_new } => {
                check_size("name", user.len(), USER_NAME_BYTES_MAX)?;
                let rng = &self.parts.rng;
                let stored =
                    self.parts.consensus.state().etcd_auth(frame.namespace).user(user).cloned();
                let (password_hash, token_key) = match stored.filter(|_| !is_new) {
                    // Provisioning tools set the same password on each run, which must end no login.
                    Some(row)
                        if self.passwords.is_unchanged(password, &row.password_hash).await? =>
                    {
                        (row.password_hash.clone(), row.token_key.clone())
                    }
                    _ => (
                        self.passwords.hash(password, rng).await?,
                        SecretV1(AclId(rng.bytes16()).to_string().into()),
                    ),
                };
                EtcdAuthCommandV1::SetPassword {
                    user: Name::clone(user),
                    is_new: *is_new,
                    password_hash,
                    token_key,
                }
            }
            EtcdAuthOp::Edit(edit) => {
                match edit {
                    EtcdAuthEditV1::AddRole { role } => {
                        check_size("name", role.len(), USER_NAME_BYTES_MAX)?;
                    }
                    EtcdAuthEditV1::GrantPermission { permission, .. } => {
                        let bytes = permission.key.len().max(permission.range_end.len());
                        check_size("key", bytes, RANGE_BYTES_MAX)?;
                    }
                    _ => {}
                }
                EtcdAuthCommandV1::Edit(edit.clone())
            }
            EtcdAuthOp::Read(_) | EtcdAuthOp::Authenticate(_) => {
                return Err(rejected("this operation is not a write"));
            }
        };
        self.propose(frame, Command::EtcdAuthV1(Box::new(command))).await
    }
}

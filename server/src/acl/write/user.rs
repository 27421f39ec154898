//! Changes of users. Each also changes the user's token, in the same log entry.

use model::acl::{AclRead, AclTokenInput, AclUserInput, USER_NAME_BYTES_MAX};
use model::command::{AclCommandV1, AclPutModeV1, AclRowV1};
use model::row::{AclTokenV1, AclUserV1, SecretV1};
use model::rpc::RpcError;
use model::text::duration::quote;
use model::{LogIndex, Name};
use rt::Rng;

use super::{AclChange, WriteContext, new_secret, token};
use crate::acl::rejected;

/// Validates a new user. `password_hash` is the hash of the password in the input.
pub(crate) fn create_user(
    input: &AclUserInput,
    password_hash: SecretV1,
    context: &WriteContext<'_>,
) -> Result<AclChange, RpcError> {
    // etcdctl and HTTP's basic authentication separate name and password with a colon.
    let is_allowed = |c: char| c.is_alphanumeric() || "-_.@+".contains(c);
    let name = &input.name;
    let is_name = name.starts_with(char::is_alphanumeric) && name.chars().all(is_allowed);
    if !is_name || name.len() > USER_NAME_BYTES_MAX {
        return Err(rejected(format!(
            "Invalid User: the name must begin with a letter or digit, may also contain - _ . @ +, \
             and has at most {USER_NAME_BYTES_MAX} bytes"
        )));
    }
    if password_hash.0.is_empty() {
        return Err(rejected("Invalid User: the password is empty"));
    }
    if input.token.local {
        return Err(rejected("Invalid User: the token of a user cannot be local"));
    }
    let mut token = token::new_row(&input.token, context)?;
    if token.description.is_empty() {
        // Lists of tokens do not name users.
        token.description = format!("User {name}").into();
    }
    let user = AclUserV1 {
        accessor: token.accessor,
        name: Name::clone(name),
        password_hash,
        create_index: LogIndex::ZERO,
        modify_index: LogIndex::ZERO,
    };
    let rows = vec![AclRowV1::Token(Box::new(token)), AclRowV1::User(Box::new(user))];
    Ok(put(name, rows, AclPutModeV1::Create))
}

/// Validates a change of a user. `password_hash` is empty or the stored one if the password stays.
pub(crate) fn update_user(
    input: &AclUserInput,
    password_hash: SecretV1,
    context: &WriteContext<'_>,
) -> Result<AclChange, RpcError> {
    let unknown = || RpcError::NotFound(format!("Cannot find user {}", quote(&input.name)));
    let user = context.tables.user_named(&input.name).ok_or_else(unknown)?;
    let accessor = user.accessor.to_string().into();
    let mut token =
        token::changed_row(&AclTokenInput { accessor, ..input.token.clone() }, context)?;
    let mut rows = Vec::new();
    if !password_hash.0.is_empty() && password_hash != user.password_hash {
        // This ends the logins with the old password.
        token.secret = SecretV1(new_secret(context.rng));
        rows.push(AclRowV1::User(Box::new(AclUserV1 { password_hash, ..(*user).clone() })));
    }
    rows.push(AclRowV1::Token(Box::new(token)));
    Ok(put(&user.name, rows, AclPutModeV1::Update))
}

/// Returns the command that gives a user another password, and its `token` another secret.
pub(crate) fn change_password(
    user: &AclUserV1,
    token: &AclTokenV1,
    password_hash: SecretV1,
    rng: &Rng,
) -> AclCommandV1 {
    let (create_index, modify_index) = (LogIndex::ZERO, LogIndex::ZERO);
    let (secret, mode) = (SecretV1(new_secret(rng)), AclPutModeV1::UpdateAt(token.modify_index));
    let user = AclUserV1 { password_hash, create_index, modify_index, ..user.clone() };
    let token = AclTokenV1 { secret, create_index, modify_index, ..token.clone() };
    AclCommandV1::Put(vec![AclRowV1::User(Box::new(user)), AclRowV1::Token(Box::new(token))], mode)
}

/// Deletes the token of a user, and the user with it.
pub(super) fn delete(name: &str, context: &WriteContext<'_>) -> Result<AclChange, RpcError> {
    match context.tables.user_named(name) {
        Some(user) => token::delete(&user.accessor.to_string(), context),
        None => Ok(AclChange::Missing),
    }
}

fn put(name: &Name, rows: Vec<AclRowV1>, mode: AclPutModeV1) -> AclChange {
    AclChange::Put(AclCommandV1::Put(rows, mode), AclRead::User { name: Name::clone(name) })
}

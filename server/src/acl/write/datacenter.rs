//! Decides which datacenter carries out a change.
//!
//! The primary datacenter owns policies, roles, users and global tokens; the others have copies.
//! Each datacenter has its own auth methods and local tokens, except for secondary datacenters that
//! do not replicate tokens: they have no auth methods and no local tokens. A secondary datacenter also
//! deletes the objects that the primary one has never had.

use model::Name;
use model::acl::AclWrite;
use model::row::{AclTokenV1, ObjectKeyV1};
use model::rpc::RpcError;

use super::WriteContext;
use crate::acl::{DISABLED, NEEDS_REPLICATION, rejected};

/// The datacenter that carries out a change.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum OwningDatacenter {
    /// This datacenter.
    Here,
    /// The primary datacenter, if this datacenter is a secondary one.
    Primary(Name),
}

/// Returns the datacenter that owns the object of a change.
pub(crate) fn owner_of_write(
    write: &AclWrite,
    context: &WriteContext<'_>,
) -> Result<OwningDatacenter, RpcError> {
    let WriteContext { tables, secret, .. } = context;
    let Some(primary) = context.role().source() else { return Ok(OwningDatacenter::Here) };
    if deleted_key(write, context).is_some_and(|key| tables.global().is_only_here(&key)) {
        return Ok(OwningDatacenter::Here);
    }

    let has_tokens = context.role().replicates_tokens();
    // A token that is not here may exist in the primary datacenter.
    let is_local = |token: Option<&AclTokenV1>| has_tokens && token.is_some_and(|row| row.local);
    let is_here = match write {
        AclWrite::Bootstrap { .. } => return Err(rejected(DISABLED)),
        AclWrite::TokenCreate(input) | AclWrite::TokenUpdate(input) => {
            if input.local && !has_tokens {
                return Err(rejected("Local tokens are disabled"));
            }
            input.local
        }
        AclWrite::TokenClone { accessor, .. } | AclWrite::TokenDelete { accessor } => {
            let token = accessor.parse().ok().and_then(|id| tables.token(id));
            is_local(token.as_deref())
        }
        AclWrite::TeamDelete(team) => !team.is_for_primary,
        AclWrite::Logout => is_local(tables.token_by_secret(secret).as_deref()),
        AclWrite::PolicyCreate(_)
        | AclWrite::PolicyUpdate(_)
        | AclWrite::PolicyDelete { .. }
        | AclWrite::RoleCreate(_)
        | AclWrite::RoleUpdate(_)
        | AclWrite::RoleDelete { .. }
        | AclWrite::UserCreate(_)
        | AclWrite::UserUpdate(_)
        | AclWrite::UserUpdateIf { .. }
        | AclWrite::PasswordChange { .. }
        | AclWrite::MemberSet { .. }
        | AclWrite::SignIn
        | AclWrite::UserDelete { .. } => false,
        AclWrite::AuthMethodPut(_)
        | AclWrite::AuthMethodDelete { .. }
        | AclWrite::BindingRuleCreate(_)
        | AclWrite::BindingRuleUpdate(_)
        | AclWrite::BindingRuleDelete { .. }
        | AclWrite::Login { .. }
        | AclWrite::OidcStart(_)
        | AclWrite::OidcCallback(_) => {
            if !has_tokens {
                return Err(rejected(NEEDS_REPLICATION));
            }
            true
        }
    };
    Ok(if is_here { OwningDatacenter::Here } else { OwningDatacenter::Primary(primary) })
}

/// Returns the object that a change deletes, if that can be a global one.
fn deleted_key(write: &AclWrite, context: &WriteContext<'_>) -> Option<ObjectKeyV1> {
    let WriteContext { tables, secret, .. } = context;
    Some(match write {
        AclWrite::PolicyDelete { id } => ObjectKeyV1::Policy(id.parse().ok()?),
        AclWrite::RoleDelete { id } => ObjectKeyV1::Role(id.parse().ok()?),
        AclWrite::TokenDelete { accessor } => ObjectKeyV1::Token(accessor.parse().ok()?),
        AclWrite::UserDelete { name } => ObjectKeyV1::Token(tables.user_named(name)?.accessor),
        AclWrite::Logout => ObjectKeyV1::Token(tables.token_by_secret(secret)?.accessor),
        _ => return None,
    })
}

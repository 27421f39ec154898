//! Reads of tokens, policies and the other objects of access control.

use std::sync::Arc;

use model::acl::{ACCESS_KEY_PREFIX, AclRead, AclReply, ExpandedToken, SignedText, TokenFilter};
use model::row::{AclTokenV1, SecretV1};
use model::rpc::{Body, Op, RpcError};
use model::{AclId, Name};
use state::{AclTables, QueryResult, State, query};

use super::expansion::TokenExpansion;
use super::login::hide_client_secret;
use super::write::OwningDatacenter;
use super::{AclSubject, HIDDEN, NEEDS_REPLICATION, rejected};
use crate::primary::DatacenterRole;

/// Namespace of the tables of access control.
const NAMESPACE: &str = "default";

/// Whether a token is no longer valid. `now_ms` is the time in Unix milliseconds.
pub(crate) fn is_expired(token: &AclTokenV1, now_ms: u64) -> bool {
    token.expires_ms > 0 && token.expires_ms <= now_ms
}

/// Parses the id by which a client asks for an object of this kind.
pub(super) fn lookup_id(kind: &str, text: &str) -> Result<AclId, RpcError> {
    text.parse().map_err(|_| {
        let why = if text.len() == 36 { "Invalid UUID" } else { "UUID must be 36 characters" };
        rejected(format!("failed acl {kind} lookup: index error: {why}"))
    })
}

/// Fails if a read asks for an object by a malformed id.
pub(crate) fn check_id(read: &AclRead) -> Result<(), RpcError> {
    let (kind, id) = match read {
        AclRead::Token { accessor, .. } => ("token", accessor),
        AclRead::Policy { id } => ("policy", id),
        AclRead::Role { id } => ("role", id),
        AclRead::BindingRule { id } => ("binding rule", id),
        _ => return Ok(()),
    };
    lookup_id(kind, id).map(drop)
}

/// Fails if a list of tokens is filtered by several properties.
fn check_filter(filter: &TokenFilter) -> Result<(), RpcError> {
    let TokenFilter { policy, role, auth_method, service } = filter;
    let set = [policy, role, auth_method, service].into_iter().filter(|text| !text.is_empty());
    match set.count() {
        0 | 1 => Ok(()),
        _ => Err(rejected(
            "can only filter by one of policy, role, serviceName, or methodName at a time",
        )),
    }
}

/// Returns the datacenter that answers a read. Fails if no datacenter can answer it.
pub(crate) fn owner_of_read(
    read: &AclRead,
    role: DatacenterRole<'_>,
) -> Result<OwningDatacenter, RpcError> {
    if let AclRead::Tokens(filter) = read {
        check_filter(filter)?;
    }
    let Some(primary) = role.source().filter(|_| !role.replicates_tokens()) else {
        return Ok(OwningDatacenter::Here);
    };
    match read {
        AclRead::Token { .. }
        | AclRead::OwnToken { .. }
        | AclRead::Tokens(_)
        | AclRead::User { .. }
        | AclRead::Users
        | AclRead::Members { .. }
        | AclRead::SignedInUser
        | AclRead::Login { .. }
        | AclRead::SigningToken { .. } => Ok(OwningDatacenter::Primary(primary)),
        AclRead::AuthMethod { .. }
        | AclRead::AuthMethods
        | AclRead::OidcMethods
        | AclRead::BindingRule { .. }
        | AclRead::BindingRules { .. } => Err(rejected(NEEDS_REPLICATION)),
        AclRead::Policy { .. }
        | AclRead::PolicyNamed { .. }
        | AclRead::Policies
        | AclRead::Role { .. }
        | AclRead::RoleNamed { .. }
        | AclRead::Roles { .. }
        | AclRead::Identity
        | AclRead::IdentityWithout(_)
        | AclRead::Grants(_)
        | AclRead::Recheck(_)
        | AclRead::MayRegister { .. }
        | AclRead::Replication => Ok(OwningDatacenter::Here),
    }
}

/// Runs a read of the ACL tables. `secret` is the token of the request. Returns `None` for
/// operations that do not read these tables.
pub(crate) fn look(state: &State, op: &Op, secret: &str) -> Option<QueryResult> {
    let mut own = None;
    let (accessor, expanded) = match op {
        Op::AclRead(AclRead::Token { accessor, expanded }) => (Name::clone(accessor), *expanded),
        Op::AclRead(AclRead::OwnToken { expanded }) => {
            own = state.acl().acting_token(secret).filter(|_| !secret.is_empty());
            (
                own.as_ref().map_or_else(Name::default, |own| own.accessor.to_string().into()),
                *expanded,
            )
        }
        op => return query(state, NAMESPACE, op),
    };
    let token = Op::AclRead(AclRead::Token { accessor, expanded: false });
    let mut found = query(state, NAMESPACE, &token)?;
    // A sign-in must not reveal the secret of its user.
    if let Body::Acl(reply) = &mut found.body
        && let (AclReply::Tokens(rows, _), Some(own)) = (&mut **reply, own)
    {
        *rows = vec![own];
    }
    if let Body::Acl(reply) = &mut found.body
        && let AclReply::Tokens(rows, _) = &**reply
        && let Some(token) = rows.first().filter(|_| expanded)
    {
        let tables = state.acl();
        let TokenExpansion { roles, policies } = TokenExpansion::of(token, &tables);
        let links = token.policies.iter().chain(roles.iter().flat_map(|role| &role.policies));
        let names = tables.names(links, &token.roles);
        let token = token.clone();
        **reply =
            AclReply::ExpandedToken(Box::new(ExpandedToken { token, names, policies, roles }));
    }
    Some(found)
}

/// Returns the token that has made a signature, unless it has expired.
pub(crate) fn signing_token(
    tables: &AclTables,
    signed: &SignedText,
    now_ms: u64,
) -> Option<Arc<AclTokenV1>> {
    if !signed.is_within_limits() {
        return None;
    }
    let has_signed = |token: &AclTokenV1| tls::has_signed(&token.secret.0, signed);
    let candidates = match signed.key_name.parse().ok().and_then(|id| tables.token(id)) {
        Some(token) => vec![token],
        None => tables.tokens_described(&format!("{ACCESS_KEY_PREFIX}{}", signed.key_name)),
    };
    candidates.into_iter().find(|token| !is_expired(token, now_ms) && has_signed(token))
}

/// Removes expired tokens from a response, and hides the secrets of tokens and OIDC clients if the
/// reader may not change them. Fails if the client asked for one token and it has expired.
pub(crate) fn present(
    subject: &AclSubject,
    read: &AclRead,
    mut reply: AclReply,
    now_ms: u64,
) -> Result<AclReply, RpcError> {
    let is_own = matches!(read, AclRead::OwnToken { .. });
    let is_list = matches!(read, AclRead::Tokens(_));
    let expired = || Err(RpcError::unknown_token("token has expired"));
    let hides = !is_own && !subject.manages();
    let hide = |row: &mut Arc<AclTokenV1>| {
        if hides {
            Arc::make_mut(row).secret = SecretV1(HIDDEN.into());
        }
    };
    match &mut reply {
        AclReply::Tokens(rows, _) => {
            let before = rows.len();
            rows.retain(|row| !is_expired(row, now_ms));
            if rows.len() < before && !is_list {
                return expired();
            }
            rows.iter_mut().for_each(hide);
        }
        AclReply::ExpandedToken(found) if is_expired(&found.token, now_ms) => return expired(),
        AclReply::ExpandedToken(found) => hide(&mut found.token),
        AclReply::AuthMethods(rows) if hides => rows.iter_mut().for_each(hide_client_secret),
        AclReply::Users(rows, _) => {
            rows.retain(|row| !is_expired(&row.token, now_ms));
            for row in rows {
                Arc::make_mut(&mut row.token).secret = SecretV1(HIDDEN.into());
                // Other datacenters need the hashes for their copies.
                if hides {
                    Arc::make_mut(&mut row.user).password_hash = SecretV1(HIDDEN.into());
                }
            }
        }
        AclReply::Policies(_)
        | AclReply::Roles(..)
        | AclReply::AuthMethods(_)
        | AclReply::BindingRules(_)
        | AclReply::Identity(_)
        | AclReply::Replication(_)
        | AclReply::Grants(_)
        | AclReply::Recheck(_)
        | AclReply::Members(_)
        | AclReply::Deleted(_)
        | AclReply::LoginUrl(_) => {}
    }
    Ok(reply)
}

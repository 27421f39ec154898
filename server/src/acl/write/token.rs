//! Changes of tokens.

use model::acl::{ANONYMOUS_ACCESSOR, AclTokenInput};
use model::command::{AclKeyV1, AclRowV1};
use model::row::{AclTokenV1, SecretV1};
use model::rpc::RpcError;
use model::text::duration::{GoDuration, quote};
use model::{AclId, LogIndex, Name};

use super::links::{self, LinkOwnerKind};
use super::{AclChange, WriteContext, check_chosen, new_secret};
use crate::acl::read::{is_expired, lookup_id};
use crate::acl::rejected;

/// Minimum lifetime of a token that expires, in milliseconds.
const TTL_MIN_MS: u64 = 60_000;

pub(super) fn create(
    input: &AclTokenInput,
    context: &WriteContext<'_>,
) -> Result<AclChange, RpcError> {
    Ok(AclChange::create(AclRowV1::Token(Box::new(new_row(input, context)?))))
}

pub(super) fn update(
    input: &AclTokenInput,
    context: &WriteContext<'_>,
) -> Result<AclChange, RpcError> {
    Ok(AclChange::update(AclRowV1::Token(Box::new(changed_row(input, context)?))))
}

/// Validates a new token.
pub(super) fn new_row(
    input: &AclTokenInput,
    context: &WriteContext<'_>,
) -> Result<AclTokenV1, RpcError> {
    let accessor = match &*input.accessor {
        "" => context.new_id,
        text => check_chosen("AccessorID", text)?,
    };
    let secret = match &*input.secret.0 {
        "" => new_secret(context.rng),
        text => {
            check_chosen("SecretID", text)?;
            Name::clone(&input.secret.0)
        }
    };
    // Accessor ids are not secret: everybody who may read tokens sees them.
    if secret.eq_ignore_ascii_case(&accessor.to_string()) {
        return Err(rejected("Invalid Token: SecretID must be different from AccessorID"));
    }
    // The state checks the same for accessor ids in lower case.
    let has_upper_case = |text: &str| text.bytes().any(|c| c.is_ascii_uppercase());
    let tables = &context.tables;
    if has_upper_case(&input.accessor) && tables.token_by_secret(&input.accessor).is_some() {
        return Err(rejected("Invalid Token: AccessorID is already in use"));
    }
    let other = secret.parse().ok().and_then(|id| tables.token(id));
    if other.is_some_and(|other| other.accessor_text() == *secret) {
        return Err(rejected("Invalid Token: SecretID is already in use"));
    }
    let expires_ms = expiry(input, context.now_ms)?;
    if !input.auth_method.is_empty() {
        return Err(rejected("AuthMethod field is disallowed outside of login"));
    }
    let permissions = permissions(input, input.local, context)?;
    let row = AclTokenV1 {
        accessor,
        secret: SecretV1(secret),
        description: Name::clone(&input.description),
        local: input.local,
        expires_ms,
        created_ms: context.now_ms,
        ..permissions
    };
    Ok(row.spelled(&input.accessor))
}

/// Validates a change of a token, and returns the token after it.
pub(super) fn changed_row(
    input: &AclTokenInput,
    context: &WriteContext<'_>,
) -> Result<AclTokenV1, RpcError> {
    let accessor: AclId =
        input.accessor.parse().map_err(|_| rejected("AccessorID is not a valid UUID"))?;
    let stored = context.tables.token(accessor).filter(|row| !is_expired(row, context.now_ms));
    let unknown = || rejected(format!("Cannot find token {}", quote(&input.accessor)));
    let stored = stored.ok_or_else(unknown)?;
    if stored.signed_in_user().is_some() {
        return Err(rejected("A sign-in has the permissions of its user; change the user instead"));
    }
    if !input.secret.0.is_empty() && input.secret != stored.secret {
        return Err(rejected("Changing a token's SecretID is not permitted"));
    }
    if input.local != stored.local {
        return Err(rejected(format!("Cannot toggle local mode of {}", input.accessor)));
    }
    if !input.auth_method.is_empty() && input.auth_method != stored.auth_method {
        return Err(rejected(format!("Cannot change AuthMethod of {}", input.accessor)));
    }
    if input.ttl_ns != 0 || input.expires_ms.is_some_and(|at| at != stored.expires_ms) {
        return Err(rejected(format!("Cannot change expiration time of {}", input.accessor)));
    }
    let permissions = permissions(input, stored.local, context)?;
    let row = AclTokenV1 {
        accessor,
        secret: stored.secret.clone(),
        description: Name::clone(&input.description),
        local: stored.local,
        auth_method: Name::clone(&stored.auth_method),
        expires_ms: stored.expires_ms,
        created_ms: stored.created_ms,
        ..permissions
    };
    Ok(row.spelled(&stored.accessor_text()))
}

/// Creates a token with the permissions of another one.
pub(super) fn copy(
    accessor: &str,
    description: &Name,
    context: &WriteContext<'_>,
) -> Result<AclChange, RpcError> {
    let stored = context.tables.token(lookup_id("token", accessor)?);
    let stored = stored.filter(|row| !is_expired(row, context.now_ms));
    let unknown = || RpcError::unknown_token("token does not exist");
    let stored = stored.ok_or_else(unknown)?;
    if !stored.auth_method.is_empty() {
        return Err(rejected("Cannot clone a token created from an auth method"));
    }
    let description = if description.is_empty() { &stored.description } else { description };
    let row = AclTokenV1 {
        accessor: context.new_id,
        secret: SecretV1(new_secret(context.rng)),
        description: Name::clone(description),
        created_ms: context.now_ms,
        create_index: LogIndex::ZERO,
        modify_index: LogIndex::ZERO,
        ..(*stored).clone()
    };
    Ok(AclChange::create(AclRowV1::Token(Box::new(row.spelled("")))))
}

pub(super) fn delete(accessor: &str, context: &WriteContext<'_>) -> Result<AclChange, RpcError> {
    let accessor: AclId =
        accessor.parse().map_err(|_| rejected("Accessor ID is missing or an invalid UUID"))?;
    if accessor == ANONYMOUS_ACCESSOR {
        return Err(rejected("Delete operation not permitted on the anonymous token"));
    }
    let stored = context.tables.token(accessor);
    let own = context.tables.acting_token(context.secret);
    if stored.as_ref().is_some_and(|row| *row.secret.0 == *context.secret)
        || own.is_some_and(|own| own.accessor == accessor)
    {
        let text = "Deletion of the request's authorization token is not permitted";
        return Err(rejected(text));
    }
    Ok(AclChange::delete(stored, |row| AclKeyV1::Token(row.accessor)))
}

/// Returns a token that only has the links and identities of the input.
fn permissions(
    input: &AclTokenInput,
    local: bool,
    context: &WriteContext<'_>,
) -> Result<AclTokenV1, RpcError> {
    let owner = LinkOwnerKind::Token { local };
    Ok(AclTokenV1 {
        roles: links::roles(&input.roles, &context.tables)?,
        policies: links::policies(&input.policies, &context.tables)?,
        service_identities: links::services(&input.service_identities, owner)?,
        node_identities: links::nodes(&input.node_identities, owner)?,
        templated_policies: links::templated(&input.templated_policies, owner)?,
        ..empty_token(context.new_id)
    })
}

/// Returns a token without permissions.
pub(crate) fn empty_token(accessor: AclId) -> AclTokenV1 {
    AclTokenV1 {
        accessor,
        secret: SecretV1::default(),
        description: Name::default(),
        policies: Vec::new(),
        roles: Vec::new(),
        service_identities: Vec::new(),
        node_identities: Vec::new(),
        templated_policies: Vec::new(),
        local: false,
        auth_method: Name::default(),
        expires_ms: 0,
        created_ms: 0,
        create_index: LogIndex::ZERO,
        modify_index: LogIndex::ZERO,
    }
}

/// Returns the time at which a new token expires, in Unix milliseconds; 0 if never.
fn expiry(input: &AclTokenInput, now_ms: u64) -> Result<u64, RpcError> {
    if input.ttl_ns < 0 {
        let ttl = GoDuration(input.ttl_ns);
        return Err(rejected(format!("Token Expiration TTL '{ttl}' should be > 0")));
    }
    let ttl_ms = u64::try_from(input.ttl_ns).unwrap_or(0).div_ceil(1_000_000);
    let expires_ms = match (input.expires_ms.filter(|at| *at > 0), ttl_ms) {
        (None, 0) => return Ok(0),
        (None, ttl_ms) => now_ms.saturating_add(ttl_ms),
        (Some(at), 0) => at,
        (Some(_), _) => {
            let text = "Token Expiration TTL and Expiration Time cannot both be set";
            return Err(rejected(text));
        }
    };
    let Some(left_ms) = expires_ms.checked_sub(now_ms) else {
        return Err(rejected("ExpirationTime cannot be before CreateTime"));
    };
    if left_ms < TTL_MIN_MS {
        let (least, left) = (GoDuration::from_millis(TTL_MIN_MS), GoDuration::from_millis(left_ms));
        return Err(rejected(format!(
            "ExpirationTime cannot be less than {least} in the future (was {left})"
        )));
    }
    Ok(expires_ms)
}

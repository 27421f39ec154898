//! Logins create tokens, and logouts delete them (Consul API docs, /v1/acl/login).

use std::sync::Arc;

use model::acl::{sign_in_method, sign_in_secret};
use model::command::{AclKeyV1, AclRowV1};
use model::row::{AclAuthMethodV1, AclTokenV1, NameMap, SecretV1};
use model::rpc::RpcError;
use model::text::duration::quote;
use model::{AclId, Name};

use super::{AclChange, WriteContext, empty_token, new_secret};
use crate::acl::login::{BoundPermissions, LoginAttributes, bind};
use crate::acl::{PERMISSION_DENIED, rejected};

/// Default lifetime of a person's token. A token keeps its permissions when its person leaves a group
/// or the company.
const PERSONS_LOGIN_MS: u64 = 8 * 3_600_000;

/// Verified credentials.
pub(crate) struct VerifiedLogin<'a> {
    /// The auth method that has verified them.
    pub(crate) method: &'a AclAuthMethodV1,
    /// The facts about the caller that the method knows.
    pub(crate) attributes: &'a LoginAttributes,
    /// Data that the caller gave, for the description of the token.
    pub(crate) meta: &'a NameMap,
    /// How the caller has logged in, for the description of the token.
    pub(crate) way: LoginKind,
}

/// The ways to log in.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum LoginKind {
    /// The caller has sent credentials.
    Credentials,
    /// The caller has logged in at an OpenID Connect provider.
    Oidc,
}

/// Validates a login. The binding rules of the method determine the permissions of the token.
pub(crate) fn log_in(
    credentials: &VerifiedLogin<'_>,
    context: &WriteContext<'_>,
) -> Result<AclChange, RpcError> {
    let VerifiedLogin { method, attributes, meta, way } = credentials;
    let tables = &context.tables;
    let BoundPermissions { services, nodes, roles, policies, templated } =
        bind(&tables.binding_rules(), attributes, &context.config.datacenter);
    let roles = existing(&roles, |name| tables.role_named(name).map(|row| row.id));
    let policies = existing(&policies, |name| tables.policy_named(name).map(|row| row.id));
    let has_nothing = services.is_empty()
        && nodes.is_empty()
        && roles.is_empty()
        && policies.is_empty()
        && templated.is_empty();
    if has_nothing {
        if let Some(person) = &attributes.person {
            let groups = attributes.group_names().join(", ");
            tracing::info!(auth_method = %method.name, %person, groups,
                "login: no binding rule gives this person a permission");
        }
        return Err(RpcError::Forbidden(PERMISSION_DENIED.to_owned()));
    }
    let text = match (&attributes.person, way) {
        // The history of files and the audit log show the description as the author.
        (Some(person), _) => format!("{person} via {}", method.name),
        (None, LoginKind::Credentials) => "token created via login".to_owned(),
        (None, LoginKind::Oidc) => "token created via OIDC login".to_owned(),
    };
    let accessor = match &attributes.identity {
        Some(person) => state::accessor_of_person(context.new_id, person),
        None => context.new_id,
    };
    let ttl_ms = lifetime_ms(method);
    // A name is only for display, so it prevents no login.
    let name = crate::acl::login::token_name(method, attributes).unwrap_or_default();
    let label = model::acl::AclLabel { description: &description(&text, meta)?, name: &name };
    Ok(AclChange::create(AclRowV1::Token(Box::new(AclTokenV1 {
        secret: SecretV1(new_secret(context.rng)),
        description: label.stored(),
        policies,
        roles,
        service_identities: services,
        node_identities: nodes,
        templated_policies: templated,
        local: &*method.token_locality != "global",
        auth_method: Name::clone(&method.name),
        expires_ms: if ttl_ms == 0 { 0 } else { context.now_ms.saturating_add(ttl_ms) },
        created_ms: context.now_ms,
        ..empty_token(accessor)
    }))))
}

/// Validates a sign-in. The request must have the user's own token, so a sign-in cannot extend itself.
pub(super) fn sign_in(context: &WriteContext<'_>) -> Result<AclChange, RpcError> {
    let token = context.tables.token_by_secret(context.secret).ok_or(RpcError::AclNotFound)?;
    let user = context.tables.user_of(token.accessor);
    let user = user.ok_or_else(|| RpcError::Forbidden(PERMISSION_DENIED.to_owned()))?;

    let end_ms = context.now_ms.saturating_add(PERSONS_LOGIN_MS);
    Ok(AclChange::create(AclRowV1::Token(Box::new(AclTokenV1 {
        secret: SecretV1(sign_in_secret(context.rng.bytes16())),
        description: format!("Sign-in of {}", user.name).into(),
        auth_method: sign_in_method(token.accessor),
        expires_ms: if token.expires_ms == 0 { end_ms } else { end_ms.min(token.expires_ms) },
        created_ms: context.now_ms,
        ..empty_token(state::accessor_of_person(context.new_id, &token.secret.0))
    }))))
}

/// Returns the lifetime of a method's tokens, or 0 if they do not expire.
fn lifetime_ms(method: &AclAuthMethodV1) -> u64 {
    match (method.max_token_ttl_ns, &*method.kind) {
        (0, "ldap" | "oidc") => PERSONS_LOGIN_MS,
        (nanoseconds, _) => nanoseconds.div_ceil(1_000_000),
    }
}

/// Returns the ids of the objects with these names, each once. Leaves out names without an object.
fn existing(names: &[Name], find: impl Fn(&str) -> Option<AclId>) -> Vec<AclId> {
    let ids: Vec<AclId> = names.iter().filter_map(|name| find(name)).collect();
    super::links::without_repetitions(&ids)
}

fn description(text: &str, meta: &NameMap) -> Result<Name, RpcError> {
    if meta.is_empty() {
        return Ok(text.into());
    }
    let json = serde_json::to_string(meta).map_err(|error| rejected(error.to_string()))?;
    // Go writes these characters in this way, and clients compare the text.
    let json = json.replace('&', "\\u0026").replace('<', "\\u003c").replace('>', "\\u003e");
    Ok(format!("{text}: {json}").into())
}

/// Validates a logout, which deletes the token of the request.
pub(crate) fn log_out(context: &WriteContext<'_>) -> Result<AclChange, RpcError> {
    if context.secret.is_empty() {
        return Err(rejected("Supplied token does not exist"));
    }
    let token = context.tables.token_by_secret(context.secret).ok_or(RpcError::AclNotFound)?;
    if token.auth_method.is_empty() {
        return Err(RpcError::PermissionDenied("token wasn't created via login".to_owned()));
    }
    Ok(AclChange::Delete(AclKeyV1::Token(token.accessor)))
}

/// Returns the auth method of a login.
pub(crate) fn method_of_login(
    name: &str,
    context: &WriteContext<'_>,
) -> Result<Arc<AclAuthMethodV1>, RpcError> {
    let quoted = quote(name);
    let method = context.tables.auth_method(name).ok_or_else(|| {
        RpcError::Forbidden(format!("ACL not found: auth method {quoted} not found"))
    })?;

    match context.role().source().filter(|_| &*method.token_locality == "global") {
        Some(primary) => Err(rejected(format!(
            "the auth method {quoted} creates global tokens, which only the primary datacenter can; \
             create it in {primary}, or change its TokenLocality to local"
        ))),
        None => Ok(method),
    }
}

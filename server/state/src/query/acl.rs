//! Reads of access control. The index of a read is the highest index of the tables that its
//! response depends on. A response with tokens or roles also contains the names of the policies and
//! roles to which these link. Such a response therefore depends on the tables of policies and roles
//! too.

use std::sync::Arc;

use model::acl::{AclNames, AclRead, AclReply, AclUser, TokenFilter, secret_hash, sign_in_method};
use model::row::{
    AclAuthMethodV1, AclBindingRuleV1, AclPolicyV1, AclRoleV1, AclTokenV1, AclUserV1, SecretV1,
};
use model::rpc::Body;
use model::{AclId, LogIndex};

use super::QueryResult;
use crate::change::Table;
use crate::fold::{fold, fold_str, same};
use crate::person::is_sign_in_of;
use crate::state::{Space, State};
use crate::table::Acl;

const TABLES: [Table; 6] = [
    Table::AclTokens,
    Table::AclPolicies,
    Table::AclRoles,
    Table::AclAuthMethods,
    Table::AclBindingRules,
    Table::AclUsers,
];

/// Returns the tables that the response to a read depends on.
pub(super) fn tables_of(read: &AclRead) -> &'static [Table] {
    match read {
        AclRead::Token { .. } | AclRead::OwnToken { .. } | AclRead::Tokens(_) => {
            &[Table::AclTokens, Table::AclPolicies, Table::AclRoles]
        }
        AclRead::Policy { .. } | AclRead::PolicyNamed { .. } | AclRead::Policies => {
            &[Table::AclPolicies]
        }
        AclRead::Role { .. } | AclRead::RoleNamed { .. } | AclRead::Roles { .. } => {
            &[Table::AclRoles, Table::AclPolicies]
        }
        AclRead::AuthMethod { .. } | AclRead::AuthMethods | AclRead::OidcMethods => {
            &[Table::AclAuthMethods]
        }
        AclRead::BindingRule { .. } | AclRead::BindingRules { .. } => &[Table::AclBindingRules],
        AclRead::User { .. } | AclRead::Users => {
            &[Table::AclUsers, Table::AclTokens, Table::AclPolicies, Table::AclRoles]
        }
        AclRead::Identity
        | AclRead::IdentityWithout(_)
        | AclRead::Replication
        | AclRead::Login { .. }
        | AclRead::Grants(_)
        | AclRead::Recheck(_)
        | AclRead::MayRegister { .. }
        | AclRead::Members { .. }
        | AclRead::SignedInUser
        | AclRead::SigningToken { .. } => &[],
    }
}

/// Runs a read. Returns `None` if the response also depends on the token of the request or on the
/// server itself.
///
/// Lists include expired tokens, because the state does not know the time of day.
pub(super) fn read(space: &Space, read: &AclRead) -> Option<QueryResult> {
    let acl = &space.acl;
    let reply = match read {
        AclRead::Token { accessor, expanded: false } => {
            tokens(acl, one(accessor.parse().ok().and_then(|id| acl.tokens.get(id))))
        }
        AclRead::Tokens(filter) => tokens(acl, filtered(acl, filter)),
        AclRead::Policy { id } => {
            AclReply::Policies(one(id.parse().ok().and_then(|id| acl.policies.get(id))))
        }
        AclRead::PolicyNamed { name } => AclReply::Policies(one(acl.policies.named(&fold(name)))),
        AclRead::Policies => AclReply::Policies(acl.policies.iter().cloned().collect()),
        AclRead::Role { id } => roles(acl, one(id.parse().ok().and_then(|id| acl.roles.get(id)))),
        AclRead::RoleNamed { name } => roles(acl, one(acl.roles.named(&fold(name)))),
        AclRead::Roles { policy } => {
            let found = acl.roles.iter().filter(|row| links_to(&row.policies, policy));
            roles(acl, found.cloned().collect())
        }
        AclRead::AuthMethod { name } => {
            AclReply::AuthMethods(one(acl.auth_methods.get(&fold(name))))
        }
        AclRead::AuthMethods => AclReply::AuthMethods(acl.auth_methods.values().cloned().collect()),
        AclRead::OidcMethods => {
            let found =
                acl.auth_methods.values().filter(|row| matches!(&*row.kind, "oidc" | "ldap"));
            AclReply::AuthMethods(found.map(|row| Arc::new(without_settings(row))).collect())
        }
        AclRead::BindingRule { id } => {
            AclReply::BindingRules(one(id.parse().ok().and_then(|id| acl.binding_rules.get(id))))
        }
        AclRead::BindingRules { auth_method } => AclReply::BindingRules(match &**auth_method {
            "" => acl.binding_rules.iter().cloned().collect(),
            _ => acl.binding_rules.of_method(&fold(auth_method)).cloned().collect(),
        }),
        AclRead::User { name } => users(acl, one(acl.users.named(&fold(name)))),
        AclRead::Users => users(acl, acl.users.iter().cloned().collect()),
        AclRead::Token { expanded: true, .. }
        | AclRead::Login { .. }
        | AclRead::SigningToken { .. }
        | AclRead::OwnToken { .. }
        | AclRead::Identity
        | AclRead::IdentityWithout(_)
        | AclRead::Grants(_)
        | AclRead::Recheck(_)
        | AclRead::MayRegister { .. }
        | AclRead::Members { .. }
        | AclRead::SignedInUser
        | AclRead::Replication => return None,
    };
    let missing = !is_list(read) && is_empty(&reply);
    let index = space.indexes.max(tables_of(read));
    Some(QueryResult { missing, ..QueryResult::new(index, Body::Acl(Box::new(reply))) })
}

fn is_list(read: &AclRead) -> bool {
    matches!(
        read,
        AclRead::Tokens(_)
            | AclRead::Policies
            | AclRead::Roles { .. }
            | AclRead::AuthMethods
            | AclRead::OidcMethods
            | AclRead::BindingRules { .. }
            | AclRead::Users
    )
}

fn is_empty(reply: &AclReply) -> bool {
    match reply {
        AclReply::Tokens(rows, _) => rows.is_empty(),
        AclReply::Policies(rows) => rows.is_empty(),
        AclReply::Roles(rows, _) => rows.is_empty(),
        AclReply::AuthMethods(rows) => rows.is_empty(),
        AclReply::BindingRules(rows) => rows.is_empty(),
        AclReply::Users(rows, _) => rows.is_empty(),
        AclReply::ExpandedToken(_)
        | AclReply::Identity(_)
        | AclReply::Replication(_)
        | AclReply::Grants(_)
        | AclReply::Recheck(_)
        | AclReply::Members(_)
        | AclReply::Deleted(_)
        | AclReply::LoginUrl(_) => false,
    }
}

fn one<R>(row: Option<&Arc<R>>) -> Vec<Arc<R>> {
    row.cloned().into_iter().collect()
}

/// Returns a copy of an auth method without its settings, which may contain secrets.
fn without_settings(row: &AclAuthMethodV1) -> AclAuthMethodV1 {
    AclAuthMethodV1 { config: SecretV1::default(), ..row.clone() }
}

fn tokens(acl: &Acl, rows: Vec<Arc<AclTokenV1>>) -> AclReply {
    let policies = rows.iter().flat_map(|row| &row.policies);
    let names = acl.names(policies, rows.iter().flat_map(|row| &row.roles));
    AclReply::Tokens(rows, names)
}

/// Leaves out users whose token has not been copied from the primary datacenter yet.
fn users(acl: &Acl, rows: Vec<Arc<AclUserV1>>) -> AclReply {
    let with_token = |user: Arc<AclUserV1>| {
        Some(AclUser { token: Arc::clone(acl.tokens.get(user.accessor)?), user })
    };
    let rows: Vec<AclUser> = rows.into_iter().filter_map(with_token).collect();
    let policies = rows.iter().flat_map(|row| &row.token.policies);
    let names = acl.names(policies, rows.iter().flat_map(|row| &row.token.roles));
    AclReply::Users(rows, names)
}

fn roles(acl: &Acl, rows: Vec<Arc<AclRoleV1>>) -> AclReply {
    let names = acl.names(rows.iter().flat_map(|row| &row.policies), []);
    AclReply::Roles(rows, names)
}

/// Returns the tokens that match every field that is set in the filter.
fn filtered(acl: &Acl, filter: &TokenFilter) -> Vec<Arc<AclTokenV1>> {
    let matches = |row: &&Arc<AclTokenV1>| {
        links_to(&row.policies, &filter.policy)
            && links_to(&row.roles, &filter.role)
            && (filter.service.is_empty() || is_for_service(row, &filter.service))
    };
    match &*filter.auth_method {
        "" => acl.tokens.iter().filter(matches).cloned().collect(),
        name => acl.tokens.of_method(&fold_str(name)).filter(matches).cloned().collect(),
    }
}

/// Whether the links of an object contain the id by which the client filters. An empty text selects
/// all objects.
fn links_to(links: &[AclId], wanted: &str) -> bool {
    wanted.is_empty() || wanted.parse().is_ok_and(|id| links.contains(&id))
}

/// Whether a token has an identity for this service, or the template `builtin/service`, which gives
/// the same permissions.
fn is_for_service(row: &AclTokenV1, service: &str) -> bool {
    let templated = row.templated_policies.iter().filter(|row| &*row.template == "builtin/service");
    let identities = row.service_identities.iter().map(|row| &row.service);
    identities.chain(templated.map(|row| &row.name)).any(|name| same(name, service))
}

/// The tables of access control, as they are in one [`State`]. Getting and cloning this value costs
/// next to nothing.
#[derive(Debug, Clone)]
pub struct AclTables {
    pub(super) space: Arc<Space>,
    bootstrap: LogIndex,
    configured_secrets: Arc<Vec<[u8; 32]>>,
}

impl State {
    /// Returns the tables of access control. All namespaces use those of the namespace `default`.
    pub fn acl(&self) -> AclTables {
        let space = self.spaces.get("default").cloned().unwrap_or_default();
        let configured_secrets = Arc::clone(&self.configured_secrets);
        AclTables { space, bootstrap: self.acl_bootstrap, configured_secrets }
    }
}

impl AclTables {
    /// Whether a leader with this secret as its `initial_management` has created or found its token.
    pub fn has_had_secret(&self, secret: &str) -> bool {
        self.configured_secrets.contains(&secret_hash(secret))
    }

    /// Returns the token with this secret, even if it has expired.
    pub fn token_by_secret(&self, secret: &str) -> Option<Arc<AclTokenV1>> {
        self.space.acl.tokens.with_secret(secret).cloned()
    }

    /// Returns the token as which a secret counts, even if it has expired. For a sign-in, this is the token
    /// of its user, with the secret, the auth method and the expiry of the sign-in.
    pub fn acting_token(&self, secret: &str) -> Option<Arc<AclTokenV1>> {
        let token = self.token_by_secret(secret)?;
        let Some(user) = token.signed_in_user() else { return Some(token) };
        let user = self.token(user).filter(|user| is_sign_in_of(&token, user))?;

        Some(Arc::new(AclTokenV1 {
            secret: token.secret.clone(),
            auth_method: token.auth_method.clone(),
            expires_ms: token.expires_ms,
            ..AclTokenV1::clone(&user)
        }))
    }

    /// Returns the secret with this hash that counts as a token: its own, or that of a sign-in.
    pub fn secret_with_hash(&self, accessor: AclId, hash: &[u8; 32]) -> Option<SecretV1> {
        let (tokens, method) = (&self.space.acl.tokens, sign_in_method(accessor));
        let mut all = tokens.get(accessor).into_iter().chain(tokens.of_method(&method));
        all.find(|token| secret_hash(&token.secret.0) == *hash).map(|token| token.secret.clone())
    }

    /// Returns the token with this accessor id, even if it has expired.
    pub fn token(&self, accessor: AclId) -> Option<Arc<AclTokenV1>> {
        self.space.acl.tokens.get(accessor).cloned()
    }

    /// Returns all tokens, ordered by accessor id.
    pub fn tokens(&self) -> Vec<Arc<AclTokenV1>> {
        self.space.acl.tokens.iter().cloned().collect()
    }

    /// Returns the tokens with this description, even if they have expired. Looks at all tokens.
    pub fn tokens_described(&self, description: &str) -> Vec<Arc<AclTokenV1>> {
        let tokens = self.space.acl.tokens.iter();
        tokens.filter(|row| *row.description == *description).cloned().collect()
    }

    /// Returns the user with this name, without regard to case.
    pub fn user_named(&self, name: &str) -> Option<Arc<AclUserV1>> {
        self.space.acl.users.named(&fold_str(name)).cloned()
    }

    /// Returns the user of the token with this accessor id.
    pub fn user_of(&self, accessor: AclId) -> Option<Arc<AclUserV1>> {
        self.space.acl.users.get(accessor).cloned()
    }

    /// Returns all users, ordered by name.
    pub fn users(&self) -> Vec<Arc<AclUserV1>> {
        self.space.acl.users.iter().cloned().collect()
    }

    /// Returns the tokens that have expired at `now_ms` (Unix time in milliseconds), in the order
    /// in which they expired. The cost does not depend on the number of valid tokens.
    pub fn expired_tokens(&self, now_ms: u64) -> impl Iterator<Item = &Arc<AclTokenV1>> {
        self.space.acl.tokens.expired(now_ms)
    }

    /// Returns the policy with this id.
    pub fn policy(&self, id: AclId) -> Option<Arc<AclPolicyV1>> {
        self.space.acl.policies.get(id).cloned()
    }

    /// Returns the policy with this name, without regard to case.
    pub fn policy_named(&self, name: &str) -> Option<Arc<AclPolicyV1>> {
        self.space.acl.policies.named(&fold_str(name)).cloned()
    }

    /// Returns all policies, ordered by name.
    pub fn policies(&self) -> Vec<Arc<AclPolicyV1>> {
        self.space.acl.policies.iter().cloned().collect()
    }

    /// Returns the role with this id.
    pub fn role(&self, id: AclId) -> Option<Arc<AclRoleV1>> {
        self.space.acl.roles.get(id).cloned()
    }

    /// Returns the role with this name, without regard to case.
    pub fn role_named(&self, name: &str) -> Option<Arc<AclRoleV1>> {
        self.space.acl.roles.named(&fold_str(name)).cloned()
    }

    /// Returns all roles, ordered by name.
    pub fn roles(&self) -> Vec<Arc<AclRoleV1>> {
        self.space.acl.roles.iter().cloned().collect()
    }

    /// Returns the auth method with this name, without regard to case.
    pub fn auth_method(&self, name: &str) -> Option<Arc<AclAuthMethodV1>> {
        self.space.acl.auth_methods.get(&fold_str(name)).cloned()
    }

    /// Returns all auth methods, ordered by name.
    pub fn auth_methods(&self) -> Vec<Arc<AclAuthMethodV1>> {
        self.space.acl.auth_methods.values().cloned().collect()
    }

    /// Returns the binding rule with this id.
    pub fn binding_rule(&self, id: AclId) -> Option<Arc<AclBindingRuleV1>> {
        self.space.acl.binding_rules.get(id).cloned()
    }

    /// Returns all binding rules, ordered by id.
    pub fn binding_rules(&self) -> Vec<Arc<AclBindingRuleV1>> {
        self.space.acl.binding_rules.iter().cloned().collect()
    }

    /// Returns the names of these policies and roles. Leaves out those that do not exist.
    pub fn names<'a>(
        &self,
        policies: impl IntoIterator<Item = &'a AclId>,
        roles: impl IntoIterator<Item = &'a AclId>,
    ) -> AclNames {
        self.space.acl.names(policies, roles)
    }

    /// Index of the last bootstrap: the log entry that created the first token with all
    /// permissions, or a later one that replaced a lost token. 0 if there was none.
    pub fn bootstrap_index(&self) -> LogIndex {
        self.bootstrap
    }

    /// Index of the last log entry that changed any of the tables.
    pub fn index(&self) -> LogIndex {
        self.space.indexes.max(&TABLES)
    }
}

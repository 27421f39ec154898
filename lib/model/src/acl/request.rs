//! Requests and replies for the objects of access control.
//!
//! Texts in requests are as the client wrote them. The server parses and checks them, because it
//! reports all errors with Consul's texts.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::builtin::UNCHECKED_ACCESSOR;
use super::grant::{GrantReply, GrantRequest};
use super::known_rules::KnownRules;
use super::recheck::{RecheckReply, RecheckRequest};
use super::team::{TeamMember, TeamRole};
use super::user::{AclUser, AclUserInput, PasswordLogin, SignedText};
use crate::id::{AclId, Name};
use crate::row::{
    AclAuthMethodV1, AclBindingRuleV1, AclPolicyV1, AclRoleV1, AclTokenV1, NameMap, NodeIdentityV1,
    SecretV1, ServiceIdentityV1, TemplatedPolicyV1,
};

/// A read. All reads can block, except `Identity`, `Replication`, `Login`, `SigningToken` and
/// `Grants`. `OwnToken`, `Identity`, `Replication`, `OidcMethods`, `Login` and `Grants` need no
/// permission. The others need `acl:read`, unless their comment names another permission.
#[expect(missing_docs, reason = "the line above each variant says what its fields are")]
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum AclRead {
    /// Reads the token with this accessor id. `expanded` adds everything that gives the token
    /// permissions.
    Token { accessor: Name, expanded: bool },
    /// Reads the token of the request.
    OwnToken { expanded: bool },
    /// Lists tokens.
    Tokens(TokenFilter),
    /// Reads the policy with this id.
    Policy { id: Name },
    /// Reads the policy with this name.
    PolicyNamed { name: Name },
    /// Lists all policies.
    Policies,
    /// Reads the role with this id.
    Role { id: Name },
    /// Reads the role with this name.
    RoleNamed { name: Name },
    /// Lists the roles that have the policy with this id, or all roles if the id is empty.
    Roles { policy: Name },
    /// Reads the auth method with this name.
    AuthMethod { name: Name },
    /// Lists all auth methods.
    AuthMethods,
    /// Reads the binding rule with this id.
    BindingRule { id: Name },
    /// Lists the binding rules of this auth method, or all binding rules if the name is empty.
    BindingRules { auth_method: Name },
    /// Returns what the token of the request may do. Agents use the result to check permissions for
    /// their own endpoints.
    Identity,
    /// Reads the state of the replication from the primary datacenter.
    Replication,
    /// Lists the auth methods of type `oidc` and `ldap` without their settings, for users who want to
    /// log in.
    OidcMethods,
    /// Reads the user with this name.
    User { name: Name },
    /// Lists all users.
    Users,
    /// Returns the token of the user with this name and password. With `accepts_secret`, the
    /// password can also be the secret of any token, whatever the name is.
    Login { login: Box<PasswordLogin>, accepts_secret: bool },
    /// Returns the token that has made a signature, for the agent of this node. Needs `node:write`.
    SigningToken { node: Name, signed: Box<SignedText> },
    /// Certifies which services the token of the request may register.
    Grants(Box<GrantRequest>),
    /// Checks what an agent keeps for an outage.
    Recheck(Box<RecheckRequest>),
    /// Fails if an instance with this name would take over a name of a service that the token may
    /// not write. The reply is an empty list of tokens.
    MayRegister { service: Name },
    /// Lists the members of the team that has this namespace. Its owners need no `acl:read`.
    Members { namespace: Name },
    /// Returns the token of the user, if the request has that of a sign-in, and otherwise no token. Needs
    /// no permission. Agents keep it for what must outlast the sign-in, and never give it to a client.
    SignedInUser,
    /// Like `Identity`, but the policies with these rules have [`KnownRules::LEFT_OUT`] instead.
    IdentityWithout(Vec<KnownRules>),
}

/// Selects tokens. At most one field may be set; the others are empty.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct TokenFilter {
    /// Id of a policy that the tokens have.
    pub policy: Name,
    /// Id of a role that the tokens have.
    pub role: Name,
    /// Name of the auth method that created the tokens.
    pub auth_method: Name,
    /// Name of a service for which the tokens have an identity.
    pub service: Name,
}

/// A write. `Bootstrap`, `Logout` and all kinds of logins need no permission; the others need
/// `acl:write`, unless their comment says otherwise.
#[expect(missing_docs, reason = "the line above each variant says what its fields are")]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum AclWrite {
    /// Creates the first token, which has all permissions. If `secret` is empty, the token gets a
    /// random secret.
    Bootstrap { secret: SecretV1 },
    /// Creates a token.
    TokenCreate(AclTokenInput),
    /// Changes the token whose accessor id is in the input.
    TokenUpdate(AclTokenInput),
    /// Creates a token with the permissions of another one.
    TokenClone { accessor: Name, description: Name },
    /// Deletes a token.
    TokenDelete { accessor: Name },
    /// Creates a policy.
    PolicyCreate(AclPolicyInput),
    /// Changes the policy whose id is in the input.
    PolicyUpdate(AclPolicyInput),
    /// Deletes a policy.
    PolicyDelete { id: Name },
    /// Creates a role.
    RoleCreate(AclRoleInput),
    /// Changes the role whose id is in the input.
    RoleUpdate(AclRoleInput),
    /// Deletes a role.
    RoleDelete { id: Name },
    /// Creates or changes an auth method.
    AuthMethodPut(AclAuthMethodV1),
    /// Deletes an auth method, its binding rules and the tokens that it created.
    AuthMethodDelete { name: Name },
    /// Creates a binding rule.
    BindingRuleCreate(BindingRuleInput),
    /// Changes the binding rule whose id is in the input.
    BindingRuleUpdate(BindingRuleInput),
    /// Deletes a binding rule.
    BindingRuleDelete { id: Name },
    /// Exchanges credentials of another system for a token.
    Login { auth_method: Name, bearer: SecretV1, meta: NameMap },
    /// Deletes the token of the request, which must have been created by a login.
    Logout,
    /// Begins a login at an OpenID Connect provider. Only the leader that has begun a login can end
    /// it.
    OidcStart(OidcStart),
    /// Ends a login at an OpenID Connect provider, and creates a token.
    OidcCallback(OidcCallback),
    /// Creates a user and its token.
    UserCreate(AclUserInput),
    /// Changes a user's token. A new password also gives the token a new secret.
    UserUpdate(AclUserInput),
    /// Deletes a user and its token.
    UserDelete { name: Name },
    /// Like `UserUpdate`, unless the user has other roles than those with these ids. The reply is
    /// then `false`. Unlike an index, ids are the same in all datacenters.
    UserUpdateIf { input: AclUserInput, roles: Vec<AclId> },
    /// Replaces a user's password, and returns the user's token with a new secret. Needs only the old
    /// password.
    PasswordChange { login: PasswordLogin, new: SecretV1 },
    /// Replaces the role of a user in the team that has this namespace, and returns its members.
    /// Owners need no `acl:write` to choose publishers, editors and readers.
    MemberSet { namespace: Name, user: Name, role: Option<TeamRole> },
    /// Creates a sign-in for the user whose own token the request has. Needs no permission.
    SignIn,
    /// Deletes the namespace of a team and its objects in one step, which one undo takes back.
    TeamDelete(super::TeamRemoval),
}

impl AclWrite {
    /// Whether the leader has to contact an OpenID Connect provider to handle this request. That
    /// can take seconds, and an attempt to end a login cannot be repeated.
    pub fn asks_provider(&self) -> bool {
        matches!(self, Self::OidcStart(_) | Self::OidcCallback(_))
    }
}

// `Op` must be hashable, so that equal reads can be found. This type is a write, so hashing its
// kind is sufficient.
impl std::hash::Hash for AclWrite {
    fn hash<H: std::hash::Hasher>(&self, state: &mut H) {
        std::mem::discriminant(self).hash(state);
    }
}

/// Begins a login at an OpenID Connect provider (Consul API docs, /v1/acl/oidc/auth-url).
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct OidcStart {
    /// Name of the auth method.
    pub auth_method: Name,
    /// Address to which the provider sends the user's browser after the login.
    pub redirect_uri: Name,
    /// Text that the client must send again when it ends the login; may be empty.
    pub client_nonce: SecretV1,
    /// Data for the description of the token.
    pub meta: NameMap,
}

/// Ends a login at an OpenID Connect provider (Consul API docs, /v1/acl/oidc/callback).
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct OidcCallback {
    /// Name of the auth method.
    pub auth_method: Name,
    /// Identifies the login.
    pub state: SecretV1,
    /// Code from the provider, which the leader exchanges for the user's claims.
    pub code: SecretV1,
    /// See [`OidcStart::client_nonce`].
    pub client_nonce: SecretV1,
    /// Further data for the description of the token.
    pub meta: NameMap,
}

/// A link to a policy or role. If both fields are set, the id counts.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AclLink {
    /// Id of the object; may be empty.
    pub id: Name,
    /// Name of the object; may be empty.
    pub name: Name,
}

/// A token as the client wrote it. Empty texts stand for missing fields.
#[expect(missing_docs, reason = "see `AclTokenV1` for the fields that it also has")]
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AclTokenInput {
    pub accessor: Name,
    pub secret: SecretV1,
    pub description: Name,
    pub policies: Vec<AclLink>,
    pub roles: Vec<AclLink>,
    pub service_identities: Vec<ServiceIdentityV1>,
    pub node_identities: Vec<NodeIdentityV1>,
    pub templated_policies: Vec<TemplatedPolicyV1>,
    pub local: bool,
    pub auth_method: Name,
    /// Time from which the token is invalid, in Unix milliseconds.
    pub expires_ms: Option<u64>,
    /// Lifetime of the token in nanoseconds; 0 if none.
    pub ttl_ns: i64,
}

/// A policy as the client wrote it. The id is empty for a new policy.
#[expect(missing_docs, reason = "see `AclPolicyV1`")]
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AclPolicyInput {
    pub id: Name,
    pub name: Name,
    pub description: Name,
    pub rules: Name,
    pub datacenters: Vec<Name>,
}

/// A role as the client wrote it. The id is empty for a new role.
#[expect(missing_docs, reason = "see `AclRoleV1`")]
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AclRoleInput {
    pub id: Name,
    pub name: Name,
    pub description: Name,
    pub policies: Vec<AclLink>,
    pub service_identities: Vec<ServiceIdentityV1>,
    pub node_identities: Vec<NodeIdentityV1>,
    pub templated_policies: Vec<TemplatedPolicyV1>,
}

/// A binding rule as the client wrote it. The id is empty for a new rule.
#[expect(missing_docs, reason = "see `AclBindingRuleV1`")]
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BindingRuleInput {
    pub id: Name,
    pub description: Name,
    pub auth_method: Name,
    pub selector: Name,
    pub bind_type: Name,
    pub bind_name: Name,
    pub bind_vars: NameMap,
}

/// Content of a reply. Lists are sorted as Consul sorts them: tokens and binding rules by id, the
/// others by name. A read of one object returns a list with one element, or an empty list if there
/// is no such object. Writes return the new object in the same way.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum AclReply {
    /// Tokens, and the names of the policies and roles to which they link. The secrets are
    /// `<hidden>` if the caller may not write tokens.
    Tokens(Vec<Arc<AclTokenV1>>, AclNames),
    /// One token with everything that gives it permissions.
    ExpandedToken(Box<ExpandedToken>),
    /// Policies.
    Policies(Vec<Arc<AclPolicyV1>>),
    /// Roles, and the names of the policies to which they link.
    Roles(Vec<Arc<AclRoleV1>>, AclNames),
    /// Auth methods.
    AuthMethods(Vec<Arc<AclAuthMethodV1>>),
    /// Binding rules.
    BindingRules(Vec<Arc<AclBindingRuleV1>>),
    /// For `Identity`: what the token may do.
    Identity(AclIdentity),
    /// For `Replication`: the state of the replication.
    Replication(AclReplication),
    /// For deletions and `Logout`: whether the object existed.
    Deleted(bool),
    /// For `OidcStart`: the address at which the user logs in.
    LoginUrl(SecretV1),
    /// Users, and the names of the policies and roles to which their tokens link.
    Users(Vec<AclUser>, AclNames),
    /// For `Grants`: the grants, and the keys that verify them.
    Grants(GrantReply),
    /// For `Recheck`.
    Recheck(RecheckReply),
    /// For `Members` and `MemberSet`.
    Members(Vec<TeamMember>),
}

/// Names of policies and roles by id. Links whose id is missing here point to nothing, and clients
/// do not see them.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AclNames {
    /// Names of policies.
    pub policies: BTreeMap<AclId, Name>,
    /// Names of roles.
    pub roles: BTreeMap<AclId, Name>,
}

/// A token with everything that gives it permissions.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ExpandedToken {
    /// The token.
    pub token: Arc<AclTokenV1>,
    /// Names of the policies and roles to which the token and its roles link.
    pub names: AclNames,
    /// Policies of the token and its roles, including those made for identities and templates.
    pub policies: Vec<Arc<AclPolicyV1>>,
    /// Roles of the token.
    pub roles: Vec<Arc<AclRoleV1>>,
}

/// The permissions of a token: its policies in this datacenter, and the default for everything
/// without a rule.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AclIdentity {
    /// Accessor id of the token.
    pub accessor: AclId,
    /// Policies of the token, including those made for identities and templates. Those that are not
    /// valid in this datacenter have no rules.
    pub policies: Vec<Arc<AclPolicyV1>>,
    /// Whether everything without a rule is allowed (`default_policy`).
    pub default_allow: bool,
    /// Time from which the token is invalid, in Unix milliseconds; 0 if it never expires.
    pub expires_ms: u64,
    /// Whether the token is valid only in this datacenter.
    pub local: bool,
}

impl AclIdentity {
    /// Whether this describes the token. If a server cannot ask the primary datacenter, it instead
    /// sends what its `down_policy` allows, which says nothing about the token.
    pub fn is_checked(&self) -> bool {
        self.accessor != UNCHECKED_ACCESSOR
    }
}

/// State of the replication from the primary datacenter (Consul API docs, /v1/acl/replication).
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AclReplication {
    /// Whether this datacenter replicates from another one.
    pub enabled: bool,
    /// Whether the replication is running.
    pub running: bool,
    /// The primary datacenter; empty if replication is off.
    pub source: Name,
    /// The objects that are replicated: `policies` or `tokens`. Empty if replication is off.
    pub kind: Name,
    /// Index of the primary datacenter up to which policies are replicated.
    pub policies_index: u64,
    /// Index of the primary datacenter up to which roles are replicated.
    pub roles_index: u64,
    /// Index of the primary datacenter up to which tokens are replicated.
    pub tokens_index: u64,
    /// Time of the last successful replication, in Unix milliseconds; 0 if there was none.
    pub success_ms: u64,
    /// Time of the last replication error, in Unix milliseconds; 0 if there was none.
    pub error_ms: u64,
    /// Text of the last replication error; empty if there was none.
    pub error: Name,
}

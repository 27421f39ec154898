//! Rows of access control (Consul API docs, /v1/acl).
//!
//! In all rows, `create_index` and `modify_index` are set when the command is applied; they are
//! zero in commands. Links to policies and roles may point to rows that no longer exist. Such links
//! have no effect.

use serde::{Deserialize, Serialize};

use super::{NameMap, SecretV1};
use crate::id::{AclId, LogIndex, Name};

/// A token. Clients prove who they are with its secret.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AclTokenV1 {
    /// Public id of the token.
    pub accessor: AclId,
    /// The secret that clients send. Usually a UUID, but operators can choose any text.
    pub secret: SecretV1,
    /// Description and name, see [`crate::acl::AclLabel`].
    pub description: Name,
    /// Policies of the token.
    pub policies: Vec<AclId>,
    /// Roles of the token. Their policies apply too. One link may instead hold the spelling of the
    /// accessor id, see [`AclTokenV1::spelled`].
    pub roles: Vec<AclId>,
    /// Services that the token may register and discover.
    pub service_identities: Vec<ServiceIdentityV1>,
    /// Nodes that the token may register.
    pub node_identities: Vec<NodeIdentityV1>,
    /// Policies that are made from templates.
    pub templated_policies: Vec<TemplatedPolicyV1>,
    /// Whether the token is valid only in the datacenter that created it.
    pub local: bool,
    /// Name of the auth method that created the token at a login; empty for other tokens.
    pub auth_method: Name,
    /// Time from which the token is invalid, in Unix milliseconds; 0 if it never expires.
    pub expires_ms: u64,
    /// Time at which the token was created, in Unix milliseconds.
    pub created_ms: u64,
    /// Index of the log entry that created the token.
    pub create_index: LogIndex,
    /// Index of the log entry that last changed the token.
    pub modify_index: LogIndex,
}

/// A user: a name and a password for one token. Deleting the token deletes the user.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AclUserV1 {
    /// Accessor id of the user's token, and the key of this row. In a secondary datacenter, the
    /// token can arrive later than the user.
    pub accessor: AclId,
    /// Name in its original case. Names are unique without regard to case.
    pub name: Name,
    /// Hash of the password with its algorithm, costs and salt, in the PHC string format.
    pub password_hash: SecretV1,
    /// Index of the log entry that created the user.
    pub create_index: LogIndex,
    /// Index of the log entry that last changed the password.
    pub modify_index: LogIndex,
}

/// Gives a token the permissions that a service needs.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct ServiceIdentityV1 {
    /// Name of the service.
    pub service: Name,
    /// Datacenters in which the identity is valid; empty for all.
    pub datacenters: Vec<Name>,
}

/// Gives a token the permissions that the agent of a node needs.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct NodeIdentityV1 {
    /// Name of the node.
    pub node: Name,
    /// Datacenter of the node, the only one in which the identity is valid.
    pub datacenter: Name,
}

/// A policy made from a built-in template.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct TemplatedPolicyV1 {
    /// Name of the template, such as `builtin/service`.
    pub template: Name,
    /// Value of the template's variable `name`; empty if the template has no variable.
    pub name: Name,
    /// Datacenters in which the policy is valid; empty for all.
    pub datacenters: Vec<Name>,
}

/// A named set of rules.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AclPolicyV1 {
    /// Id of the policy.
    pub id: AclId,
    /// Name in its original case. Names are unique without regard to case.
    pub name: Name,
    /// Description for operators.
    pub description: Name,
    /// The rules, as HCL or JSON.
    pub rules: Name,
    /// Datacenters in which the policy is valid; empty for all.
    pub datacenters: Vec<Name>,
    /// Index of the log entry that created the policy.
    pub create_index: LogIndex,
    /// Index of the log entry that last changed the policy.
    pub modify_index: LogIndex,
}

/// A named set of policies and identities, which several tokens can share.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AclRoleV1 {
    /// Id of the role.
    pub id: AclId,
    /// Name in its original case. Names are unique without regard to case.
    pub name: Name,
    /// Description for operators.
    pub description: Name,
    /// Policies of the role.
    pub policies: Vec<AclId>,
    /// See [`AclTokenV1::service_identities`].
    pub service_identities: Vec<ServiceIdentityV1>,
    /// See [`AclTokenV1::node_identities`].
    pub node_identities: Vec<NodeIdentityV1>,
    /// See [`AclTokenV1::templated_policies`].
    pub templated_policies: Vec<TemplatedPolicyV1>,
    /// Index of the log entry that created the role.
    pub create_index: LogIndex,
    /// Index of the log entry that last changed the role.
    pub modify_index: LogIndex,
}

/// A method with which programs and users exchange credentials of another system for a token.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AclAuthMethodV1 {
    /// Name in its original case. Names are unique without regard to case.
    pub name: Name,
    /// Type of the method: `jwt`, `oidc`, `ldap`, `kubernetes` or `aws-iam`.
    pub kind: Name,
    /// Name for display.
    pub display_name: Name,
    /// Description, and format of the tokens' names, see [`crate::acl::AclLabel`].
    pub description: Name,
    /// Lifetime of the tokens in nanoseconds; 0 for the default of the method's type.
    pub max_token_ttl_ns: u64,
    /// Where the tokens are valid: only in this datacenter (`local` or empty), or in all
    /// datacenters (`global`).
    pub token_locality: Name,
    /// Settings of the method, as a JSON object with the client's keys. May contain secrets.
    pub config: SecretV1,
    /// Index of the log entry that created the method.
    pub create_index: LogIndex,
    /// Index of the log entry that last changed the method.
    pub modify_index: LogIndex,
}

/// Gives permissions to the tokens that logins create.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AclBindingRuleV1 {
    /// Id of the rule.
    pub id: AclId,
    /// Description for operators.
    pub description: Name,
    /// Name of the auth method to which the rule belongs.
    pub auth_method: Name,
    /// Filter expression over the attributes of the login; empty if the rule applies to all logins.
    pub selector: Name,
    /// `service`, `node`, `role`, `policy` or `templated-policy`.
    pub bind_type: Name,
    /// Name of the object to which the token is bound: a service, node, role, policy or template.
    /// May contain expressions such as `${serviceaccount.name}`.
    pub bind_name: Name,
    /// Variables of the template if `bind_type` is `templated-policy`. Values may contain
    /// expressions.
    pub bind_vars: NameMap,
    /// Index of the log entry that created the rule.
    pub create_index: LogIndex,
    /// Index of the log entry that last changed the rule.
    pub modify_index: LogIndex,
}

//! Writes the objects of access control as JSON.
//!
//! Rows link to policies and roles by id. The JSON also contains their names, and leaves out links
//! to objects that no longer exist.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::hash;
use crate::acl::{
    AclLabel, AclNames, AclReplication, AclUser, ExpandedToken, PolicyTemplate, template, templates,
};
use crate::api::catalog::indexes;
use crate::api::input;
use crate::api::json::{Json, ObjectWriter};
use crate::id::{AclId, Name};
use crate::row::{
    AclAuthMethodV1, AclBindingRuleV1, AclPolicyV1, AclRoleV1, AclTokenV1, NodeIdentityV1,
    ServiceIdentityV1, TemplatedPolicyV1,
};
use crate::text::date::rfc3339;
use crate::text::duration::GoDuration;

/// Encodes a token.
pub fn token(row: &AclTokenV1, names: &AclNames) -> Vec<u8> {
    Json::build_object(|fields| token_fields(fields, row, names))
}

/// Encodes a list of tokens.
pub fn tokens(rows: &[Arc<AclTokenV1>], names: &AclNames) -> Vec<u8> {
    list(rows, |fields, row| token_fields(fields, row, names))
}

/// Encodes a user with the permissions of its token. Neither its password nor its secret is shown.
pub fn user(row: &AclUser, names: &AclNames) -> Vec<u8> {
    Json::build_object(|fields| user_fields(fields, row, names))
}

/// Encodes a list of users.
pub fn users(rows: &[AclUser], names: &AclNames) -> Vec<u8> {
    Json::build(|json| {
        json.array(rows, |json, row| json.object(|fields| user_fields(fields, row, names)))
    })
}

/// Encodes the response to `/v1/acl/bootstrap`. Old clients expect the secret in the field `ID`.
pub fn first_token(row: &AclTokenV1, names: &AclNames) -> Vec<u8> {
    Json::build_object(|fields| {
        fields.text("ID", &row.secret.0);
        token_fields(fields, row, names);
    })
}

/// Settings of the agent. Consul adds them to the response for an expanded token.
#[derive(Debug, Clone, Copy)]
pub struct AgentAclSettings<'a> {
    /// Name of the agent's node.
    pub node: &'a str,
    /// A token's access to objects for which it has no rule: `allow` or `deny`.
    pub default_policy: &'a str,
    /// How the agent decides about tokens while no server responds, such as `extend-cache`.
    pub down_policy: &'a str,
}

/// Encodes a token with all its policies and roles.
pub fn expanded_token(expanded: &ExpandedToken, agent: AgentAclSettings<'_>) -> Vec<u8> {
    Json::build_object(|fields| {
        token_fields(fields, &expanded.token, &expanded.names);
        fields.name("ExpandedPolicies").array(&expanded.policies, |json, row| {
            json.object(|fields| policy_fields(fields, row));
        });
        fields.name("ExpandedRoles").array(&expanded.roles, |json, row| {
            json.object(|fields| role_fields(fields, row, &expanded.names));
        });
        fields.name("NamespaceDefaultPolicyIDs").null();
        fields.name("NamespaceDefaultRoleIDs").null();
        fields.text("AgentACLDefaultPolicy", agent.default_policy);
        fields.text("AgentACLDownPolicy", agent.down_policy);
        fields.text("ResolvedByAgent", agent.node);
    })
}

/// Encodes a policy.
pub fn policy(row: &AclPolicyV1) -> Vec<u8> {
    Json::build_object(|fields| policy_fields(fields, row))
}

/// Encodes a list of policies, without their rules.
pub fn policies(rows: &[Arc<AclPolicyV1>]) -> Vec<u8> {
    list(rows, |fields, row| {
        fields.name("ID").plain(row.id);
        fields.text("Name", &row.name);
        fields.text("Description", &row.description);
        match &*row.datacenters {
            [] => fields.name("Datacenters").null(),
            datacenters => fields.name("Datacenters").texts(datacenters),
        }
        fields.name("Hash").base64_or_null(&hash::policy(row));
        indexes(fields, row.create_index, row.modify_index);
    })
}

/// Encodes a role.
pub fn role(row: &AclRoleV1, names: &AclNames) -> Vec<u8> {
    Json::build_object(|fields| role_fields(fields, row, names))
}

/// Encodes a list of roles.
pub fn roles(rows: &[Arc<AclRoleV1>], names: &AclNames) -> Vec<u8> {
    list(rows, |fields, row| role_fields(fields, row, names))
}

/// Encodes an auth method.
pub fn auth_method(row: &AclAuthMethodV1) -> Vec<u8> {
    Json::build_object(|fields| {
        method_fields(fields, row);
        match input::first_value(row.config.0.as_bytes()) {
            Ok(config) => fields.name("Config").value(&config),
            Err(_) => fields.name("Config").null(),
        }
        indexes(fields, row.create_index, row.modify_index);
    })
}

/// Encodes a list of auth methods, without their settings.
pub fn auth_methods(rows: &[Arc<AclAuthMethodV1>]) -> Vec<u8> {
    list(rows, |fields, row| {
        method_fields(fields, row);
        indexes(fields, row.create_index, row.modify_index);
    })
}

/// Encodes the auth methods with which users can log in with a browser. The web UI shows them.
pub fn oidc_methods(rows: &[Arc<AclAuthMethodV1>]) -> Vec<u8> {
    list(rows, |fields, row| {
        fields.text("Name", &row.name);
        fields.text("DisplayName", &row.display_name);
    })
}

/// Encodes the response to `/v1/acl/oidc/auth-url`.
pub fn login_url(url: &str) -> Vec<u8> {
    Json::build_object(|fields| fields.text("AuthURL", url))
}

/// Encodes a binding rule.
pub fn binding_rule(row: &AclBindingRuleV1) -> Vec<u8> {
    Json::build_object(|fields| rule_fields(fields, row))
}

/// Encodes a list of binding rules.
pub fn binding_rules(rows: &[Arc<AclBindingRuleV1>]) -> Vec<u8> {
    list(rows, rule_fields)
}

/// Encodes the state of the replication from the primary datacenter.
pub fn replication(state: &AclReplication) -> Vec<u8> {
    Json::build_object(|fields| {
        fields.bool("Enabled", state.enabled);
        fields.bool("Running", state.running);
        fields.text("SourceDatacenter", &state.source);
        fields.text("ReplicationType", &state.kind);
        fields.number("ReplicatedIndex", state.policies_index);
        fields.number("ReplicatedRoleIndex", state.roles_index);
        fields.number("ReplicatedTokenIndex", state.tokens_index);
        fields.name("LastSuccess").plain(time(state.success_ms));
        fields.name("LastError").plain(time(state.error_ms));
        fields.text("LastErrorMessage", &state.error);
    })
}

/// Encodes all templates for policies, as an object with their names as keys.
pub fn policy_templates() -> Vec<u8> {
    let by_name: BTreeMap<&str, &PolicyTemplate> =
        templates().iter().map(|template| (template.name, template)).collect();
    Json::build_object(|fields| {
        for (name, template) in by_name {
            fields.key(name).object(|fields| template_fields(fields, template));
        }
    })
}

/// Encodes a template for policies.
pub fn policy_template(template: &PolicyTemplate) -> Vec<u8> {
    Json::build_object(|fields| template_fields(fields, template))
}

fn list<T>(rows: &[Arc<T>], mut fill: impl FnMut(&mut ObjectWriter<'_>, &T)) -> Vec<u8> {
    let mut json = Json::with_capacity(2 + rows.len() * 400);
    json.array(rows, |json, row| json.object(|fields| fill(fields, row)));
    json.into_bytes()
}

fn token_fields(fields: &mut ObjectWriter<'_>, row: &AclTokenV1, names: &AclNames) {
    fields.text("AccessorID", &row.accessor_text());
    fields.text("SecretID", &row.secret.0);
    let label = AclLabel::of(&row.description);
    fields.text_unless_empty("Name", label.name);
    fields.text("Description", label.description);
    links(fields, "Policies", &row.policies, &names.policies);
    links(fields, "Roles", &row.roles, &names.roles);
    grants(fields, &row.service_identities, &row.node_identities, &row.templated_policies);
    fields.bool("Local", row.local);
    fields.text_unless_empty("AuthMethod", &row.auth_method);
    if row.expires_ms != 0 {
        fields.name("ExpirationTime").plain(time(row.expires_ms));
    }
    fields.name("CreateTime").plain(time(row.created_ms));
    fields.name("Hash").base64_or_null(&hash::token(row));
    indexes(fields, row.create_index, row.modify_index);
}

fn user_fields(fields: &mut ObjectWriter<'_>, AclUser { user, token }: &AclUser, names: &AclNames) {
    fields.text("Name", &user.name);
    fields.text("AccessorID", &token.accessor_text());
    fields.text("Description", AclLabel::of(&token.description).description);
    links(fields, "Policies", &token.policies, &names.policies);
    links(fields, "Roles", &token.roles, &names.roles);
    grants(fields, &token.service_identities, &token.node_identities, &token.templated_policies);
    if token.expires_ms != 0 {
        fields.name("ExpirationTime").plain(time(token.expires_ms));
    }
    fields.name("CreateTime").plain(time(token.created_ms));
    indexes(fields, user.create_index, user.modify_index.max(token.modify_index));
}

fn policy_fields(fields: &mut ObjectWriter<'_>, row: &AclPolicyV1) {
    fields.name("ID").plain(row.id);
    fields.text("Name", &row.name);
    fields.text("Description", &row.description);
    fields.text("Rules", &row.rules);
    datacenters(fields, &row.datacenters);
    fields.name("Hash").base64_or_null(&hash::policy(row));
    indexes(fields, row.create_index, row.modify_index);
}

fn role_fields(fields: &mut ObjectWriter<'_>, row: &AclRoleV1, names: &AclNames) {
    fields.name("ID").plain(row.id);
    fields.text("Name", &row.name);
    fields.text("Description", &row.description);
    links(fields, "Policies", &row.policies, &names.policies);
    grants(fields, &row.service_identities, &row.node_identities, &row.templated_policies);
    fields.name("Hash").base64_or_null(&hash::role(row));
    indexes(fields, row.create_index, row.modify_index);
}

fn method_fields(fields: &mut ObjectWriter<'_>, row: &AclAuthMethodV1) {
    fields.text("Name", &row.name);
    fields.text("Type", &row.kind);
    fields.text_unless_empty("DisplayName", &row.display_name);
    let label = AclLabel::of(&row.description);
    fields.text_unless_empty("Description", label.description);
    fields.text_unless_empty("TokenNameFormat", label.name);
    if row.max_token_ttl_ns != 0 {
        let ttl = GoDuration(i64::try_from(row.max_token_ttl_ns).unwrap_or(i64::MAX));
        fields.name("MaxTokenTTL").plain(ttl);
    }
    fields.text_unless_empty("TokenLocality", &row.token_locality);
}

fn rule_fields(fields: &mut ObjectWriter<'_>, row: &AclBindingRuleV1) {
    fields.name("ID").plain(row.id);
    fields.text("Description", &row.description);
    fields.text("AuthMethod", &row.auth_method);
    fields.text("BindType", &row.bind_type);
    fields.text("BindName", &row.bind_name);
    if !row.bind_vars.is_empty() {
        fields.name("BindVars").object(|fields| {
            for (name, value) in &row.bind_vars {
                fields.key(name).text(value);
            }
        });
    }
    fields.text("Selector", &row.selector);
    indexes(fields, row.create_index, row.modify_index);
}

fn template_fields(fields: &mut ObjectWriter<'_>, template: &PolicyTemplate) {
    fields.text("TemplateName", template.name);
    fields.text("Schema", &template.schema());
    fields.text("Template", template.text);
    fields.text("Description", template.description);
}

/// Writes links to policies or roles, except those to objects that no longer exist.
fn links(fields: &mut ObjectWriter<'_>, field: &str, ids: &[AclId], names: &BTreeMap<AclId, Name>) {
    let found: Vec<_> = ids.iter().filter_map(|id| names.get_key_value(id)).collect();
    if found.is_empty() {
        return;
    }
    fields.name(field).array(found, |json, (id, name)| {
        json.object(|fields| {
            fields.name("ID").plain(id);
            fields.text("Name", name);
        });
    });
}

/// Writes the identities and templated policies of a token or role.
fn grants(
    fields: &mut ObjectWriter<'_>,
    services: &[ServiceIdentityV1],
    nodes: &[NodeIdentityV1],
    templated: &[TemplatedPolicyV1],
) {
    if !services.is_empty() {
        fields.name("ServiceIdentities").array(services, |json, identity| {
            json.object(|fields| {
                fields.text("ServiceName", &identity.service);
                datacenters(fields, &identity.datacenters);
            });
        });
    }
    if !nodes.is_empty() {
        fields.name("NodeIdentities").array(nodes, |json, identity| {
            json.object(|fields| {
                fields.text("NodeName", &identity.node);
                fields.text("Datacenter", &identity.datacenter);
            });
        });
    }
    if !templated.is_empty() {
        fields.name("TemplatedPolicies").array(templated, |json, policy| {
            json.object(|fields| templated_fields(fields, policy));
        });
    }
}

fn templated_fields(fields: &mut ObjectWriter<'_>, policy: &TemplatedPolicyV1) {
    if let Some(template) = template(&policy.template) {
        fields.name("TemplateID").plain(template.id());
    }
    fields.text("TemplateName", &policy.template);
    if !policy.name.is_empty() {
        fields.name("TemplateVariables").object(|fields| fields.text("name", &policy.name));
    }
    datacenters(fields, &policy.datacenters);
}

fn datacenters(fields: &mut ObjectWriter<'_>, datacenters: &[Name]) {
    if !datacenters.is_empty() {
        fields.name("Datacenters").texts(datacenters);
    }
}

/// Formats Unix milliseconds. 0 stands for no time, which Go writes as the year 1.
fn time(unix_ms: u64) -> String {
    if unix_ms == 0 { "0001-01-01T00:00:00Z".to_owned() } else { rfc3339(unix_ms) }
}

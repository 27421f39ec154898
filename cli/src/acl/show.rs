//! The objects of access control as text, in Consul's layout, which scripts parse.

use std::fmt::{Display, Write as _};

use cmdline::escape;
use serde::{Deserialize, Deserializer};

/// Reads a list. The agent's JSON has `null` for some empty lists.
fn list<'de, D, T>(deserializer: D) -> Result<Vec<T>, D::Error>
where
    D: Deserializer<'de>,
    T: Deserialize<'de>,
{
    Ok(Option::deserialize(deserializer)?.unwrap_or_default())
}

#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct AclLink {
    #[serde(rename = "ID")]
    pub(super) id: String,
    pub(super) name: String,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct ServiceIdentity {
    pub(super) service_name: String,
    #[serde(deserialize_with = "list")]
    pub(super) datacenters: Vec<String>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct NodeIdentity {
    pub(super) node_name: String,
    pub(super) datacenter: String,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct TemplatedPolicy {
    pub(super) template_name: String,
    pub(super) template_variables: Option<PolicyVariables>,
    #[serde(deserialize_with = "list")]
    pub(super) datacenters: Vec<String>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
#[serde(default)]
pub(super) struct PolicyVariables {
    #[serde(alias = "Name")]
    pub(super) name: String,
}

impl TemplatedPolicy {
    /// Returns the value of the variable `name`; empty if the template has none.
    pub(super) fn variable(&self) -> &str {
        self.template_variables.as_ref().map_or("", |variables| &variables.name)
    }
}

/// The permissions of a token or role.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct Permissions {
    #[serde(deserialize_with = "list")]
    pub(super) policies: Vec<AclLink>,
    #[serde(deserialize_with = "list")]
    pub(super) roles: Vec<AclLink>,
    #[serde(deserialize_with = "list")]
    pub(super) service_identities: Vec<ServiceIdentity>,
    #[serde(deserialize_with = "list")]
    pub(super) node_identities: Vec<NodeIdentity>,
    #[serde(deserialize_with = "list")]
    pub(super) templated_policies: Vec<TemplatedPolicy>,
}

/// The fields that `-meta` shows.
#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct AclMetadata {
    hash: String,
    create_index: u64,
    modify_index: u64,
}

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct Token {
    #[serde(rename = "AccessorID")]
    pub(super) accessor: String,
    #[serde(rename = "SecretID")]
    secret: String,
    name: String,
    pub(super) description: String,
    local: bool,
    auth_method: String,
    create_time: String,
    expiration_time: Option<String>,
    #[serde(flatten)]
    meta: AclMetadata,
    #[serde(flatten)]
    pub(super) permissions: Permissions,
    #[serde(deserialize_with = "list")]
    pub(super) expanded_policies: Vec<Policy>,
    #[serde(deserialize_with = "list")]
    pub(super) expanded_roles: Vec<Role>,
    #[serde(rename = "AgentACLDefaultPolicy")]
    pub(super) default_policy: String,
}

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct User {
    pub(super) name: String,
    #[serde(flatten)]
    pub(super) token: Token,
}

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct Policy {
    #[serde(rename = "ID")]
    pub(super) id: String,
    pub(super) name: String,
    pub(super) description: String,
    pub(super) rules: String,
    #[serde(deserialize_with = "list")]
    pub(super) datacenters: Vec<String>,
    #[serde(flatten)]
    meta: AclMetadata,
}

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct Role {
    #[serde(rename = "ID")]
    pub(super) id: String,
    pub(super) name: String,
    description: String,
    #[serde(flatten)]
    meta: AclMetadata,
    #[serde(flatten)]
    pub(super) permissions: Permissions,
}

/// Lines of the form `Name:    value`. Line breaks in a value are escaped.
pub(super) struct FieldLines {
    pub(super) text: String,
    /// Column in which the values begin.
    column: usize,
}

impl FieldLines {
    pub(super) fn new(column: usize) -> Self {
        Self { text: String::new(), column }
    }

    /// Adds a line. As in Consul, the spaces before a value are printed even if it is empty.
    pub(super) fn field(&mut self, name: &str, value: impl Display) {
        self.line(format!("{:<1$}{value}", format!("{name}:"), self.column));
    }

    pub(super) fn line(&mut self, text: impl Display) {
        let _ = writeln!(self.text, "{}", escape::except_tabs(&text.to_string()));
    }

    /// Adds the rules of a policy, which keep their line breaks.
    pub(super) fn rules(&mut self, rules: &str) {
        self.line("Rules:");
        rules.split('\n').for_each(|line| self.line(line.trim_end_matches('\r')));
    }

    /// Adds a text of several lines, each with this indentation.
    fn block(&mut self, indentation: &str, text: &str) {
        self.text.push_str(&indent(indentation, text));
    }

    fn meta(&mut self, meta: &AclMetadata) {
        self.field("Hash", &meta.hash);
        self.field("Create Index", meta.create_index);
        self.field("Modify Index", meta.modify_index);
    }

    fn links(&mut self, title: &str, links: &[AclLink]) {
        if !links.is_empty() {
            self.line(format_args!("{title}:"));
        }
        for link in links {
            self.line(format_args!("   {} - {}", link.id, link.name));
        }
    }

    fn identities(&mut self, permissions: &Permissions) {
        if !permissions.service_identities.is_empty() {
            self.line("Service Identities:");
        }
        for identity in &permissions.service_identities {
            let datacenters = or_all(&identity.datacenters);
            self.line(format_args!("   {} (Datacenters: {datacenters})", identity.service_name));
        }
        if !permissions.node_identities.is_empty() {
            self.line("Node Identities:");
        }
        for NodeIdentity { node_name, datacenter } in &permissions.node_identities {
            self.line(format_args!("   {node_name} (Datacenter: {datacenter})"));
        }
        if !permissions.templated_policies.is_empty() {
            self.line("Templated Policies:");
        }
        for policy in &permissions.templated_policies {
            self.line(format_args!("   {}", policy.template_name));
            if !policy.variable().is_empty() {
                self.line(format_args!("      Name: {}", policy.variable()));
            }
            self.line(format_args!("      Datacenters: {}", or_all(&policy.datacenters)));
        }
    }
}

fn or_all(datacenters: &[String]) -> String {
    if datacenters.is_empty() { "all".to_owned() } else { datacenters.join(", ") }
}

/// Puts `indentation` before all lines that are not empty.
fn indent(indentation: &str, text: &str) -> String {
    let lines = text.lines().map(|line| match line {
        "" => "\n".to_owned(),
        line => format!("{indentation}{line}\n"),
    });
    lines.collect()
}

/// Writes a time as Go prints it: `2025-08-13 10:00:00 +0000 UTC`.
fn go_time(rfc3339: &str) -> String {
    match rfc3339.strip_suffix('Z').and_then(|text| text.split_once('T')) {
        Some((date, time)) => format!("{date} {time} +0000 UTC"),
        None => rfc3339.to_owned(),
    }
}

fn token_head(token: &Token, meta: bool) -> FieldLines {
    let mut lines = FieldLines::new(18);
    lines.field("AccessorID", &token.accessor);
    lines.field("SecretID", &token.secret);
    if !token.name.is_empty() {
        lines.field("Name", &token.name);
    }
    lines.field("Description", &token.description);
    lines.field("Local", token.local);
    if !token.auth_method.is_empty() {
        lines.field("Auth Method", format_args!("{} (Namespace: )", token.auth_method));
    }
    lines.field("Create Time", go_time(&token.create_time));
    if let Some(time) = &token.expiration_time {
        lines.field("Expiration Time", go_time(time));
    }
    if meta {
        lines.meta(&token.meta);
    }
    lines
}

/// Shows a token.
pub(super) fn token(token: &Token, meta: bool) -> String {
    let mut lines = token_head(token, meta);
    lines.links("Policies", &token.permissions.policies);
    lines.links("Roles", &token.permissions.roles);
    lines.identities(&token.permissions);
    lines.text
}

/// Shows a user.
pub(super) fn user(User { name, token }: &User, meta: bool) -> String {
    let mut lines = FieldLines::new(18);
    lines.field("Name", name);
    lines.field("AccessorID", &token.accessor);
    lines.field("Description", &token.description);
    lines.field("Create Time", go_time(&token.create_time));
    if let Some(time) = &token.expiration_time {
        lines.field("Expiration Time", go_time(time));
    }
    if meta {
        lines.field("Create Index", token.meta.create_index);
        lines.field("Modify Index", token.meta.modify_index);
    }
    lines.links("Policies", &token.permissions.policies);
    lines.links("Roles", &token.permissions.roles);
    lines.identities(&token.permissions);
    lines.text
}

/// Shows a token with the rules of all its policies, including those of its roles and identities.
pub(super) fn expanded_token(token: &Token, meta: bool) -> String {
    let mut lines = token_head(token, meta);
    if !token.expanded_policies.is_empty() {
        lines.line("Policies:");
    }
    for policy in &token.expanded_policies {
        lines.line(format_args!("\tPolicy Name: {}", policy.name));
        lines.line(format_args!("\t\tID: {}", policy.id));
        lines.line(format_args!("\t\tDescription: {}", policy.description));
        if !policy.datacenters.is_empty() {
            lines.line(format_args!("\t\tDatacenters: {}", policy.datacenters.join(", ")));
        }
        lines.line("\t\tRules:");
        lines.block("\t\t\t", policy.rules.trim_matches(['\r', '\n']));
    }
    if !token.expanded_roles.is_empty() {
        lines.line("Roles:");
    }
    for role in &token.expanded_roles {
        lines.line(format_args!("\tRole Name: {}", role.name));
        lines.line(format_args!("\t\tID: {}", role.id));
        lines.line(format_args!("\t\tDescription: {}", role.description));
        let mut of_role = FieldLines::new(0);
        of_role.links("Policies", &role.permissions.policies);
        of_role.identities(&role.permissions);
        lines.block("\t\t", &of_role.text);
    }
    lines.identities(&token.permissions);
    lines.line(format_args!("Default Policy: {}", token.default_policy));
    lines.text
}

fn policy_fields(policy: &Policy, named: bool, meta: bool) -> FieldLines {
    let mut lines = FieldLines::new(14);
    lines.field("ID", &policy.id);
    if named {
        lines.field("Name", &policy.name);
    }
    lines.field("Description", &policy.description);
    lines.field("Datacenters", policy.datacenters.join(", "));
    if meta {
        lines.meta(&policy.meta);
    }
    lines
}

/// Shows a policy with its rules.
pub(super) fn policy(policy: &Policy, meta: bool) -> String {
    let mut lines = policy_fields(policy, true, meta);
    lines.rules(policy.rules.trim_end());
    lines.text
}

/// Shows a policy as part of a list.
pub(super) fn listed_policy(policy: &Policy, meta: bool) -> String {
    listed(&policy.name, &policy_fields(policy, false, meta).text)
}

fn role_fields(role: &Role, named: bool, meta: bool) -> String {
    let mut lines = FieldLines::new(14);
    lines.field("ID", &role.id);
    if named {
        lines.field("Name", &role.name);
    }
    lines.field("Description", &role.description);
    if meta {
        lines.meta(&role.meta);
    }
    lines.links("Policies", &role.permissions.policies);
    lines.identities(&role.permissions);
    lines.text
}

/// Shows a role.
pub(super) fn role(role: &Role, meta: bool) -> String {
    role_fields(role, true, meta)
}

/// Shows a role as part of a list.
pub(super) fn listed_role(role: &Role, meta: bool) -> String {
    listed(&role.name, &role_fields(role, false, meta))
}

/// Shows the fields of an object below its name.
pub(super) fn listed(name: &str, fields: &str) -> String {
    format!("{}:\n{}", escape::text(name), indent("   ", fields))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn example() -> Token {
        let token = json!({
            "AccessorID": "6a12", "SecretID": "45a3", "Description": "", "Local": false,
            "Policies": [{"ID": "165d", "Name": "node1-write"}], "Roles": null,
            "ServiceIdentities": [{"ServiceName": "web"}],
            "NodeIdentities": [{"NodeName": "n1", "Datacenter": "dc1"}],
            "TemplatedPolicies": [{"TemplateName": "builtin/service",
                "TemplateVariables": {"name": "api"}, "Datacenters": ["dc1", "dc2"]}],
            "AuthMethod": "minikube", "CreateTime": "2025-08-13T10:00:00.5Z",
            "Hash": "UuiR", "CreateIndex": 59, "ModifyIndex": 60,
            "ExpandedPolicies": [{"ID": "165d", "Name": "node1-write", "Description": "d",
                "Rules": "\nnode \"n1\" {\n  policy = \"write\"\n}\n"}],
            "ExpandedRoles": [{"ID": "r", "Name": "ops", "Description": "",
                "Policies": [{"ID": "165d", "Name": "node1-write"}]}],
            "AgentACLDefaultPolicy": "deny",
        });
        serde_json::from_value(token).expect("a token")
    }

    #[test]
    fn token_is_shown_in_consuls_layout() {
        assert_eq!(
            token(&example(), true),
            "AccessorID:       6a12
SecretID:         45a3
Description:      \nLocal:            false
Auth Method:      minikube (Namespace: )
Create Time:      2025-08-13 10:00:00.5 +0000 UTC
Hash:             UuiR
Create Index:     59
Modify Index:     60
Policies:
   165d - node1-write
Service Identities:
   web (Datacenters: all)
Node Identities:
   n1 (Datacenter: dc1)
Templated Policies:
   builtin/service
      Name: api
      Datacenters: dc1, dc2
"
        );
    }

    #[test]
    fn expanded_token_contains_the_rules() {
        let text = expanded_token(&example(), false);
        let policies = "Policies:\n\tPolicy Name: node1-write\n\t\tID: 165d\n\t\tDescription: d\n\
                        \t\tRules:\n\t\t\tnode \"n1\" {\n\t\t\t  policy = \"write\"\n\t\t\t}\nRoles:\n\
                        \tRole Name: ops\n\t\tID: r\n\t\tDescription: \n\t\tPolicies:\n\
                        \t\t   165d - node1-write\nService Identities:\n";
        assert!(text.contains(policies), "{text}");
        assert!(text.ends_with("Default Policy: deny\n"), "{text}");
    }

    #[test]
    fn description_cannot_forge_a_field() {
        let row = json!({"Description": "x\nName: b", "Rules": "# \u{1b}\r\n\tacl = \"read\""});
        let text = policy(&serde_json::from_value(row).expect("a policy"), false);
        assert!(text.contains("Description:  x\\nName: b\n"), "{text}");
        assert!(text.ends_with("Rules:\n# \\u{1b}\n\tacl = \"read\"\n"), "{text}");
    }

    #[test]
    fn policies_are_shown_alone_and_in_lists() {
        let row = json!({"ID": "1", "Name": "a", "Description": "x", "Datacenters": ["dc1", "dc2"],
            "Rules": "acl = \"read\"\n"});
        let row: Policy = serde_json::from_value(row).expect("a policy");
        assert_eq!(
            policy(&row, false),
            "ID:           1\nName:         a\nDescription:  x\nDatacenters:  dc1, dc2\nRules:\n\
             acl = \"read\"\n"
        );
        assert_eq!(
            listed_policy(&row, false),
            "a:\n   ID:           1\n   Description:  x\n   Datacenters:  dc1, dc2\n"
        );
    }
}

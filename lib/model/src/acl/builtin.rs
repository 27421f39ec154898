//! Policies, templates and ids that every cluster has.

use serde_json::json;
use sha2::{Digest as _, Sha256};

use super::authority::Resource;
use crate::id::{AclId, LogIndex, Name};
use crate::row::{AclPolicyV1, NodeIdentityV1, ServiceIdentityV1, TemplatedPolicyV1};

/// Ids that begin with this text are reserved for built-in objects.
pub const RESERVED_PREFIX: &str = "00000000-0000-0000-0000-0000000000";
/// Accessor id of the token that is used for requests without a token.
pub const ANONYMOUS_ACCESSOR: AclId = reserved(2);
/// Stands for the accessor id of a token that a server could not check, because the primary
/// datacenter did not respond. No token has this id.
pub const UNCHECKED_ACCESSOR: AclId = reserved(0);
/// Secret of the token that is used for requests without a token.
pub const ANONYMOUS_SECRET: &str = "anonymous";
/// A secret that no token can have, because it begins with [`RESERVED_PREFIX`].
pub const UNKNOWN_SECRET: &str = "00000000-0000-0000-0000-0000000000ff";
/// Id of the policy that allows everything.
pub const GLOBAL_MANAGEMENT: AclId = reserved(1);
/// Id of the policy that allows reading everything except secrets.
pub const GLOBAL_READ_ONLY: AclId = reserved(2);

const fn reserved(number: u8) -> AclId {
    let mut id = [0; 16];
    id[15] = number;
    AclId(id)
}

/// Resources in the built-in policies. Their objects have no names.
const PLAIN: [&str; 5] = ["acl", "keyring", "operator", "mesh", "peering"];
/// Resources in the built-in policies. Their objects have names.
const NAMED: [Resource; 11] = [
    Resource::Agent,
    Resource::Event,
    Resource::Key,
    Resource::Node,
    Resource::Query,
    Resource::Service,
    Resource::Session,
    Resource::AppConfig,
    Resource::AppConfigDraft,
    Resource::AppConfigSecret,
    Resource::Znode,
];

/// Returns rules that give this level for everything, in all namespaces.
fn rules_for_everything(level: &str) -> String {
    let mut rules: String = PLAIN.iter().map(|rule| format!("{rule} = \"{level}\"\n")).collect();
    let mut block = String::new();
    for resource in NAMED {
        // Reading secret files must be granted on purpose, like reading the secrets of tokens.
        if resource == Resource::AppConfigSecret && level != "write" {
            continue;
        }
        let more = match resource {
            Resource::Service => format!("\n  intentions = \"{level}\""),
            _ => String::new(),
        };
        let rule =
            format!("{}_prefix \"\" {{\n  policy = \"{level}\"{more}\n}}\n", resource.word());
        if resource.is_namespaced() {
            block.extend(rule.lines().flat_map(|line| ["  ", line, "\n"]));
        }
        rules.push_str(&rule);
    }
    format!("{rules}namespace_prefix \"\" {{\n{block}}}\n")
}

/// Returns the two built-in policies.
pub fn builtin_policies() -> [AclPolicyV1; 2] {
    let policy = |id, name: &str, description: &str, level: &str| AclPolicyV1 {
        id,
        name: name.into(),
        description: description.into(),
        rules: rules_for_everything(level).into(),
        datacenters: Vec::new(),
        create_index: LogIndex::ZERO,
        modify_index: LogIndex::ZERO,
    };
    [
        policy(
            GLOBAL_MANAGEMENT,
            "global-management",
            "A built-in policy that grants read and write access to all Consul features",
            "write",
        ),
        policy(
            GLOBAL_READ_ONLY,
            "builtin/global-read-only",
            "A built-in policy that grants read-only access to all Consul features",
            "read",
        ),
    ]
}

/// A template for policies.
#[derive(Debug, Clone, Copy)]
pub struct PolicyTemplate {
    /// Last part of the template's id.
    number: u8,
    /// Name of the template, such as `builtin/service`.
    pub name: &'static str,
    /// Description for operators.
    pub description: &'static str,
    /// The rules in HCL. `{{.Name}}` stands for the variable `name`.
    pub text: &'static str,
}

/// Errors in the use of a template, with Consul's texts.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum TemplateError {
    /// There is no such template.
    #[error("no such ACL templated policy with Name {0:?}")]
    Unknown(String),
    /// The variable `name` is missing.
    #[error("validation error for templated policy {0:?}: (root): name is required")]
    MissingName(String),
    /// The variable `name` has characters that names of services and nodes cannot have.
    #[error(
        "validation error for templated policy {0:?}: name: only lowercase alphanumeric characters, \
         '-' and '_' are allowed"
    )]
    InvalidName(String),
}

static TEMPLATES: [PolicyTemplate; 6] = [
    PolicyTemplate {
        number: 3,
        name: "builtin/service",
        description: "Gives the token or role permissions to register a service and discover \
                      services in the Consul catalog",
        text: "service \"{{.Name}}\" {\n  policy = \"write\"\n}\n\
               service \"{{.Name}}-sidecar-proxy\" {\n  policy = \"write\"\n}\n\
               service_prefix \"\" {\n  policy = \"read\"\n}\n\
               node_prefix \"\" {\n  policy = \"read\"\n}\n",
    },
    PolicyTemplate {
        number: 4,
        name: "builtin/node",
        description: "Gives the token or role permissions for a node to register itself and discover \
                      services",
        text: "node \"{{.Name}}\" {\n  policy = \"write\"\n}\n\
               service_prefix \"\" {\n  policy = \"read\"\n}\n",
    },
    PolicyTemplate {
        number: 5,
        name: "builtin/dns",
        description: "Gives the token or role permissions to answer DNS queries",
        text: "node_prefix \"\" {\n  policy = \"read\"\n}\n\
               service_prefix \"\" {\n  policy = \"read\"\n}\n\
               query_prefix \"\" {\n  policy = \"read\"\n}\n\
               namespace_prefix \"\" {\n  \
               node_prefix \"\" {\n    policy = \"read\"\n  }\n  \
               service_prefix \"\" {\n    policy = \"read\"\n  }\n  \
               query_prefix \"\" {\n    policy = \"read\"\n  }\n}\n",
    },
    PolicyTemplate {
        number: 6,
        name: "builtin/nomad-server",
        description: "Gives the token or role permissions that a Nomad server needs",
        text: "acl = \"write\"\n\
               agent_prefix \"\" {\n  policy = \"read\"\n}\n\
               node_prefix \"\" {\n  policy = \"read\"\n}\n\
               service_prefix \"\" {\n  policy = \"write\"\n}\n",
    },
    PolicyTemplate {
        number: 8,
        name: "builtin/api-gateway",
        description: "Gives the token or role permissions that an API gateway needs",
        text: "mesh = \"read\"\n\
               node_prefix \"\" {\n  policy = \"read\"\n}\n\
               service_prefix \"\" {\n  policy = \"read\"\n}\n\
               service \"{{.Name}}\" {\n  policy = \"write\"\n}\n",
    },
    PolicyTemplate {
        number: 9,
        name: "builtin/nomad-client",
        description: "Gives the token or role permissions that a Nomad client needs",
        text: "agent_prefix \"\" {\n  policy = \"read\"\n}\n\
               node_prefix \"\" {\n  policy = \"read\"\n}\n\
               service_prefix \"\" {\n  policy = \"write\"\n}\n\
               key_prefix \"\" {\n  policy = \"read\"\n}\n",
    },
];

/// Returns all templates.
pub fn templates() -> &'static [PolicyTemplate] {
    &TEMPLATES
}

/// Returns the template with this name.
pub fn template(name: &str) -> Option<&'static PolicyTemplate> {
    TEMPLATES.iter().find(|template| template.name == name)
}

impl PolicyTemplate {
    /// Id of the template.
    pub fn id(&self) -> AclId {
        reserved(self.number)
    }

    /// Whether the template has the variable `name`.
    pub fn has_name(&self) -> bool {
        self.text.contains("{{.Name}}")
    }

    /// JSON schema of the template's variables; empty if it has none.
    pub fn schema(&self) -> String {
        if !self.has_name() {
            return String::new();
        }
        json!({
            "type": "object",
            "properties": {"name": {"type": "string", "minLength": 1}},
            "required": ["name"],
        })
        .to_string()
    }

    /// Returns the rules for a value of the variable `name`.
    pub fn render(&self, name: &str) -> Result<String, TemplateError> {
        if !self.has_name() {
            return Ok(self.text.to_owned());
        }
        if name.is_empty() {
            return Err(TemplateError::MissingName(self.name.to_owned()));
        }
        if !is_identity_name(name) {
            return Err(TemplateError::InvalidName(self.name.to_owned()));
        }
        Ok(self.text.replace("{{.Name}}", name))
    }

    /// Returns the policy for a value of the variable `name`. Its id and name are derived from its
    /// content.
    pub fn policy(&self, name: &str, datacenters: &[Name]) -> Result<AclPolicyV1, TemplateError> {
        let rules = self.render(name)?;
        let mut hash = Sha256::new();
        hash.update(&rules);
        for datacenter in datacenters {
            hash.update([0]);
            hash.update(datacenter.as_bytes());
        }
        let hash = hash.finalize();
        let mut id = [0; 16];
        id.copy_from_slice(&hash[..16]);
        let id = AclId::from_random(id);
        Ok(AclPolicyV1 {
            id,
            name: format!("synthetic-policy-{}", id.to_string().replace('-', "")).into(),
            description: format!("synthetic policy generated from templated policy: {}", self.name)
                .into(),
            rules: rules.into(),
            datacenters: datacenters.to_vec(),
            create_index: LogIndex::ZERO,
            modify_index: LogIndex::ZERO,
        })
    }
}

/// Whether a service or node with this name can have an identity: at most 256 lower-case letters,
/// digits, `-` and `_`, with a letter or digit at both ends.
pub fn is_identity_name(name: &str) -> bool {
    let letter = |c: u8| c.is_ascii_lowercase() || c.is_ascii_digit();
    let bytes = name.as_bytes();
    name.len() <= 256
        && bytes.iter().all(|c| letter(*c) || matches!(c, b'-' | b'_'))
        && bytes.first().is_some_and(|c| letter(*c))
        && bytes.last().is_some_and(|c| letter(*c))
}

/// Returns the policies that identities and templates stand for. Ignores invalid identities and
/// templates. The servers check both before storing them, so none of them should be invalid.
pub fn synthetic_policies(
    services: &[ServiceIdentityV1],
    nodes: &[NodeIdentityV1],
    templated: &[TemplatedPolicyV1],
) -> Vec<AclPolicyV1> {
    let made = |template: &str, name: &Name, datacenters: &[Name]| {
        self::template(template)?.policy(name, datacenters).ok()
    };
    let services =
        services.iter().map(|row| made("builtin/service", &row.service, &row.datacenters));
    let nodes = nodes
        .iter()
        .map(|row| made("builtin/node", &row.node, std::slice::from_ref(&row.datacenter)));
    let templated = templated.iter().map(|row| made(&row.template, &row.name, &row.datacenters));
    services.chain(nodes).chain(templated).flatten().collect()
}

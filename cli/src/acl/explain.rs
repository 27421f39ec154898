//! `acl explain`: says whether a token has a permission, and which rule decides. Consul has no such
//! command.

use std::collections::BTreeSet;
use std::sync::Arc;

use client::{BlockingClient, parse};
use cmdline::flags::{Flag, Kind, ParsedArgs, flag};
use cmdline::wants_json;
use model::acl::{
    Access, AclDecision, AclIdentity, Authority, ParsedPolicyCache, PolicyRules, Resource,
    TokenHome, template,
};
use model::row::AclPolicyV1;
use model::text::duration::quote;
use model::{AclId, LogIndex, Name};
use reqwest::Method;
use serde_json::{Value, json};

use super::object::TOKEN;
use super::show::{FieldLines, Permissions, Policy, Token};
use super::{Command, CommandResult, FORMAT, Failure, out};

static ACCESSOR: Flag = flag(
    "accessor-id",
    Kind::Value,
    "Accessor id of the token to examine, or its beginning. Default: the token of the request.",
);

pub(super) const COMMAND: Command = Command {
    name: "acl explain",
    summary: "Says whether a token has a permission, and which rule decides.
The exit code is 0 if the permission is allowed and 1 if it is denied. The token is the one that the
command sends. Examining another one with -accessor-id needs the permission acl:read.

    muster acl explain -token=SECRET key:write app/x
    muster acl explain -accessor-id=6a1253d2 service:read web
    muster acl explain -accessor-id=anonymous operator:read
    muster acl explain -namespace=prod appconfig:write shop/db.yml

Permissions are acl, agent, appconfig, appconfig_draft, appconfig_metadata, appconfig_secret, event,
intention, key, keyring, mesh, node, operator, peering, query, service, session and znode, each with :read or
:write. There is also key:list, and key:write-prefix and appconfig:write-prefix for all names with a prefix.",
    arguments: "<permission> [<name>]",
    flags: || vec![ACCESSOR, FORMAT],
    client: true,
    run: explain,
};

/// The permission in question.
#[derive(Debug, PartialEq)]
struct AccessQuestion {
    resource: Resource,
    access: Access,
    /// Whether the question is about all objects whose names begin with `name`.
    below: bool,
    /// Empty if the resource has no names.
    name: String,
    /// `None` stands for `default`.
    namespace: Option<Name>,
}

impl AccessQuestion {
    fn parse(arguments: &[String]) -> Result<Self, String> {
        let (permission, name) = match arguments {
            [permission] => (permission, None),
            [permission, name] => (permission, Some(name)),
            [] => return Err("Missing PERMISSION argument, such as key:write".to_owned()),
            more => {
                return Err(format!("Too many arguments (expected 1 or 2, got {})", more.len()));
            }
        };
        let unknown = || format!("unknown permission \"{permission}\"; use one such as key:write");
        let (resource, access) = permission.split_once(':').ok_or_else(unknown)?;
        let resource = Resource::parse(resource).ok_or_else(unknown)?;
        let (access, below) = match access {
            "write-prefix" => (Access::Write, true),
            access => (Access::parse(access).ok_or_else(unknown)?, false),
        };
        let is_possible = match resource {
            Resource::Key => true,
            Resource::AppConfig => access != Access::List,
            _ => !below && access != Access::List,
        };
        if !is_possible {
            return Err(unknown());
        }
        match (resource.has_names(), name) {
            (true, None) => Err(format!("Missing NAME argument: {permission} is for one object")),
            (false, Some(_)) => Err(format!("{permission} takes no name")),
            (_, name) => {
                let name = name.cloned().unwrap_or_default();
                Ok(Self { resource, access, below, name, namespace: None })
            }
        }
    }

    fn decide(&self, authority: &Authority) -> AclDecision {
        let scoped = self.namespace.as_ref().map(|namespace| authority.in_namespace(namespace));
        let authority = scoped.as_ref().unwrap_or(authority);
        match self.below {
            true => authority.decide_write_below(self.resource, self.name.as_bytes()),
            false => authority.decide(self.resource, self.access, self.name.as_bytes()),
        }
    }
}

fn explain(given: &ParsedArgs) -> CommandResult {
    let mut question = AccessQuestion::parse(&given.rest)?;
    let json = wants_json(given)?;
    let mut agent = BlockingClient::new(given)?;
    let named = agent.named_namespace().map(str::to_ascii_lowercase);
    // Tokens belong to no namespace.
    agent.leave_namespace();
    let path = match given.get("accessor-id") {
        Some(id) => TOKEN.path(&TOKEN.whole_id(&agent, id)?),
        None => TOKEN.path("self"),
    };
    let token: Token = parse(&agent.ok(Method::GET, &path, &[("expanded", "")], None)?)?;

    if question.resource.is_namespaced() {
        // The agent's default token, which stands in for a missing one, never chooses a namespace.
        let may_choose = agent.has_token() || given.get("accessor-id").is_some();
        let chosen = || Some(home_of(&token).filter(|_| may_choose)?.namespace().to_owned());
        let namespace = named.or_else(chosen).filter(|name| name != model::DEFAULT_NAMESPACE);
        namespace.as_deref().map(model::namespace::check_name).transpose()?;
        question.namespace = namespace.map(Name::from);
    }

    let datacenter =
        match token.expanded_policies.iter().all(|policy| policy.datacenters.is_empty()) {
            true => String::new(),
            false => datacenter(&agent, given)?,
        };
    let answer = Explanation::find(&question, &token, &datacenter)?;
    if json {
        out::value(&answer.to_json());
    } else {
        out::lines(answer.to_text(&given.rest, &token.default_policy).lines());
    }
    if answer.decision.allowed { Ok(()) } else { Err(Failure::Code(1)) }
}

/// Returns the datacenter in which the permission is checked: the one of the request, else the one
/// of the agent.
fn datacenter(agent: &BlockingClient, given: &ParsedArgs) -> Result<String, Failure> {
    if let Some(datacenter) = given.get("datacenter").filter(|name| !name.is_empty()) {
        return Ok(datacenter.to_owned());
    }
    // Reading this list needs no permission, unlike reading the agent's settings.
    let known = agent.read(agent.datacenters())?;
    if let [only] = known.as_slice() {
        return Ok(only.clone());
    }
    agent.read(agent.agent_self()).map(|own| own.config.datacenter).map_err(|_| {
        "some policies of the token are valid only in certain datacenters; say which one with \
         -datacenter"
            .into()
    })
}

/// The decision, and where its rule comes from.
struct Explanation {
    decision: AclDecision,
    /// Roles and identities that give the token the policy with the rule, such as `role "ops"`.
    sources: Vec<String>,
    /// Policies of the token that are not valid in this datacenter.
    elsewhere: Vec<String>,
    namespace: Option<Name>,
}

impl Explanation {
    fn find(question: &AccessQuestion, token: &Token, datacenter: &str) -> Result<Self, Failure> {
        let (valid, elsewhere): (Vec<&Policy>, Vec<&Policy>) =
            token.expanded_policies.iter().partition(|policy| {
                policy.datacenters.is_empty()
                    || policy.datacenters.iter().any(|dc| dc.eq_ignore_ascii_case(datacenter))
            });
        let mut rules = Vec::new();
        for policy in &valid {
            let parsed = PolicyRules::parse_stored(&policy.rules)
                .map_err(|error| format!("policy \"{}\": {error}", policy.name))?;
            rules.push((policy.name.as_str().into(), parsed));
        }
        let authority = Authority::new(rules, token.default_policy == "allow");
        let decision = question.decide(&authority);
        let policy = valid.into_iter().find(|policy| *policy.name == *decision.policy);
        let sources = policy.filter(|_| decision.rule.is_some());
        let sources = sources.map_or_else(Vec::new, |policy| sources_of(token, policy));
        let elsewhere = elsewhere.into_iter().map(|policy| policy.name.clone()).collect();
        Ok(Self { decision, sources, elsewhere, namespace: question.namespace.clone() })
    }

    fn to_json(&self) -> Value {
        json!({
            "Allowed": self.decision.allowed,
            "Rule": self.decision.rule,
            "Policy": &*self.decision.policy,
            "Sources": self.sources,
        })
    }

    fn to_text(&self, question: &[String], default_policy: &str) -> String {
        let mut lines = FieldLines::new(9);
        let name = question.get(1).map(|name| format!(" on {}", quote(name))).unwrap_or_default();
        let permission = question.first().map_or("", String::as_str);
        let title = if self.decision.allowed { "Allowed" } else { "Denied" };
        let place = self.namespace.as_ref().map(|name| format!(" in namespace {name}"));
        lines.field(title, format_args!("{permission}{name}{}", place.unwrap_or_default()));
        match &self.decision.rule {
            Some(rule) => {
                lines.field("Rule", rule);
                lines.field("Policy", &self.decision.policy);
                lines.field("From", self.sources.join(", "));
            }
            None if default_policy == "allow" && !self.decision.allowed => {
                lines.field("Rule", "none, and the default policy \"allow\" does not include acl");
            }
            None => {
                lines.field(
                    "Rule",
                    format_args!("none, so the default policy decides: {default_policy}"),
                );
            }
        }
        if !self.elsewhere.is_empty() {
            let names = self.elsewhere.join(", ");
            lines.field("Ignored", format_args!("{names} (not valid in this datacenter)"));
        }
        lines.text
    }
}

/// Returns the roles and identities that give the token this policy, and the token itself if it
/// links to the policy.
fn sources_of(token: &Token, policy: &Policy) -> Vec<String> {
    let mut sources = Vec::new();
    if token.permissions.policies.iter().any(|link| link.id == policy.id) {
        sources.push("the token itself".to_owned());
    }
    sources.extend(identities_of(&token.permissions, policy));
    for role in &token.expanded_roles {
        let name = &role.name;
        if role.permissions.policies.iter().any(|link| link.id == policy.id) {
            sources.push(format!("role \"{name}\""));
        }
        let identities = identities_of(&role.permissions, policy).into_iter();
        sources.extend(identities.map(|identity| format!("{identity} of role \"{name}\"")));
    }
    if sources.is_empty() {
        // No identity results in exactly this policy. A server of another release may have created
        // the policy from an identity with different rules. Show the policy's description, which
        // names the template.
        sources.push(policy.description.clone());
    }
    sources
}

/// Returns the identities and templated policies from which the servers may have created this
/// policy: those that result in the same rules and datacenters.
fn identities_of(permissions: &Permissions, policy: &Policy) -> Vec<String> {
    let Ok(rules) = PolicyRules::parse_stored(&policy.rules) else { return Vec::new() };
    let datacenters: BTreeSet<&String> = policy.datacenters.iter().collect();
    let is_from = |name: &str, variable: &str, valid: &[String]| {
        let text = template(name).and_then(|template| template.render(variable).ok());
        let same = text.is_some_and(|text| PolicyRules::parse_stored(&text).as_ref() == Ok(&rules));
        same && valid.iter().collect::<BTreeSet<_>>() == datacenters
    };
    let services = permissions.service_identities.iter().filter_map(|identity| {
        let name = &identity.service_name;
        let found = is_from("builtin/service", name, &identity.datacenters);
        found.then(|| format!("service identity \"{name}\""))
    });
    let nodes = permissions.node_identities.iter().filter_map(|identity| {
        let datacenter = std::slice::from_ref(&identity.datacenter);
        let found = is_from("builtin/node", &identity.node_name, datacenter);
        found.then(|| format!("node identity \"{}\"", identity.node_name))
    });
    let templated = permissions.templated_policies.iter().filter_map(|row| {
        let found = is_from(&row.template_name, row.variable(), &row.datacenters);
        found.then(|| format!("templated policy \"{}\"", row.template_name))
    });
    services.chain(nodes).chain(templated).collect()
}

/// Returns the namespace of an expanded token, as agents choose it. `None` if its rules are not valid.
fn home_of(token: &Token) -> Option<TokenHome> {
    let mut identity = AclIdentity {
        accessor: token.accessor.parse().ok()?,
        policies: token.expanded_policies.iter().map(policy_row).collect(),
        default_allow: token.default_policy == "allow",
        expires_ms: 0,
        local: false,
    };

    let authority = ParsedPolicyCache::default().compile(&mut identity).ok()?;
    Some(TokenHome::of(&identity, &authority))
}

fn policy_row(policy: &Policy) -> Arc<AclPolicyV1> {
    Arc::new(AclPolicyV1 {
        id: policy.id.parse().unwrap_or(AclId([0; 16])),
        name: policy.name.as_str().into(),
        description: Name::default(),
        rules: policy.rules.as_str().into(),
        datacenters: policy.datacenters.iter().map(|name| name.as_str().into()).collect(),
        create_index: LogIndex::ZERO,
        modify_index: LogIndex::ZERO,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn question(arguments: &[&str]) -> Result<AccessQuestion, String> {
        AccessQuestion::parse(&arguments.iter().map(|text| (*text).to_owned()).collect::<Vec<_>>())
    }

    #[test]
    fn mistakes_in_permissions_are_named() {
        for (arguments, said) in [
            (&[][..], "Missing PERMISSION"),
            (&["key"], "unknown permission \"key\""),
            (&["kv:write", "a"], "unknown permission \"kv:write\""),
            (&["service:list", "a"], "unknown permission \"service:list\""),
            (&["node:write-prefix", "a"], "unknown permission"),
            (&["key:write"], "Missing NAME"),
            (&["acl:read", "a"], "takes no name"),
            (&["key:read", "a", "b"], "Too many arguments"),
        ] {
            let error = question(arguments).expect_err("a mistake");
            assert!(error.contains(said), "{arguments:?}: {error}");
        }
    }

    #[test]
    fn answer_names_the_rule_and_its_sources() {
        let identity = template("builtin/service").and_then(|found| found.render("web").ok());
        let token = json!({
            "Policies": [{"ID": "1", "Name": "app"}],
            "ServiceIdentities": [{"ServiceName": "web", "Datacenters": ["dc1"]}],
            "ExpandedPolicies": [
                {"ID": "1", "Name": "app", "Rules": "key_prefix \"app/\" { policy = \"write\" }"},
                {"ID": "2", "Name": "far", "Rules": "key_prefix \"\" { policy = \"write\" }",
                    "Datacenters": ["dc2"]},
                {"ID": "3", "Name": "synthetic-policy-3", "Rules": identity, "Datacenters": ["dc1"]},
            ],
            "ExpandedRoles": [{"ID": "r", "Name": "ops", "Policies": [{"ID": "1", "Name": "app"}]}],
            "AgentACLDefaultPolicy": "deny",
        });
        let token: Token = serde_json::from_value(token).expect("a token");
        for (arguments, datacenter, text) in [
            (
                ["key:write", "app/x"],
                "dc1",
                "Allowed: key:write on \"app/x\"\n\
                 Rule:    key_prefix \"app/\" { policy = \"write\" }\nPolicy:  app\n\
                 From:    the token itself, role \"ops\"\n\
                 Ignored: far (not valid in this datacenter)\n",
            ),
            (
                ["key:write-prefix", "a"],
                "dc1",
                "Denied:  key:write-prefix on \"a\"\n\
                 Rule:    none, so the default policy decides: deny\n\
                 Ignored: far (not valid in this datacenter)\n",
            ),
            (
                ["service:write", "web"],
                "dc1",
                "Allowed: service:write on \"web\"\nRule:    service \"web\" { policy = \"write\" }\n\
                 Policy:  synthetic-policy-3\nFrom:    service identity \"web\"\n\
                 Ignored: far (not valid in this datacenter)\n",
            ),
            (
                ["key:read", "x"],
                "dc2",
                "Allowed: key:read on \"x\"\nRule:    key_prefix \"\" { policy = \"write\" }\n\
                 Policy:  far\nFrom:    \n\
                 Ignored: synthetic-policy-3 (not valid in this datacenter)\n",
            ),
        ] {
            let question = question(&arguments).expect("valid");
            let answer = Explanation::find(&question, &token, datacenter).expect("valid rules");
            assert_eq!(answer.to_text(&arguments.map(str::to_owned), "deny"), text);
        }
    }
}

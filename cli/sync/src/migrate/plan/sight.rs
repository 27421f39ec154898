//! Finds the tokens that may read a node but not its mirrors. While `-follow` runs, their programs
//! miss the instances of that node whenever it is in the other cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound::{Included, Unbounded};

use model::Name;
use model::acl::{
    Access, AclLink, AclTokenInput, Authority, PolicyRules, Resource, builtin_policies,
    synthetic_policies,
};
use model::api::acl::decode;
use model::row::AclPolicyV1;

use super::nodes::{MirrorDirection, mirror_name};
use crate::fields::text;
use crate::migrate::inventory::{
    CatalogNode, NodeInventory, NodeOwner, ObjectInventory, ObjectType,
};
use crate::migrate::read::ClusterFacts;

/// Most nodes that a line names.
const NAMES_MAX: usize = 3;

/// Returns one line for each such token. Tokens that lose only the node of their own identity share
/// a line, because each agent has one.
pub(crate) fn blind_tokens(
    objects: &ObjectInventory,
    nodes: &NodeInventory,
    facts: &ClusterFacts,
) -> Vec<String> {
    let survey = SightSurvey::new(objects, nodes, facts);
    let mut lines = Vec::new();
    let mut agent_tokens = Vec::new();
    for ((_, id), token) in objects.iter().filter(|((kind, _), _)| *kind == ObjectType::Token) {
        let Ok(input) = decode::token(&token.body) else { continue };
        let lost = survey.lost_nodes(&input);
        let is_own = |node: &&str| input.node_identities.iter().any(|own| *own.node == **node);
        if lost.is_empty() {
            continue;
        }
        if lost.iter().all(is_own) {
            agent_tokens.push(id.as_str());
            continue;
        }

        let description = match text(&token.body, "Description") {
            "" => String::new(),
            description => format!(" ({description})"),
        };
        let what = ObjectType::Token.describe(id);
        let nodes = some_of(&lost.into_iter().collect::<Vec<_>>());
        lines.push(format!(
            "loses sight: {what}{description} cannot read the mirrors of {nodes}; \
             give it a rule node_prefix for such a node"
        ));
    }

    if !agent_tokens.is_empty() {
        let tokens = some_of(&agent_tokens);
        lines.push(format!(
            "loses sight: the tokens {tokens} cannot read the mirrors of their node identities; \
             this matters only to programs on other machines"
        ));
    }
    lines
}

fn some_of(names: &[&str]) -> String {
    let shown: Vec<String> = names.iter().take(NAMES_MAX).map(|it| format!("\"{it}\"")).collect();
    match names.len() - shown.len() {
        0 => shown.join(", "),
        more => format!("{} and {more} more", shown.join(", ")),
    }
}

struct SightSurvey<'a> {
    objects: &'a ObjectInventory,
    facts: &'a ClusterFacts,
    /// The rules of the policies that apply in the datacenter, by name or, if built in, by id.
    policies: BTreeMap<String, PolicyRules>,
    /// The nodes that move, by their names.
    machines: BTreeMap<&'a str, &'a CatalogNode>,
}

impl<'a> SightSurvey<'a> {
    fn new(
        objects: &'a ObjectInventory,
        nodes: &'a NodeInventory,
        facts: &'a ClusterFacts,
    ) -> Self {
        let own = objects.iter().filter(|((kind, _), _)| *kind == ObjectType::Policy);
        let own = own.filter_map(|((_, name), policy)| {
            let policy = decode::policy(&policy.body).ok()?;
            Some((name.clone(), rules_in(facts, &policy.rules, &policy.datacenters)?))
        });
        let built_in = builtin_policies().into_iter();
        let built_in = built_in.filter_map(|it| Some((it.id.to_string(), rules_of(facts, &it)?)));

        let machines =
            nodes.values().filter(|it| matches!(it.owner, NodeOwner::Client | NodeOwner::Server));
        let machines = machines.map(|node| (node.name(), node)).collect();
        Self { objects, facts, policies: own.chain(built_in).collect(), machines }
    }

    /// Returns the nodes on which the token sees an instance, but not on both of their mirrors.
    fn lost_nodes(&self, token: &AclTokenInput) -> BTreeSet<&'a str> {
        let rules = self.rules_of_token(token);
        let named = rules.iter().map(|rules| (Name::default(), rules.clone()));
        let authority = Authority::new(named, self.facts.allows_by_default.unwrap_or(false));
        if authority.allows_read_all(Resource::Node) {
            return BTreeSet::new();
        }

        let reads =
            |resource, name: &str| authority.allows(resource, Access::Read, name.as_bytes());
        let is_lost = |node: &CatalogNode| {
            let directions = [MirrorDirection::ToConsul, MirrorDirection::ToMuster];
            reads(Resource::Node, node.name())
                && directions
                    .iter()
                    .any(|to| !reads(Resource::Node, &mirror_name(node.name(), *to)))
                && node.services.values().any(|it| reads(Resource::Service, text(it, "Service")))
        };
        let node_rules =
            rules.iter().flat_map(PolicyRules::list).filter(|it| it.resource == Resource::Node);
        let mut lost = BTreeSet::new();
        for rule in node_rules {
            let matching = self.machines.range::<str, _>((Included(rule.name), Unbounded));
            let matching = matching.take_while(|(name, _)| {
                **name == rule.name || (rule.prefix && name.starts_with(rule.name))
            });
            lost.extend(matching.filter(|(_, node)| is_lost(node)).map(|(name, _)| *name));
        }
        lost
    }

    fn rules_of_token(&self, token: &AclTokenInput) -> Vec<PolicyRules> {
        let mut links = token.policies.clone();
        let mut implied = synthetic_policies(
            &token.service_identities,
            &token.node_identities,
            &token.templated_policies,
        );
        for link in &token.roles {
            let role = self.objects.get(&(ObjectType::Role, link.name.to_string()));
            let Some(Ok(role)) = role.map(|role| decode::role(&role.body)) else { continue };
            implied.extend(synthetic_policies(
                &role.service_identities,
                &role.node_identities,
                &role.templated_policies,
            ));
            links.extend(role.policies);
        }

        let linked = links.iter().filter_map(|AclLink { id, name }| {
            self.policies.get::<str>(if id.is_empty() { name } else { id }).cloned()
        });
        linked.chain(implied.iter().filter_map(|policy| rules_of(self.facts, policy))).collect()
    }
}

fn rules_of(facts: &ClusterFacts, policy: &AclPolicyV1) -> Option<PolicyRules> {
    rules_in(facts, &policy.rules, &policy.datacenters)
}

/// Returns the rules of a policy, unless it is limited to other datacenters.
fn rules_in(facts: &ClusterFacts, rules: &str, datacenters: &[Name]) -> Option<PolicyRules> {
    let is_here = |name: &Name| facts.datacenter.as_deref().is_none_or(|own| **name == *own);
    let applies = datacenters.is_empty() || datacenters.iter().any(is_here);
    applies.then(|| PolicyRules::parse_stored(rules).ok())?
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::migrate::inventory::MigratedObject;
    use crate::migrate::read::nodes_of;

    fn lines(rules: &str, token: Value, allows_by_default: bool) -> String {
        let object = |kind, name: &str, body| {
            ((kind, name.to_owned()), MigratedObject { id: String::new(), body })
        };
        let objects = ObjectInventory::from([
            object(ObjectType::Policy, "p", json!({"Name": "p", "Rules": rules})),
            object(ObjectType::Role, "r", json!({"Name": "r", "Policies": [{"Name": "p"}]})),
            object(ObjectType::Token, "t", token),
        ]);
        let node = |name: &str| {
            json!({"Node": name, "Services": [{"ID": "web", "Service": "web"}],
            "Checks": [{"CheckID": "serfHealth"}]})
        };
        let facts = ClusterFacts {
            datacenter: Some("dc1".to_owned()),
            allows_by_default: Some(allows_by_default),
        };
        blind_tokens(&objects, &nodes_of(&[node("app1"), node("app2")]), &facts).concat()
    }

    #[test]
    fn token_is_named_if_it_sees_an_instance_but_not_its_mirror() {
        let web = r#"service "web" { policy = "read" }"#;
        let single = r#"node "app1" { policy = "read" }"#;
        for (rules, allows_by_default, is_named) in [
            (format!("{web} {single}"), false, true),
            (format!("{web} {single}"), true, false),
            (single.to_owned(), false, false),
            (format!(r#"{web} node_prefix "app" {{ policy = "read" }}"#), false, false),
            (format!(r#"{web} {single} node_prefix "" {{ policy = "deny" }}"#), true, true),
        ] {
            for token in [json!({"Policies": [{"Name": "p"}]}), json!({"Roles": [{"Name": "r"}]})] {
                let found = lines(&rules, token, allows_by_default);
                assert_eq!(
                    found.contains(r#"token "t" cannot read the mirrors of "app1";"#),
                    is_named,
                    "{rules}: {found}"
                );
            }
        }
    }

    #[test]
    fn tokens_of_agents_share_a_line() {
        let token = json!({"NodeIdentities": [{"NodeName": "app2", "Datacenter": "dc1"}]});
        assert!(lines("", token, false).contains(r#"the tokens "t" cannot read"#));
    }
}

//! Compares decisions with those of a naive evaluator, which looks at all rules.

use proptest::prelude::*;
use serde_json::{Map, Value, json};

use super::shared::identity;
use super::{LIST, READ, WRITE, rules};
use crate::acl::{Access, AccessLevel, Authority, ParsedPolicyCache, PolicyRules, Resource};

/// A rule as a naive evaluator sees it.
#[derive(Debug, Clone)]
struct NaiveRule {
    resource: Resource,
    prefix: bool,
    label: String,
    level: AccessLevel,
    intentions: Option<AccessLevel>,
}

impl NaiveRule {
    fn word(&self) -> String {
        format!("{}{}", self.resource.word(), if self.prefix { "_prefix" } else { "" })
    }

    fn to_hcl(&self) -> String {
        let level = self.level.word();
        if !self.resource.has_names() {
            return format!("{} = \"{level}\"\n", self.word());
        }
        let more = self.intentions.map(|level| format!(" intentions = \"{}\"", level.word()));
        let more = more.unwrap_or_default();
        format!("{} \"{}\" {{ policy = \"{level}\"{more} }}\n", self.word(), self.label)
    }

    /// Adds the rule to a JSON object, in which all blocks with the same key form a list.
    fn add_to(&self, json: &mut Map<String, Value>) {
        if !self.resource.has_names() {
            json.insert(self.word(), self.level.word().into());
            return;
        }
        let mut body = json!({"policy": self.level.word()});
        if let Some(level) = self.intentions {
            body["intentions"] = level.word().into();
        }
        let list = json.entry(self.word()).or_insert_with(|| json!([]));
        let block = json!({ self.label.as_str(): body });
        list.as_array_mut().expect("a list").push(block);
    }
}

/// Returns the level that applies to a name, by looking at all rules.
fn naive_level(rules: &[NaiveRule], resource: Resource, name: &[u8]) -> Option<AccessLevel> {
    let of = if resource == Resource::Intention { Resource::Service } else { resource };
    let matching = rules.iter().filter(|rule| {
        let label = rule.label.as_bytes();
        rule.resource == of && if rule.prefix { name.starts_with(label) } else { name == label }
    });
    let rank = |rule: &NaiveRule| (!rule.prefix, rule.label.len());
    let best = matching.clone().map(rank).max()?;
    let deciding: Vec<_> = matching.filter(|rule| rank(rule) == best).collect();
    let level = deciding.iter().map(|rule| rule.level).max()?;
    if resource != Resource::Intention {
        return Some(level);
    }
    let explicit = deciding.iter().filter_map(|rule| rule.intentions).max();
    Some(explicit.unwrap_or(if level == AccessLevel::Deny {
        AccessLevel::Deny
    } else {
        AccessLevel::Read
    }))
}

fn naive_allows(
    rules: &[NaiveRule],
    default: bool,
    of: Resource,
    access: Access,
    name: &[u8],
) -> bool {
    let level = match (naive_level(rules, of, name), of) {
        (None, Resource::Mesh | Resource::Peering) => naive_level(rules, Resource::Operator, name),
        (level, _) => level,
    };
    match (level, access) {
        (None, _) => default && !matches!(of, Resource::Acl | Resource::AppConfigMetadata),
        (Some(AccessLevel::Deny), _) => false,
        (Some(AccessLevel::Write), _) | (Some(_), READ) => true,
        (Some(level), access) => level == AccessLevel::List && access == LIST,
    }
}

/// Generates rules with short labels of few letters, so that many labels begin with another one.
fn naive_rules() -> impl Strategy<Value = Vec<NaiveRule>> {
    let level = || {
        proptest::sample::select(&[AccessLevel::Read, AccessLevel::Write, AccessLevel::Deny][..])
    };
    let rule = (
        proptest::sample::select(&Resource::ALL[..]),
        any::<bool>(),
        "[a/\u{e9}]{0,4}",
        level(),
        any::<bool>(),
        prop::option::of(level()),
    );
    let rule = rule.prop_map(|(resource, prefix, label, level, list, intentions)| {
        let resource = if resource == Resource::Intention { Resource::Service } else { resource };
        let named = resource.has_names();
        NaiveRule {
            resource,
            prefix: prefix && named,
            label: if named { label } else { String::new() },
            level: if list && resource == Resource::Key { AccessLevel::List } else { level },
            intentions: intentions.filter(|_| resource == Resource::Service),
        }
    });
    prop::collection::vec(rule, 0..12).prop_map(|mut rules| {
        // A policy can have only one rule for each resource without names.
        let mut plain = Vec::new();
        rules.retain(|rule| {
            let new = rule.resource.has_names() || !plain.contains(&rule.resource);
            plain.push(rule.resource);
            new
        });
        rules
    })
}

/// Generates names, also with invalid UTF-8. Many of them begin with the label of a rule.
fn name() -> impl Strategy<Value = Vec<u8>> {
    prop::collection::vec(proptest::sample::select(&b"a/\xc3\xa9\xff\0"[..]), 0..6)
}

proptest! {
    #[test]
    fn separate_layers_decide_like_combined_policies(
        policies in prop::collection::vec((naive_rules(), any::<bool>()), 0..4),
        mut names in prop::collection::vec(name(), 1..8),
        default in any::<bool>(),
    ) {
        // A long comment gives a policy a layer of its own.
        let text = |(rules, is_large): &(Vec<NaiveRule>, bool)| {
            let comment = format!("#{}\n", " ".repeat(if *is_large { 4 << 10 } else { 0 }));
            comment + &rules.iter().map(NaiveRule::to_hcl).collect::<String>()
        };
        let texts: Vec<String> = policies.iter().map(text).collect();
        let combined = Authority::new(texts.iter().map(|text| ("p".into(), rules(text))), default);
        let layered = ParsedPolicyCache::default().compile(&mut identity(&texts, default));
        let layered = layered.expect("valid");
        names.push(b"*".to_vec());
        for resource in Resource::ALL {
            let cases = names.iter().flat_map(|name| [(name, READ), (name, LIST), (name, WRITE)]);
            for (name, access) in cases {
                let decisions = |authority: &Authority| [
                    authority.allows(resource, access, name),
                    authority.allows_write_below(resource, name),
                    authority.allows_some(resource, access),
                    authority.allows_read_all(resource),
                ];
                prop_assert_eq!(decisions(&layered), decisions(&combined));
            }
        }
    }

    #[test]
    fn decisions_are_those_of_a_naive_evaluator(
        policies in prop::collection::vec(naive_rules(), 0..4),
        names in prop::collection::vec(name(), 1..8),
        default in any::<bool>(),
    ) {
        let text = |rules: &[NaiveRule]| rules.iter().map(NaiveRule::to_hcl).collect::<String>();
        let parsed = policies.iter().map(|policy| ("p".into(), rules(&text(policy))));
        let authority = Authority::new(parsed, default);
        let all: Vec<NaiveRule> = policies.into_iter().flatten().collect();
        for resource in Resource::ALL {
            for name in &names {
                let name = if resource.has_names() { name.as_slice() } else { b"" };
                for access in [READ, LIST, WRITE] {
                    let wanted = naive_allows(&all, default, resource, access, name);
                    prop_assert_eq!(authority.allows(resource, access, name), wanted);
                    let decision = authority.decide(resource, access, name);
                    prop_assert_eq!(decision.allowed, wanted);
                }
            }
        }
        // Writing below a prefix needs the write level for the prefix and for all labels below it.
        for name in &names {
            let level = |rule: &&NaiveRule| {
                let same = all.iter().filter(|other| {
                    (other.resource, other.prefix, &other.label)
                        == (rule.resource, rule.prefix, &rule.label)
                });
                same.map(|rule| rule.level).max()
            };
            let keys = || all.iter().filter(|rule| rule.resource == Resource::Key);
            let below = keys().filter(|rule| rule.label.as_bytes().starts_with(name));
            let prefixes: Vec<NaiveRule> = keys().filter(|rule| rule.prefix).cloned().collect();
            let wanted = below.clone().all(|rule| level(&rule) == Some(AccessLevel::Write))
                && naive_allows(&prefixes, default, Resource::Key, WRITE, name);
            prop_assert_eq!(authority.allows_write_below(Resource::Key, name), wanted);
        }
    }

    #[test]
    fn hcl_and_json_of_the_same_rules_are_equal(policy in naive_rules()) {
        let mut json = Map::new();
        policy.iter().for_each(|rule| rule.add_to(&mut json));
        let hcl: String = policy.iter().map(NaiveRule::to_hcl).collect();
        let json = Value::Object(json).to_string();
        prop_assert_eq!(PolicyRules::parse(&json), PolicyRules::parse(&hcl));
        prop_assert!(PolicyRules::parse(&hcl).is_ok());
    }
}

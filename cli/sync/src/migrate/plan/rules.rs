//! Rewrites the rules of a policy that repeats a setting. Consul accepted such rules until 1.20.2.

use std::collections::BTreeMap;

use model::acl::{PolicyRules, Resource};
use model::text::duration::quote;

/// Returns rules with the same meaning that Muster accepts. Returns `None` if these rules need no
/// change, or have another fault.
pub(crate) fn without_repetitions(text: &str) -> Option<String> {
    PolicyRules::parse(text).err()?;
    let rules = PolicyRules::parse_stored(text).ok()?;

    // The level of intentions is a setting in the block of a service.
    let mut blocks: BTreeMap<String, Vec<String>> = BTreeMap::new();
    let mut written = String::new();
    for rule in rules.list() {
        let level = quote(rule.level.word());
        let (word, setting) = match rule.resource {
            Resource::Intention => (Resource::Service.word(), "intentions"),
            resource => (resource.word(), "policy"),
        };
        if rule.resource.has_names() {
            let suffix = if rule.prefix { "_prefix" } else { "" };
            let head = format!("{word}{suffix} {}", quote(rule.name));
            blocks.entry(head).or_default().push(format!("  {setting} = {level}\n"));
        } else {
            written.push_str(&format!("{word} = {level}\n"));
        }
    }
    written.extend(
        blocks.iter().map(|(head, settings)| format!("{head} {{\n{}}}\n", settings.concat())),
    );

    // This also refuses rules for other namespaces.
    (PolicyRules::parse(&written).ok()? == rules).then_some(written)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn last_of_repeated_settings_counts() {
        let service =
            "service_prefix \"a\\\"\" {\n  intentions = \"read\"\n  policy = \"deny\"\n}\n";
        for (text, wanted) in [
            ("operator = \"write\"\noperator = \"read\"", Some("operator = \"read\"\n")),
            (
                r#"service_prefix "a\"" { policy = "write" intentions = "read" policy = "deny" }"#,
                Some(service),
            ),
            ("operator = \"write\" # fine", None),
            ("operator = \"write\"\noperator = \"all\"", None),
        ] {
            assert_eq!(without_repetitions(text).as_deref(), wanted, "{text}");
        }
    }
}

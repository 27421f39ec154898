//! Flags for the policies, roles and identities of tokens and roles.

use client::BlockingClient;
use cmdline::Failure;
use cmdline::flags::{Flag, Kind, ParsedArgs, flag, invalid};
use serde_json::{Map, Value, json};

use super::object::{ObjectKind, POLICY, ROLE};
use super::templates;
use crate::unmatched;

/// Flags of tokens and roles.
pub(super) static SHARED: [Flag; 7] = [
    flag("policy-id", Kind::List, "Id of a policy, or the beginning of the id."),
    flag("policy-name", Kind::List, "Name of a policy."),
    flag(
        "service-identity",
        Kind::List,
        "Permissions of a service: NAME, or NAME:DATACENTER,… to limit them to datacenters.",
    ),
    flag("node-identity", Kind::List, "Permissions of a node's agent: NODE:DATACENTER."),
    flag("templated-policy", Kind::Value, "Name of a template for a policy, such as builtin/dns."),
    flag("templated-policy-file", Kind::Value, "File in HCL or JSON with templated policies."),
    flag("var", Kind::List, "Variable of the template, such as name:api."),
];
/// Flags that only tokens have.
pub(super) static OF_TOKENS: [Flag; 2] = [
    flag("role-id", Kind::List, "Id of a role, or the beginning of the id."),
    flag("role-name", Kind::List, "Name of a role."),
];
/// Flags with which an update changes templated policies.
pub(super) static TEMPLATES_OF_UPDATE: [Flag; 4] = [
    flag("append-templated-policy", Kind::Value, "Add a policy from this template."),
    flag("append-templated-policy-file", Kind::Value, "Add the templated policies in this file."),
    flag("replace-templated-policy", Kind::Value, "Replace all templated policies by this one."),
    flag(
        "replace-templated-policy-file",
        Kind::Value,
        "Replace all templated policies by those in this file.",
    ),
];

/// The fields of tokens and roles that contain permissions.
pub(super) type PermissionLists = Vec<(&'static str, Vec<Value>)>;

/// Returns the permissions that the flags describe, without empty lists. `prefix` is the beginning
/// of the names of the flags, such as `append-`.
pub(super) fn from_flags(
    agent: &BlockingClient,
    given: &ParsedArgs,
    prefix: &str,
) -> Result<PermissionLists, Failure> {
    let all = |name: &str| given.list(&format!("{prefix}{name}"));
    let links = |kind: &ObjectKind, word: &str| {
        let ids = all(&format!("{word}-id")).iter();
        let ids = ids.map(|id| Ok(json!({ "ID": kind.whole_id(agent, id)? })));
        let names = all(&format!("{word}-name")).iter().map(|name| Ok(json!({ "Name": name })));
        ids.chain(names).collect::<Result<Vec<_>, Failure>>()
    };
    let services = all("service-identity").iter().map(|text| service_identity(text));
    let nodes = all("node-identity").iter().map(|text| node_identity(text));
    let template = format!("{prefix}templated-policy");
    let mut lists = vec![
        ("Policies", links(&POLICY, "policy")?),
        ("Roles", links(&ROLE, "role")?),
        ("ServiceIdentities", services.collect::<Result<_, _>>()?),
        ("NodeIdentities", nodes.collect::<Result<_, _>>()?),
        (
            "TemplatedPolicies",
            templates::from_flags(given, &template, &format!("{template}-file"))?,
        ),
    ];
    lists.retain(|(_, list)| !list.is_empty());
    let identities = all("service-identity").iter().chain(all("node-identity"));
    let places = identities.filter_map(|text| Some(text.split_once(':')?.1));
    let places = places.flat_map(|list| list.split(',')).filter(|name| !name.is_empty());
    unmatched::datacenters(agent, &places.collect::<Vec<_>>());
    Ok(lists)
}

/// Returns the templated policies by which an update replaces the existing ones.
pub(super) fn replaced_templates(given: &ParsedArgs) -> Result<PermissionLists, Failure> {
    let (flag, file) = ("replace-templated-policy", "replace-templated-policy-file");
    let mut lists = vec![("TemplatedPolicies", templates::from_flags(given, flag, file)?)];
    lists.retain(|(_, list)| !list.is_empty());
    Ok(lists)
}

/// Replaces the given lists of an object. Its other lists stay as they are.
pub(super) fn replace(object: &mut Map<String, Value>, lists: PermissionLists) {
    for (field, list) in lists {
        object.insert(field.to_owned(), list.into());
    }
}

/// Adds permissions to the lists that the object already has.
pub(super) fn append(object: &mut Map<String, Value>, lists: PermissionLists) {
    for (field, list) in lists {
        match object.get_mut(field).and_then(Value::as_array_mut) {
            Some(old) => old.extend(list),
            None => _ = object.insert(field.to_owned(), list.into()),
        }
    }
}

fn service_identity(text: &str) -> Result<Value, String> {
    let (name, datacenters) = text.split_once(':').unwrap_or((text, ""));
    if name.is_empty() {
        return Err(invalid(text, "service-identity", "use NAME or NAME:DATACENTER,…"));
    }
    let datacenters: Vec<&str> = datacenters.split(',').filter(|dc| !dc.is_empty()).collect();
    Ok(match datacenters.is_empty() {
        true => json!({ "ServiceName": name }),
        false => json!({ "ServiceName": name, "Datacenters": datacenters }),
    })
}

fn node_identity(text: &str) -> Result<Value, String> {
    match text.split_once(':') {
        Some((node, datacenter)) if !node.is_empty() && !datacenter.is_empty() => {
            Ok(json!({ "NodeName": node, "Datacenter": datacenter }))
        }
        _ => Err(invalid(text, "node-identity", "use NODE:DATACENTER")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn identities_are_parsed() {
        assert_eq!(service_identity("web"), Ok(json!({"ServiceName": "web"})));
        assert_eq!(
            service_identity("web:dc1,dc2"),
            Ok(json!({"ServiceName": "web", "Datacenters": ["dc1", "dc2"]}))
        );
        assert_eq!(node_identity("n1:dc1"), Ok(json!({"NodeName": "n1", "Datacenter": "dc1"})));
        assert!(service_identity(":dc1").is_err());
        for text in ["n1", "n1:", ":dc1"] {
            assert!(node_identity(text).is_err(), "{text}");
        }
    }

    #[test]
    fn lists_are_replaced_or_extended() {
        let mut object = json!({"Policies": [{"ID": "a"}], "Roles": null, "Local": true});
        let object = object.as_object_mut().expect("an object");
        let link = |name: &str| vec![json!({ "Name": name })];
        append(object, vec![("Policies", link("b")), ("Roles", link("r"))]);
        assert_eq!(object["Policies"], json!([{"ID": "a"}, {"Name": "b"}]));
        replace(object, vec![("Policies", link("c"))]);
        assert_eq!(object["Policies"], json!([{"Name": "c"}]));
        assert_eq!(object["Roles"], json!([{"Name": "r"}]));
    }
}

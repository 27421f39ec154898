//! Tests that the types accept what Consul sends, and reject what lacks a name.

use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use crate::SessionEntry;
use crate::agent::{AgentDescription, Member};
use crate::catalog::{Node, NodeServices, Service, ServiceNode};
use crate::health::{Check, HealthEntry, NodeHealth};
use crate::kv::KvEntry;
use crate::namespace::Namespace;

/// Parses an object that has only required fields and nulls, and checks that each of the former is
/// indeed required.
fn minimal<T: DeserializeOwned>(object: Value) -> T {
    let fields = object.as_object().expect("an object");
    for (name, _) in fields.iter().filter(|(_, value)| !value.is_null()) {
        let mut others = fields.clone();
        others.remove(name);
        assert!(T::deserialize(Value::from(others)).is_err(), "{name} may be missing");
    }
    T::deserialize(object).expect("it is accepted")
}

#[test]
fn key_needs_its_name_and_indexes() {
    let entry: KvEntry =
        minimal(json!({"Key": "k", "CreateIndex": 1, "ModifyIndex": 2, "Value": null}));
    assert_eq!(entry.bytes(), Some(Vec::new()));
}

#[test]
fn session_may_have_null_for_its_checks() {
    let session: SessionEntry = minimal(json!({"ID": "s", "Node": "n", "CreateIndex": 1,
        "NodeChecks": null, "ServiceChecks": null}));
    assert!(session.node_checks.is_empty() && session.service_checks.is_empty());
}

#[test]
fn namespace_needs_its_name_and_indexes() {
    let namespace: Namespace =
        minimal(json!({"Name": "a", "CreateIndex": 1, "ModifyIndex": 2, "Meta": null}));
    assert!(namespace.meta.is_empty() && namespace.limits.is_empty());
}

#[test]
fn agent_and_members_need_their_names() {
    let config = json!({"Datacenter": "dc1", "NodeName": "n"});
    let agent: AgentDescription = minimal(json!({"Config": config, "DebugConfig": null}));
    assert!(!agent.debug_config.stores_tokens());

    let member: Member = minimal(json!({"Name": "n", "Addr": "::1", "Status": 4, "Tags": null}));
    assert_eq!((member.status(), member.is_server()), ("failed", false));
}

#[test]
fn catalog_needs_names_and_accepts_nulls() {
    let node = json!({"Node": "n", "Meta": null, "TaggedAddresses": null, "Locality": null});
    let service = json!({"ID": "web-1", "Service": "web", "Tags": null, "Meta": null,
        "TaggedAddresses": null, "Weights": null, "Proxy": null});
    minimal::<Node>(node.clone());
    minimal::<Service>(service.clone());
    minimal::<Check>(json!({"CheckID": "c", "Status": "passing", "ServiceTags": null}));
    minimal::<NodeServices>(json!({"Node": node, "Services": null}));
    minimal::<NodeHealth>(json!({"Node": "n", "Services": null, "Checks": null}));
    minimal::<HealthEntry>(json!({"Node": node, "Service": service, "Checks": null}));
}

#[test]
fn node_of_an_instance_has_the_metadata_of_the_node() {
    let row = json!({"Node": "n", "ServiceID": "web", "NodeMeta": {"a": "1"}, "ServiceMeta": {}});
    let row: ServiceNode = serde_json::from_value(row).expect("it is accepted");
    assert_eq!(json!(row.node.meta), json!({"a": "1"}));
}

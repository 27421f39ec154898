//! Tests of config entries: how they are read and written, and the rules of each kind.

mod chain;
mod graph;
mod refused;

use std::sync::Arc;

use serde_json::{Value, json};

use super::*;
use crate::text::filter::{Filter, SERVICE_DEFAULTS, ServiceDefaultsRecord};

/// Reads and checks an entry, and returns its normal form.
fn stored(payload: &Value) -> String {
    let entry = ConfigEntry::decode(payload).unwrap_or_else(|error| panic!("{payload}\n{error}"));
    let entry = entry.checked().unwrap_or_else(|error| panic!("{payload}\n{error}"));
    entry.to_row().expect("small").json.0.to_string()
}

/// Returns the error for an entry.
fn error(payload: &Value) -> String {
    match ConfigEntry::decode(payload) {
        Err(error) => error.to_string(),
        Ok(entry) => entry.checked().expect_err(&payload.to_string()).to_string(),
    }
}

#[test]
fn minimal_entries_have_the_fields_that_are_always_written() {
    for (payload, text) in [
        (
            json!({"Kind": "service-defaults", "Name": "web", "Protocol": "HTTP"}),
            r#"{"Kind":"service-defaults","Name":"web","Protocol":"http","TransparentProxy":{},"MeshGateway":{},"Expose":{}}"#,
        ),
        (
            json!({"Kind": "proxy-defaults"}),
            r#"{"Kind":"proxy-defaults","Name":"global","Config":null,"TransparentProxy":{},"MeshGateway":{},"Expose":{},"AccessLogs":{}}"#,
        ),
        (
            json!({"Kind": "service-router", "Name": "web"}),
            r#"{"Kind":"service-router","Name":"web","Routes":null}"#,
        ),
        (
            json!({"Kind": "service-splitter", "Name": "web", "Splits": [{"Weight": 100}]}),
            r#"{"Kind":"service-splitter","Name":"web","Splits":[{"Weight":100}]}"#,
        ),
        (
            json!({"Kind": "service-resolver", "Name": "web"}),
            r#"{"Kind":"service-resolver","Name":"web"}"#,
        ),
        (
            json!({
                "Kind": "service-intentions",
                "Name": "web",
                "Sources": [{"Name": "*", "Action": "deny"}, {"Name": "api", "Action": "allow"}],
            }),
            r#"{"Kind":"service-intentions","Name":"web","Sources":[{"Name":"api","Action":"allow","Precedence":9,"Type":"consul"},{"Name":"*","Action":"deny","Precedence":8,"Type":"consul"}]}"#,
        ),
        (
            json!({"Kind": "mesh", "Name": "mesh"}),
            r#"{"Kind":"mesh","TransparentProxy":{"MeshDestinationsOnly":false}}"#,
        ),
        (
            json!({"Kind": "exported-services", "Name": "default"}),
            r#"{"Kind":"exported-services","Name":"default","Services":null}"#,
        ),
        (
            json!({
                "Kind": "ingress-gateway",
                "Name": "in",
                "Listeners": [{"Port": 80, "Services": [{"Name": "web"}]}],
            }),
            r#"{"Kind":"ingress-gateway","Name":"in","TLS":{"Enabled":false},"Listeners":[{"Port":80,"Protocol":"tcp","Services":[{"Name":"web","Hosts":null}]}]}"#,
        ),
        (
            json!({"Kind": "terminating-gateway", "Name": "out", "Services": [{"Name": "db"}]}),
            r#"{"Kind":"terminating-gateway","Name":"out","Services":[{"Name":"db"}]}"#,
        ),
        (
            json!({
                "Kind": "inline-certificate", "Name": "c", "Certificate": "a<b", "PrivateKey": "k",
            }),
            r#"{"Kind":"inline-certificate","Name":"c","Certificate":"a\u003cb","PrivateKey":"k"}"#,
        ),
    ] {
        assert_eq!(stored(&payload), text);
    }
}

#[test]
fn different_spellings_of_an_entry_are_equal() {
    let wanted = stored(&json!({
        "Kind": "service-resolver",
        "Name": "web",
        "DefaultSubset": "v1",
        "Subsets": {
            "v1": {"Filter": "Service.Meta.version == v1"},
            "v2": {"Filter": "Service.Meta.version == v2", "OnlyPassing": true},
        },
        "Failover": {"*": {"Datacenters": ["dc2"]}},
        "ConnectTimeout": "15s",
        "LoadBalancer": {
            "Policy": "maglev",
            "HashPolicies": [
                {
                    "Field": "cookie",
                    "FieldValue": "id",
                    "CookieConfig": {"TTL": 60_000_000_000_u64},
                },
            ],
        },
        "Meta": {"a": "1", "b": "2"},
    }));
    for payload in [
        // The entry as it is read from an HCL file: every object is in a list, and the keys have
        // underscores.
        json!({
            "kind": "service-resolver",
            "name": "web",
            "connect_timeout": "15000ms",
            "default_subset": "v1",
            "subsets": [
                {"v2": [{"only_passing": true, "filter": "Service.Meta.version == v2"}]},
                {"v1": [{"filter": "Service.Meta.version == v1"}]},
            ],
            "failover": [{"*": [{"datacenters": "dc2"}]}],
            "load_balancer": [{
                "policy": "maglev",
                "hash_policies": {
                    "field": "cookie", "field_value": "id", "cookie_config": [{"ttl": "1m"}],
                },
            }],
            "meta": [{"b": 2, "a": "1"}],
        }),
        // The entry as a client sends it back after reading it. Some values are texts, and default
        // values are included.
        json!({
            "CreateIndex": 7,
            "ModifyIndex": 9,
            "KIND": null,
            "Kind": "service-resolver",
            "Name": "web",
            "Namespace": "default",
            "Partition": "",
            "Redirect": null,
            "ConnectTimeout": 15_000_000_000_u64,
            "RequestTimeout": 0,
            "DefaultSubset": "v1",
            "Subsets": {
                "v1": {"Filter": "Service.Meta.version == v1", "OnlyPassing": "false"},
                "v2": {"Filter": "Service.Meta.version == v2", "OnlyPassing": "true"},
            },
            "Failover": {"*": {"Service": "", "Datacenters": ["dc2"], "Targets": []}},
            "LoadBalancer": {
                "Policy": "maglev",
                "HashPolicies": [{
                    "Field": "cookie",
                    "FieldValue": "id",
                    "CookieConfig": {"TTL": "60s", "Session": false},
                }],
            },
            "Meta": {"b": "2", "a": 1},
        }),
    ] {
        assert_eq!(stored(&payload), wanted);
    }
}

#[test]
fn normal_form_does_not_change_when_it_is_read_again() {
    for payload in [
        json!({
            "Kind": "service-router",
            "Name": "web",
            "Routes": [{
                "Match": {"HTTP": {"PathPrefix": "/a", "Methods": ["get"]}},
                "Destination": {
                    "Service": "a", "PrefixRewrite": "/", "RequestTimeout": "1.5s", "NumRetries": 3,
                },
            }],
        }),
        json!({
            "Kind": "service-splitter",
            "Name": "web",
            "Splits": [{"Weight": 33.333}, {"Weight": "66.67", "Service": "b"}],
        }),
        json!({
            "Kind": "proxy-defaults",
            "Config": {"z": [1.0, 2.5, null, {"y": 1, "x": "<&>"}], "a": {}, "n": -1},
            "AccessLogs": {"Enabled": true, "JSONFormat": "{\"a\": \"%PROTOCOL%\"}"},
        }),
        json!({
            "Kind": "service-defaults",
            "Name": "web",
            "UpstreamConfig": {
                "Defaults": {"Limits": {"MaxConnections": 0}, "PassiveHealthCheck": {}},
                "Overrides": {"Name": "db", "Protocol": "TCP"},
            },
        }),
        json!({
            "Kind": "http-route",
            "Name": "r",
            "Rules": [{"Services": [{"Name": "web"}]}],
            "Parents": [{"Kind": "api-gateway", "Name": "g"}],
        }),
        json!({"Kind": "mesh", "TLS": {"Incoming": {"TLSMinVersion": "TLSv1_2"}}}),
        json!({
            "Kind": "jwt-provider",
            "Name": "okta",
            "JSONWebKeySet": {"Local": {"JWKS": "e30="}},
            "Locations": [{"Header": {"Name": "Authorization"}}],
        }),
    ] {
        let once = stored(&payload);
        assert_eq!(stored(&serde_json::from_str(&once).expect("JSON")), once);
    }
}

#[test]
fn fields_of_the_current_go_client_are_stored() {
    let kept = |kind: &str, mut payload: Value| -> Value {
        (payload["Kind"], payload["Name"]) = (kind.into(), "web".into());
        serde_json::from_str(&stored(&payload)).expect("JSON")
    };
    let defaults = kept("service-defaults", json!({"MaxRequestHeadersKB": 96}));
    assert_eq!(defaults["MaxRequestHeadersKB"], 96);
    let ingress = kept("ingress-gateway", json!({"Defaults": {"MaxConnections": 1}}));
    assert_eq!(ingress["Defaults"]["MaxConcurrentRequests"], 0);

    let limits = json!({"MaxConnections": 0, "PassiveHealthCheck": {"Consecutive5xx": 3}});
    let gateway = json!({"TLS": {"Enabled": false}, "Defaults": limits,
        "Listeners": [{"Name": "l", "Port": 80, "Protocol": "http", "MaxRequestHeadersKB": 96}]});
    assert_eq!(kept("api-gateway", gateway)["Defaults"], limits);

    let filters = json!({"Headers": null, "JWT": {"Providers": [{"Name": "okta"}]},
        "ExtProc": [{"Overrides": {"Processing": {"Request": {"MaxBodyBytes": 9}}}}],
        "ExtAuthz": {"Enabled": false}});
    let rule = json!({"Filters": filters, "Services": [{"Name": "web", "Limits": limits}]});
    let route = kept("http-route", json!({"Rules": [rule]}));
    assert_eq!(route["Rules"][0]["Filters"], filters);
    assert_eq!(route["Rules"][0]["Services"][0]["Limits"], limits);
}

#[test]
fn clients_receive_the_entry_with_its_indexes() {
    let payload = json!({"Kind": "service-defaults", "Name": "web", "Protocol": "http"});
    let entry = ConfigEntry::decode(&payload).expect("valid").checked().expect("valid");
    let (create_index, modify_index) = (LogIndex(15), LogIndex(35));
    let row = ConfigEntryV1 { create_index, modify_index, ..entry.to_row().expect("small") };
    let text = r#"{"Kind":"service-defaults","Name":"web","Protocol":"http","TransparentProxy":{},"MeshGateway":{},"Expose":{},"CreateIndex":15,"ModifyIndex":35}"#;
    assert_eq!(String::from_utf8_lossy(&write_one(&row)), text);
    assert_eq!(String::from_utf8_lossy(&write_all(&[Arc::new(row.clone())])), format!("[{text}]"));
    assert_eq!(write_all(&[]), b"[]");
    assert_eq!(ConfigEntry::stored(&row), Some(entry));
}

#[test]
fn only_some_kinds_have_fixed_names() {
    for (kind, name, stored) in [
        (ConfigKind::ServiceDefaults, "Web", Some("Web")),
        (ConfigKind::ProxyDefaults, "global", Some("global")),
        (ConfigKind::ProxyDefaults, "", Some("global")),
        (ConfigKind::ProxyDefaults, "web", None),
        (ConfigKind::Mesh, "anything", Some("mesh")),
    ] {
        assert_eq!(kind.stored_name(name).ok().as_deref(), stored, "{kind} {name}");
    }
    for kind in ConfigKind::ALL {
        assert_eq!(ConfigKind::parse(kind.word()), Ok(kind));
    }
}

#[test]
fn routes_splits_and_failovers_relate_services() {
    for (payload, related) in [
        (
            json!({
                "Kind": "service-router",
                "Name": "web",
                "Routes": [
                    {"Destination": {"Service": "b"}},
                    {},
                    {"Destination": {"Service": "a"}},
                ],
            }),
            &["a", "b"][..],
        ),
        (
            json!({
                "Kind": "service-splitter",
                "Name": "web",
                "Splits": [{"Weight": 50}, {"Weight": 50, "Service": "a"}],
            }),
            &["a"],
        ),
        (json!({"Kind": "service-resolver", "Name": "web", "Redirect": {"Service": "a"}}), &["a"]),
        (
            json!({
                "Kind": "service-resolver",
                "Name": "web",
                "Failover": {"*": {"Targets": [{"Service": "a"}, {"Datacenter": "dc2"}]}},
            }),
            &["a"],
        ),
        (json!({"Kind": "service-defaults", "Name": "web"}), &[]),
    ] {
        let entry = ConfigEntry::decode(&payload).expect("valid");
        let services = entry.related_services();
        assert_eq!(services.iter().map(|name| &**name).collect::<Vec<_>>(), related);
    }
}

#[test]
fn filters_see_the_fields_of_service_defaults() {
    let payload = json!({
        "Kind": "service-defaults", "Name": "web", "Protocol": "http", "Meta": {"team": "a"},
    });
    let row = ConfigEntry::decode(&payload).expect("valid").to_row().expect("small");
    for (expression, matches) in [
        ("Protocol == http", true),
        ("Name matches \"^w\" and MeshGateway.Mode == \"\"", true),
        ("\"team\" in Meta and Meta.team != b", true),
        ("Meta.other == \"\"", false),
        ("MaxInboundConnections == 1 or Expose.Checks == true", false),
    ] {
        let filter = Filter::compile(expression, &SERVICE_DEFAULTS).expect(expression);
        assert_eq!(filter.matches(&ServiceDefaultsRecord::new(&row)), matches, "{expression}");
    }
}

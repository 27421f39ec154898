//! Encodes what web UIs for Consul show (`/v1/internal/ui`): nodes with everything on them, the
//! health of the catalog, summaries of services, and which services call each other. Also encodes
//! the locked keys, which only Muster's own web UI shows.

use super::catalog::{self, name_map_or_null, node_id};
use super::json::{Json, ObjectWriter};
use crate::catalog::overview::{CatalogHealth, FullNode, StatusCounts};
use crate::catalog::summary::{CatalogSummary, ServiceSummary};
use crate::connect::{Intention, IntentionDecision, WILDCARD, decide};
use crate::id::Name;
use crate::rpc::LockedKey;

/// Writes a node with its services and checks.
pub fn full_node(json: &mut Json, full: &FullNode) {
    node_with_namespaces(json, full, &[]);
}

/// Like [`full_node`], and names the other namespaces in which the node has something, if there are any.
pub fn node_with_namespaces(json: &mut Json, full: &FullNode, others: &[Name]) {
    let node = &*full.node;
    json.object(|fields| {
        node_id(fields.name("ID"), node);
        fields.text("Node", &node.name);
        fields.text("Address", &node.consul_address());
        name_map_or_null(fields.name("TaggedAddresses"), node.tagged_addresses.as_ref());
        name_map_or_null(fields.name("Meta"), node.meta.as_ref());
        fields.name("Services").array(&full.services, |json, row| catalog::service(json, row));
        catalog::checks(fields.name("Checks"), &full.checks);
        if !others.is_empty() {
            fields.name("OtherNamespaces").texts(others);
        }
    });
}

/// Writes the health of the catalog.
pub fn catalog_health(json: &mut Json, health: &CatalogHealth) {
    let named = |json: &mut Json, list: &[(Name, StatusCounts)]| {
        json.array(list, |json, (name, counts)| status_counts(json, name, counts));
    };
    json.object(|fields| {
        // Consul has a list here, because it counts the nodes of each partition.
        fields.name("Nodes").array([&health.nodes], |json, counts| status_counts(json, "", counts));
        named(fields.name("Services"), &health.services);
        named(fields.name("Checks"), &health.checks);
    });
}

/// Writes a list of locked keys. `truncated` says whether there are more locked keys.
pub fn locked_keys(json: &mut Json, rows: &[LockedKey], truncated: bool) {
    json.object(|fields| {
        fields.name("Locks").array(rows, |json, row| {
            json.object(|fields| {
                fields.name("Key").bytes_as_text(&row.key);
                fields.name("Session").plain(row.session);
            });
        });
        fields.bool("Truncated", truncated);
    });
}

fn status_counts(json: &mut Json, name: &str, counts: &StatusCounts) {
    json.object(|fields| {
        fields.text_unless_empty("Name", name);
        fields.number("Total", counts.total());
        fields.number("Passing", counts.passing);
        fields.number("Warning", counts.warning);
        fields.number("Critical", counts.critical);
    });
}

/// Writes a list of texts; `null` if there are none.
fn texts_or_null(json: &mut Json, texts: impl ExactSizeIterator<Item = impl AsRef<str>>) {
    match texts.len() {
        0 => json.null(),
        _ => json.texts(texts),
    }
}

/// Writes the list of all services.
pub fn services(json: &mut Json, summary: &CatalogSummary, dc: &str) {
    json.array(&summary.services, |json, service| {
        json.object(|fields| service_fields(fields, service, dc));
    });
}

/// Writes the health of all services and nodes, and the checks that are not passing.
pub fn health_summary(json: &mut Json, summary: &CatalogSummary) {
    json.object(|fields| {
        fields.name("Services").array(&summary.services, |json, service| {
            json.object(|fields| {
                fields.text("Name", &service.name);
                texts_or_null(fields.name("Nodes"), service.nodes.iter());
                fields.number("InstanceCount", service.instance_count());
                instance_counts(fields, service);
            });
        });
        fields.name("Nodes").array(&summary.nodes, |json, (name, instances)| {
            json.object(|fields| {
                fields.text("Node", name);
                fields.number("InstanceCount", *instances);
            });
        });
        catalog::checks(fields.name("Checks"), &summary.failing);
    });
}

/// Writes the services that this service calls and the services that call it, according to the
/// registered proxies. `allowed` says whether calls without an intention are allowed.
pub fn topology(
    json: &mut Json,
    summary: &CatalogSummary,
    (service, dc): (&str, &str),
    intentions: &[Intention],
    allowed: bool,
) {
    let pairs = || summary.upstreams.iter();
    let upstreams = pairs().filter(|(from, _)| **from == *service).map(|(_, to)| to);
    let downstreams = pairs().filter(|(_, to)| **to == *service).map(|(from, _)| from);
    json.object(|fields| {
        fields.text("Protocol", "tcp");
        let is_transparent = summary.service(service).is_some_and(ServiceSummary::is_transparent);
        fields.bool("TransparentProxy", is_transparent);
        fields.name("Upstreams").array(
            upstreams.filter_map(|it| summary.service(it)),
            |json, to| {
                neighbour(json, to, dc, decide(intentions, service, &to.name, allowed), allowed);
            },
        );
        let downstreams = downstreams.filter_map(|it| summary.service(it));
        fields.name("Downstreams").array(downstreams, |json, from| {
            neighbour(json, from, dc, decide(intentions, &from.name, service, allowed), allowed);
        });
        fields.bool("FilteredByACLs", false);
    });
}

fn neighbour(
    json: &mut Json,
    service: &ServiceSummary,
    dc: &str,
    IntentionDecision { is_allowed, intention }: IntentionDecision<'_>,
    allowed: bool,
) {
    json.object(|fields| {
        service_fields(fields, service, dc);
        fields.text("Source", "proxy-registration");
        fields.name("Intention").object(|fields| {
            fields.bool("Allowed", is_allowed);
            fields.bool("HasPermissions", intention.is_some_and(Intention::is_about_http));
            fields.text("ExternalSource", "");
            let is_exact = |it: &Intention| *it.source != *WILDCARD && *it.destination != *WILDCARD;
            fields.bool("HasExact", intention.is_some_and(is_exact));
            fields.bool("DefaultAllow", allowed);
        });
    });
}

fn service_fields(fields: &mut ObjectWriter<'_>, service: &ServiceSummary, dc: &str) {
    fields.text_unless_empty("Kind", &service.kind);
    fields.text("Name", &service.name);
    fields.text("Datacenter", dc);
    fields.namespace_field();
    texts_or_null(fields.name("Tags"), service.tags.iter());
    texts_or_null(fields.name("Nodes"), service.nodes.iter());
    texts_or_null(fields.name("ExternalSources"), service.external_sources.iter());
    fields.number("InstanceCount", service.instance_count());
    fields.number("ChecksPassing", service.checks.passing);
    fields.number("ChecksWarning", service.checks.warning);
    fields.number("ChecksCritical", service.checks.critical);
    instance_counts(fields, service);
    fields.name("GatewayConfig").raw("{}");
    fields.bool("TransparentProxy", service.is_transparent());
    fields.bool("ConnectNative", service.connect_native);
    fields.bool("ConnectedWithProxy", service.proxies > 0);
    fields.bool("ConnectedWithGateway", false);
}

/// Writes four fields that Consul does not have.
fn instance_counts(fields: &mut ObjectWriter<'_>, service: &ServiceSummary) {
    fields.number("InstancesPassing", service.health.passing);
    fields.number("InstancesWarning", service.health.warning);
    fields.number("InstancesCritical", service.health.critical);
    fields.number("InstancesInMaintenance", service.in_maintenance);
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use serde_json::{Value, json};

    use super::*;
    use crate::catalog::summary::SummaryScope;
    use crate::id::SessionId;
    use crate::row::{CheckV1, NodeV1, ServiceV1, Status};

    /// Each check is its id, the id of its instance, and its status.
    fn node(name: &str, services: &[ServiceV1], checks: &[(&str, &str, Status)]) -> FullNode {
        let check = |(id, service_id, status): &(&str, &str, Status)| {
            let (node, id, service_id) = (name.into(), (*id).into(), (*service_id).into());
            Arc::new(CheckV1 { node, id, service_id, status: *status, ..CheckV1::default() })
        };
        FullNode {
            node: Arc::new(NodeV1 { name: name.into(), ..NodeV1::default() }),
            services: services.iter().cloned().map(Arc::new).collect(),
            checks: checks.iter().map(check).collect(),
        }
    }

    fn summary(nodes: &[FullNode], scope: SummaryScope) -> CatalogSummary {
        CatalogSummary::of(nodes, &scope, &|_| true)
    }

    fn named(name: &str) -> ServiceV1 {
        ServiceV1 { id: name.into(), name: name.into(), ..ServiceV1::default() }
    }

    /// Returns a proxy of one service that connects it to others.
    fn proxy(of: &str, mode: &str, upstreams: &[&str]) -> ServiceV1 {
        let upstreams: Vec<Value> =
            upstreams.iter().map(|name| json!({"DestinationName": name})).collect();
        let settings = json!({"DestinationServiceName": of, "Mode": mode, "Upstreams": upstreams});
        ServiceV1 {
            kind: "connect-proxy".into(),
            proxy_json: Some(settings.to_string().into()),
            ..named(&format!("{of}-proxy"))
        }
    }

    fn parsed(write: impl FnOnce(&mut Json)) -> Value {
        let mut json = Json::default();
        write(&mut json);
        serde_json::from_slice(&json.into_bytes()).expect("valid JSON")
    }

    #[test]
    fn instances_of_a_service_are_summarized() {
        use Status::{Critical, Passing, Warning};
        let meta = Some([("external-source".into(), "nomad".into())].into());
        let web = ServiceV1 { tags: vec!["v1".into()], meta, ..named("web") };
        let second = ServiceV1 { id: "web-2".into(), ..web.clone() };
        let checks = [("serfHealth", "", Passing), ("a", "web", Warning), ("b", "web-2", Critical)];
        let nodes = [
            node("n1", &[web.clone(), second], &checks),
            node(
                "n2",
                &[named("db"), proxy("web", "transparent", &[])],
                &[("c", "web-proxy", Passing)],
            ),
            node("n3", &[web], &[("_node_maintenance", "", Critical)]),
        ];
        let list = parsed(|json| services(json, &summary(&nodes, SummaryScope::Services), "dc1"));
        let web = json!({"Name": "web", "Datacenter": "dc1", "Tags": ["v1"],
            "Nodes": ["n1", "n1", "n3"], "ExternalSources": ["nomad"], "InstanceCount": 3,
            "ChecksPassing": 2, "ChecksWarning": 1, "ChecksCritical": 2, "InstancesPassing": 0,
            "InstancesWarning": 1, "InstancesCritical": 1, "InstancesInMaintenance": 1,
            "GatewayConfig": {},
            "TransparentProxy": true, "ConnectNative": false, "ConnectedWithProxy": true,
            "ConnectedWithGateway": false});
        assert_eq!(list[1], web);
        let names: Vec<&Value> =
            list.as_array().expect("a list").iter().map(|item| &item["Name"]).collect();
        assert_eq!(names, ["db", "web", "web-proxy"]);
        assert_eq!(list[0]["Tags"], Value::Null);
        assert_eq!(list[2]["Kind"], "connect-proxy");
        let nothing = parsed(|json| services(json, &summary(&[], SummaryScope::Services), "dc1"));
        assert_eq!(nothing, json!([]));
        let health = parsed(|json| health_summary(json, &summary(&nodes, SummaryScope::Health)));
        let web = json!({"Name": "web", "Nodes": ["n3"], "InstanceCount": 3, "InstancesPassing": 0,
            "InstancesWarning": 1, "InstancesCritical": 1, "InstancesInMaintenance": 1});
        assert_eq!(health["Services"][1], web);
        assert_eq!(health["Nodes"][1], json!({"Node": "n2", "InstanceCount": 2}));
        assert_eq!(health["Checks"].as_array().map(Vec::len), Some(3));
    }

    #[test]
    fn topology_follows_from_the_proxies() {
        let proxies = [proxy("web", "", &["api", "gone"]), proxy("api", "", &["db"])];
        let nodes = [node("n1", &["web", "api", "db"].map(named), &[]), node("n2", &proxies, &[])];
        let topology_of = |service: &str, intentions: &[Intention]| {
            let summary = summary(&nodes, SummaryScope::Neighbours(service.into()));
            parsed(|json| topology(json, &summary, (service, "dc1"), intentions, true))
        };
        for (service, upstreams, downstreams) in [
            ("web", &["api"][..], &[][..]),
            ("api", &["db"], &["web"]),
            ("db", &[], &["api"]),
            ("none", &[], &[]),
        ] {
            let found = topology_of(service, &[]);
            for (side, wanted) in [("Upstreams", upstreams), ("Downstreams", downstreams)] {
                let list = found[side].as_array().expect("a list");
                let names: Vec<&Value> = list.iter().map(|item| &item["Name"]).collect();
                assert_eq!(names, wanted, "{side} of {service}");
            }
        }
        let denial =
            [Intention { source: "web".into(), destination: "api".into(), ..Intention::default() }];
        let found = topology_of("web", &denial);
        let intention = json!({"Allowed": false, "HasPermissions": false, "ExternalSource": "",
            "HasExact": true, "DefaultAllow": true});
        assert_eq!(found["Upstreams"][0]["Intention"], intention);
        assert_eq!(found["Upstreams"][0]["Source"], "proxy-registration");
        assert_eq!(
            (&found["Protocol"], &found["TransparentProxy"]),
            (&json!("tcp"), &json!(false))
        );
    }

    #[test]
    fn names_of_locked_keys_need_not_be_text() {
        let row = LockedKey { key: b"jobs/\xff"[..].into(), session: SessionId([0x11; 16]) };
        let found = parsed(|json| locked_keys(json, &[row], true));
        let session = "11111111-1111-1111-1111-111111111111";
        let wanted =
            json!({"Locks": [{"Key": "jobs/\u{fffd}", "Session": session}], "Truncated": true});
        assert_eq!(found, wanted);
    }

    #[test]
    fn health_of_the_catalog_has_a_name_for_services_and_checks() {
        let counts = StatusCounts { passing: 2, warning: 0, critical: 1 };
        let health =
            CatalogHealth { nodes: counts, services: vec![("web".into(), counts)], checks: vec![] };
        let found = parsed(|json| catalog_health(json, &health));
        let wanted = json!({
            "Nodes": [{"Total": 3, "Passing": 2, "Warning": 0, "Critical": 1}],
            "Services": [{"Name": "web", "Total": 3, "Passing": 2, "Warning": 0, "Critical": 1}],
            "Checks": []});
        assert_eq!(found, wanted);
    }
}

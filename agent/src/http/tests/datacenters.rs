//! Tests of requests to other datacenters.

use std::sync::Arc;

use model::NodeId;
use model::query::QueryOutcome;
use model::row::{NodeV1, ServiceAddressV1, ServiceV1};
use model::rpc::{Body, CatalogUsage, Instance, Op, RaftServer, Request, RpcError};

use super::families::{node, service};
use super::fixture::{config, open, open_with, reply};
use crate::config::{Config, FederationSettings};
use crate::http::event::routes;

/// Returns the node and service of the other tests, with additional addresses for clients in other
/// datacenters.
fn instance() -> Instance {
    let tag = |tag: &str, address: &str| (tag.into(), address.into());
    let node = NodeV1 {
        tagged_addresses: Some([tag("lan", "10.0.0.7"), tag("wan", "192.0.2.7")].into()),
        ..(*node()).clone()
    };
    let wan = ServiceAddressV1 { address: "192.0.2.8".into(), port: 8_000 };
    let service = ServiceV1 {
        address: "10.0.0.8".into(),
        tagged_addresses: [("wan".into(), wan)].into(),
        ..(*service("web-1")).clone()
    };
    Instance { node: Arc::new(node), service: Arc::new(service), checks: Vec::new() }
}

#[tokio::test]
async fn addresses_of_other_datacenters_are_translated_if_the_setting_says_so() {
    for (translates, path, addresses) in [
        (true, "/v1/health/service/web?dc=dc2", ["192.0.2.7", "192.0.2.8"]),
        (true, "/v1/health/service/web", ["10.0.0.7", "10.0.0.8"]),
        (false, "/v1/health/service/web?dc=dc2", ["10.0.0.7", "10.0.0.8"]),
    ] {
        let federation =
            FederationSettings { translate_wan_addrs: translates, ..FederationSettings::default() };
        let config = Config { server: false, federation, ..config() };
        let server =
            open_with(config, vec![], |_: &Request| reply(Body::Instances([instance()].into())))
                .await;
        let answer = server.get(path).await;
        let found: serde_json::Value = serde_json::from_slice(&answer.body).expect("JSON");
        let shown = [&found[0]["Node"]["Address"], &found[0]["Service"]["Address"]];
        assert_eq!(shown, addresses, "{translates} {path}");
        let port = if addresses[1].starts_with("192") { 8_000 } else { 80 };
        assert_eq!(found[0]["Service"]["Port"], port);
        let header = answer.header("x-consul-translate-addresses");
        assert_eq!(header, translates.then_some("true"));
    }
}

#[tokio::test]
async fn addresses_in_a_query_result_depend_on_the_datacenter_that_answered() {
    for (datacenter, addresses) in
        [("dc1", ["10.0.0.7", "10.0.0.8"]), ("dc2", ["192.0.2.7", "192.0.2.8"])]
    {
        let federation =
            FederationSettings { translate_wan_addrs: true, ..FederationSettings::default() };
        let config = Config { federation, ..config() };
        let server = open_with(config, vec![], move |_: &Request| {
            reply(Body::PreparedQueryOutcome(Box::new(QueryOutcome {
                service: "web".into(),
                instances: vec![instance()],
                dns_ttl: "".into(),
                datacenter: datacenter.into(),
                peer: "".into(),
                failovers: 0,
                protected: false,
            })))
        })
        .await;
        let answer = server.get("/v1/query/q/execute").await;
        let found: serde_json::Value = serde_json::from_slice(&answer.body).expect("JSON");
        let found = &found["Nodes"][0];
        let shown = [&found["Node"]["Address"], &found["Service"]["Address"]];
        assert_eq!(shown, addresses, "{datacenter}");
    }
}

#[tokio::test]
async fn agents_that_are_no_servers_let_a_server_find_the_datacenter() {
    let config = Config { server: false, ..config() };
    let server = open_with(config, vec![], |request: &Request| {
        assert_eq!(&*request.dc, "dc9");
        Err(RpcError::NoPathToDatacenter)
    })
    .await;
    let answer = server.get("/v1/catalog/nodes?dc=dc9").await;
    assert_eq!((answer.status, &*answer.text()), (500, "No path to datacenter"));
}

/// Requests for which Consul supports the parameter `dc`: method, path and body.
const WITH_DATACENTER: &[(&str, &str, &str)] = &[
    ("PUT", "/v1/catalog/register", r#"{"Node": "n", "Address": "10.0.0.1"}"#),
    ("PUT", "/v1/catalog/deregister", r#"{"Node": "n"}"#),
    ("GET", "/v1/catalog/nodes", ""),
    ("GET", "/v1/catalog/services", ""),
    ("GET", "/v1/catalog/service/web", ""),
    ("GET", "/v1/catalog/connect/web", ""),
    ("GET", "/v1/catalog/node/n", ""),
    ("GET", "/v1/catalog/node-services/n", ""),
    ("GET", "/v1/health/node/n", ""),
    ("GET", "/v1/health/checks/web", ""),
    ("GET", "/v1/health/state/any", ""),
    ("GET", "/v1/health/service/web", ""),
    ("GET", "/v1/health/connect/web", ""),
    ("GET", "/v1/coordinate/nodes", ""),
    ("GET", "/v1/coordinate/node/n", ""),
    ("PUT", "/v1/coordinate/update", r#"{"Node": "n", "Coord": {"Vec": [0,0,0,0,0,0,0,0]}}"#),
    ("PUT", "/v1/event/fire/deploy", ""),
    ("GET", "/v1/status/leader", ""),
    ("GET", "/v1/status/peers", ""),
    ("GET", "/v1/operator/raft/configuration", ""),
    ("POST", "/v1/operator/raft/transfer-leader", ""),
    ("DELETE", "/v1/operator/raft/peer?address=10.0.0.1:8300", ""),
    ("GET", "/v1/operator/autopilot/configuration", ""),
    ("PUT", "/v1/operator/autopilot/configuration", "{}"),
    ("GET", "/v1/operator/autopilot/health", ""),
    ("GET", "/v1/operator/autopilot/state", ""),
    ("GET", "/v1/operator/usage", ""),
    ("GET", "/v1/operator/primary", ""),
    ("PUT", "/v1/operator/primary/promote", ""),
    ("PUT", "/v1/operator/primary/follow", ""),
    ("GET", "/v1/snapshot", ""),
    ("PUT", "/v1/snapshot", "archive"),
    ("GET", "/v1/kv/a", ""),
    ("GET", "/v1/kv/a?recurse", ""),
    ("GET", "/v1/kv/a?keys", ""),
    ("PUT", "/v1/kv/a", "b"),
    ("DELETE", "/v1/kv/a", ""),
    ("PUT", "/v1/txn", r#"[{"KV": {"Verb": "get", "Key": "a"}}]"#),
    ("PUT", "/v1/txn", r#"[{"KV": {"Verb": "set", "Key": "a", "Value": ""}}]"#),
    ("PUT", "/v1/session/create", ""),
    ("PUT", "/v1/session/destroy/s", ""),
    ("PUT", "/v1/session/renew/s", ""),
    ("GET", "/v1/session/info/s", ""),
    ("GET", "/v1/session/node/n", ""),
    ("GET", "/v1/session/list", ""),
    ("GET", "/v1/query", ""),
    ("POST", "/v1/query", r#"{"Name": "q", "Service": {"Service": "web"}}"#),
    ("GET", "/v1/query/00000000-0000-0000-0000-000000000001", ""),
    ("PUT", "/v1/query/00000000-0000-0000-0000-000000000001", r#"{"Name": "q"}"#),
    ("DELETE", "/v1/query/00000000-0000-0000-0000-000000000001", ""),
    ("GET", "/v1/query/q/execute", ""),
    ("GET", "/v1/query/q/explain", ""),
    ("GET", "/v1/connect/ca/roots", ""),
    ("GET", "/v1/agent/connect/ca/roots", ""),
];

#[tokio::test]
async fn requests_reach_the_datacenter_that_they_name() {
    // To remove a Raft peer, the agent sends two requests to the servers. The second request is
    // sent only if the first one succeeds.
    let answer = |request: &Request| match request.op {
        Op::RaftConfiguration => {
            let server = RaftServer {
                id: NodeId([1; 16]),
                node: "n".into(),
                address: "10.0.0.1:8300".into(),
                leader: true,
                voter: true,
                last_index: 1,
            };
            reply(Body::RaftServers { index: 1, servers: vec![server] })
        }
        _ => Err(RpcError::NotReady),
    };
    for is_server in [true, false] {
        let events = routes(&Arc::default());
        let server = open_with(Config { server: is_server, ..config() }, events, answer).await;
        for (method, path, body) in WITH_DATACENTER {
            // Names of datacenters are in lower case, but clients may also use capital letters. The
            // parameter `datacenter` takes precedence over `dc`.
            for (query, dc) in [
                ("dc=dc2", "dc2"),
                ("dc=DC2", "dc2"),
                ("dc=x&datacenter=dc2", "dc2"),
                ("dc=DC1", ""),
            ] {
                let before = server.asked_count();
                let mark = if path.contains('?') { '&' } else { '?' };
                let path = format!("{path}{mark}{query}");
                let answer = server.send(method, &path, "", body.as_bytes()).await;
                let asked = server.all_asked().split_off(before);
                let text = answer.text();
                assert!(!asked.is_empty(), "{method} {path}: {} {text}", answer.status);
                assert!(
                    asked.iter().all(|request| &*request.dc == dc),
                    "{method} {path}: {asked:?}"
                );
            }
        }
    }
}

#[tokio::test]
async fn lists_of_datacenters_come_from_our_own() {
    let server = open(|_| Err(RpcError::AclNotFound)).await;
    for path in ["/v1/catalog/datacenters?dc=dc2", "/v1/coordinate/datacenters?dc=unknown"] {
        server.get(path).await;
        assert_eq!(&*server.asked().dc, "", "{path}");
    }
    assert_eq!(server.asked_count(), 2);
}

#[tokio::test]
async fn usage_of_all_datacenters_leaves_out_those_that_do_not_answer() {
    let server = open_with(Config { server: false, ..config() }, vec![], |request| {
        match (&request.op, &*request.dc) {
            (Op::Datacenters, "") => {
                reply(Body::Names(["dc1", "dc2", "dc3"].map(Into::into).into()))
            }
            (Op::Usage, "") => {
                reply(Body::Usage(CatalogUsage { nodes: 1, ..CatalogUsage::default() }))
            }
            (Op::Usage, "dc2") => {
                reply(Body::Usage(CatalogUsage { nodes: 2, ..CatalogUsage::default() }))
            }
            _ => Err(RpcError::NoPathToDatacenter),
        }
    })
    .await;
    for (query, wanted) in [
        ("", &[("dc1", 1)][..]),
        ("?global", &[("dc1", 1), ("dc2", 2)]),
        ("?global&dc=dc2", &[("dc1", 1), ("dc2", 2)]),
        ("?dc=dc2", &[("dc2", 2)]),
    ] {
        let answer = server.get(&format!("/v1/operator/usage{query}")).await;
        let found: serde_json::Value = serde_json::from_slice(&answer.body).expect("JSON");
        let usage = found["Usage"].as_object().expect("an object").iter();
        let nodes: Vec<_> = usage
            .map(|(name, usage)| (name.as_str(), usage["Nodes"].as_i64().unwrap_or(0)))
            .collect();
        assert_eq!(nodes, wanted, "{query}");
    }
}

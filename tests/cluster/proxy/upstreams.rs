//! Chains, prepared queries, datacenters and traffic rules.

use std::collections::BTreeSet;

use serde_json::json;
use support::{Muster, Network, eventually, http, thread};

use super::{
    Proxy, Traffic, add_upstream, call, definition, instance, reaches, register, write_resolver,
};
use crate::federation::Federation;

#[test]
fn connections_reach_other_datacenters_by_name_query_and_failover() {
    let federation = Federation::start_as(&[1, 1], Network::new(), |_, agent| {
        agent.argument("-hcl=primary_datacenter = \"dc1\"")
    });
    let (agent, other) = (&federation.client, &federation.servers[1][0]);
    let (_service, near) = instance(agent, "db", "near");
    let _far = instance(other, "db", "far");
    let _caches = [instance(agent, "cache", "warm"), instance(other, "cache", "cold")];
    agent.put("/v1/traffic/rules/cache", r#"{"Failover": {"Datacenters": ["dc2"]}}"#);
    let query = json!({"Name": "any-db",
        "Service": {"Service": "db", "Failover": {"Datacenters": ["dc2"]}}});
    assert_eq!(agent.http("POST", "/v1/query", query.to_string()).status, 200);
    write_resolver(agent, "db", json!({"Failover": {"*": {"Datacenters": ["dc2"]}}}));
    let mut web = definition(agent, "web", "web", None);
    let [by_rule, by_name, in_dc2, by_query] = [
        json!({"DestinationName": "cache"}),
        json!({"DestinationName": "db"}),
        json!({"DestinationName": "db", "Datacenter": "dc2"}),
        json!({"DestinationName": "any-db", "DestinationType": "prepared_query"}),
    ]
    .map(|upstream| add_upstream(&mut web, upstream));
    register(agent, &web);
    let _proxy = Proxy::of(agent, "web");
    reaches(&in_dc2, "far");
    for (status, wanted) in [("pass", "near"), ("fail", "far"), ("pass", "near")] {
        agent.put(&format!("/v1/agent/check/{status}/service:near-sidecar-proxy"), "");
        reaches(&by_name, wanted);
        reaches(&by_query, wanted);
    }

    reaches(&by_rule, "warm");
    agent.put("/v1/agent/check/fail/service:warm-sidecar-proxy", "");
    reaches(&by_rule, "cold");

    // The failover does not wait until a check has noticed that the instance is gone.
    drop(near);
    reaches(&by_name, "far");
}

#[test]
fn connections_follow_resolvers_routes_and_breakers() {
    let (dir, network) = (tempfile::tempdir().expect("a directory"), Network::new());
    let agent = Muster::dev(dir.path(), &network.ip(1), &[]);
    agent.wait_for_leader();
    let (_first, (second, _its_proxy)) =
        (instance(&agent, "db", "one"), instance(&agent, "db", "two"));
    write_resolver(&agent, "db", json!({}));
    let [db, alias] = [9_001, 9_002].map(|port| format!("{}:{port}", agent.ip));
    let flags =
        ["-service=web", &format!("-upstream=db:{db}"), &format!("-upstream=alias:{alias}")];
    let _proxy = Proxy::start(&agent, "web", &flags);
    let mut seen = BTreeSet::new();
    eventually("both instances answer", || {
        seen.insert(call(&db)?);
        if seen.len() == 2 { Ok(()) } else { Err(format!("{seen:?}")) }
    });

    // A blocking read of a chain ignores the entries of other chains.
    let index = agent.get("/v1/discovery-chain/alias").index();
    let (address, path) = (agent.address(), format!("/v1/discovery-chain/alias?index={index}"));
    let waiting = thread(move || http(&address, "POST", &path, br#"{"OverrideProtocol": "grpc"}"#));
    let in_vain = agent.get(&format!("/v1/discovery-chain/alias?index={index}&wait=1s"));
    assert_eq!((in_vain.index(), &in_vain.json()["Chain"]["Default"]), (index, &json!(true)));
    let traffic = Traffic::start(&db);
    let subset = |id: &str| json!({"Filter": format!("Service.Meta.id == {id}")});
    let subsets = json!({"a": subset("one"), "b": subset("two")});
    write_resolver(&agent, "db", json!({"Subsets": subsets, "DefaultSubset": "a"}));
    reaches(&db, "one");
    write_resolver(&agent, "alias", json!({"Redirect": {"Service": "db", "ServiceSubset": "b"}}));
    reaches(&alias, "two");
    let chain = waiting.join().expect("no panic").expect("an answer").json();
    assert_eq!(chain["Chain"]["Protocol"], "grpc");
    let circle =
        json!({"Kind": "service-resolver", "Name": "db", "Redirect": {"Service": "alias"}});
    let refused = agent.http("PUT", "/v1/config", circle.to_string());
    assert!(refused.text().contains("circular resolver redirect"), "{}", refused.text());

    assert_eq!(agent.http("DELETE", "/v1/config/service-resolver/alias", "").status, 200);
    write_resolver(&agent, "db", json!({}));
    let to = json!([{"Meta": {"id": "two"}}, {"Meta": {"id": "one"}, "Priority": 1}]);
    let rules = json!({"Routes": [{"Name": "two-first", "To": to}],
        "Breaker": {"Consecutive": 3, "Pause": "10m"}});
    agent.put("/v1/traffic/rules/db", rules.to_string());
    reaches(&db, "two");
    traffic.end();

    // The instance still passes its check, and its proxy still accepts connections.
    drop(second);
    reaches(&db, "one");
}

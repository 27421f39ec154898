//! Traffic rules. The stock libraries show that they follow these messages.

use polaris::messages::{Destination, DiscoverResponse, Instance, Resource, Response};
use serde_json::json;
use support::process::cli;

use super::client::*;
use crate::harness::DevAgent;

#[test]
fn rules_follow_their_document_and_the_health_of_instances() {
    let agent = DevAgent::start(&format!("{PORT}\nnode_meta {{ zone = \"a\" }}"));
    let client = PolarisClient::of(&agent);
    let versioned = |n: u8| Instance { version: Some(n.to_string()), ..instance("web", n, None) };
    (1..=2).for_each(|n| client.register(&versioned(n)));
    let to = |version, weight| json!({"Meta": {"version": version}, "Weight": weight});
    let rules = json!({
        "Routes": [{"Name": "canary", "To": [to("1", 95), to("2", 5)]}],
        "Limits": [{"Name": "all", "Rate": 10, "Scope": "global"}],
        "Nearby": {},
        "Breaker": {},
    });
    agent.put("/v1/traffic/rules/web", rules.to_string());
    let weights = |response: &DiscoverResponse| {
        let routes = response.routing.iter().flat_map(|it| &it.inbounds);
        let groups = routes.flat_map(|route| &route.destinations);
        json!(Vec::from_iter(groups.map(|it: &Destination| it.weight))).to_string()
    };
    let calls = |response: &DiscoverResponse| {
        let limits = response.limits.iter().flat_map(|it| &it.rules);
        json!(Vec::from_iter(limits.map(|it| it.amounts[0].calls))).to_string()
    };
    let routes = client.expect((Resource::Routes, "web"), weights, "[950000,50000,1000000]");
    assert_eq!(client.discover(Resource::Routes, "web", revision(&routes)).code, Some(NO_CHANGE));
    client.expect((Resource::Limits, "web"), calls, "[5]");
    assert_eq!(client.discover(Resource::Nearby, "web", "").nearby.len(), 1);
    assert_eq!(
        client.discover(Resource::Breakers, "web", "").breakers.map(|it| it.rules.len()),
        Some(1)
    );
    let located: Response = client.call("GRPC/ReportClient", b"").expect("a response");
    assert_eq!(located.client.and_then(|it| it.location?.zone).as_deref(), Some("a"));

    client.register(&Instance { healthy: Some(false), ..versioned(2) });
    client.expect((Resource::Routes, "web"), weights, "[1000000,1000000]");
    client.expect((Resource::Limits, "web"), calls, "[10]");
    agent.http("DELETE", "/v1/traffic/rules/web", "");
    client.expect((Resource::Routes, "web"), weights, "[]");
    assert_eq!(client.discover(Resource::Routes, "web", revision(&routes)).code, Some(SUCCESS));
}

#[test]
fn traffic_write_warns_only_where_polaris_is_used() {
    for (settings, wanted) in [(PORT, "warning: Limits[0].Scope: with Polaris"), ("ports {}", "")] {
        let agent = DevAgent::start(settings);
        let file = agent.dir.path().join("web.hcl");
        std::fs::write(&file, r#"Limits = [{ Name = "all", Rate = 9, Scope = "global" }]"#)
            .expect("written");
        let address = format!("-http-addr={}", agent.address());
        let (code, _, errors) =
            cli(&["traffic", "write", &address, "web", &file.to_string_lossy()]);
        let about_polaris =
            errors.lines().find(|line| line.contains("Polaris")).unwrap_or_default();
        assert_eq!((code, about_polaris.split(',').next()), (0, Some(wanted)));
    }
}

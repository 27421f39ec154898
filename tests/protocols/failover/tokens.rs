//! Which tokens get the instances of other datacenters.

use serde_json::json;

use super::{READ_ALL, Regions, ports, until};
use crate::harness::ROOT;

#[test]
fn policies_count_as_in_the_target_and_refusals_are_no_empty_lists() {
    let regions = Regions::start(r#"primary_datacenter = "dc3""#, "");
    regions.set("stock", &[11, 12], "passing");
    regions.set("cart", &[31], "passing");
    for (service, target) in [("stock", "dc1"), ("cart", "dc3")] {
        let failover = json!({"Datacenters": [target]});
        regions.write_rules(service, &json!({"Failover": failover}));
        let query = json!({"Name": service, "Service": {"Service": service, "Failover": failover}});
        regions.admin(2).ok("POST", "/v1/query", query.to_string());
    }
    let expect = |token: &str, service: &str, wanted: &str| {
        for path in [format!("health/service/{service}?routed"), format!("query/{service}/execute")]
        {
            until(&path, wanted, || ports(&regions.caller(token), &format!("/v1/{path}")));
        }
    };

    let here = |name| json!({"Name": name, "Rules": READ_ALL, "Datacenters": ["dc2"]});
    let one_node = r#"service "stock" { policy = "read" } node "n1" { policy = "read" }"#;
    let there = json!({"Name": "there", "Rules": one_node, "Datacenters": ["dc1"]});
    let in_both = regions.local_token(&[here("here"), there]);
    let only_here = regions.local_token(&[here("only-here")]);
    expect(ROOT, "stock", "11 12");
    expect(&in_both, "stock", "11");
    expect(&only_here, "stock", "403");
    assert_eq!(regions.dns("stock.service.consul"), "SERVFAIL");

    // dc3 has a primary of its own, so it gets the caller's token. It has one with the secret of `ROOT`.
    let everywhere = regions.local_token(&[json!({"Name": "everywhere", "Rules": READ_ALL})]);
    expect(ROOT, "cart", "31");
    expect(&everywhere, "cart", "403");
    let refusal = regions.caller(&everywhere).get("/v1/health/service/cart?routed").text();
    assert!(refusal.contains("failover to dc3 was refused: ACL not found"), "{refusal}");

    let rules = r#"service_prefix "" { policy = "write" } service "vault" { policy = "read" }"#;
    let writer = regions.caller(&regions.local_token(&[json!({"Name": "writer", "Rules": rules})]));
    let default = json!({"Failover": {"NearestN": 1}}).to_string();
    assert_eq!(writer.send("PUT", "/v1/traffic/rules/*", default).status, 403);
    assert_eq!(writer.send("PUT", "/v1/traffic/drain", "").status, 403);
}

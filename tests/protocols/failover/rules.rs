//! Tags, routes, the default of a namespace, addresses, and the reads that stay local.

use serde_json::json;
use support::dns::short;

use super::{READ_ALL, Regions, ports, until};

#[test]
fn rules_decide_which_lookups_leave_and_outages_keep_the_last_instances() {
    let mut regions = Regions::start("", "translate_wan_addrs = true");
    let token = regions.local_token(&[json!({"Name": "read", "Rules": READ_ALL})]);
    let caller = regions.caller(&token);

    lookups_by_tag_get_one_datacenter(&regions);
    the_default_needs_a_service_without_usable_instances(&regions);

    let wan = json!({"TaggedAddresses": {"wan": {"Address": "127.9.3.1", "Port": 931}}});
    regions.register("cart", 31, "passing", &wan);
    regions.set("cart", &[21, 32], "passing");
    let to = json!([{"Weight": 90}, {"Datacenter": "DC3", "Weight": 10}]);
    regions.write_rules("cart", &json!({"Routes": [{"Name": "shift", "To": to}]}));
    until("a tenth is shifted", "21 32 931", || regions.dns("cart.service.consul"));

    let routed = caller.ok("GET", "/v1/health/service/cart?routed", "");
    let shown = |at: usize| {
        let service = &routed[at]["Service"];
        format!(
            "{} {} {}",
            routed[at]["Node"]["Datacenter"], service["Address"], service["Weights"]["Passing"]
        )
    };
    assert_eq!(
        [0, 1, 2].map(shown),
        [r#""dc2" "" 9000"#, r#""dc3" "127.9.3.1" 500"#, r#""dc3" "" 500"#]
    );
    let records = short(&regions.agent.ip, &["cart.service.consul", "SRV"]);
    let targets = records.iter().flat_map(|record| record.split(' ').nth(3));
    let resolved: Vec<_> = targets.flat_map(|target| short(&regions.agent.ip, &[target])).collect();
    assert_eq!(resolved, ["127.0.3.2", "127.9.3.1", "127.0.2.1"], "{records:?}");

    for path in ["?passing", "?routed&dc=dc2"] {
        assert_eq!(ports(&caller, &format!("/v1/health/service/cart{path}")), "21", "{path}");
    }
    // From the third request on, an answer is one that the agent has kept.
    for (home, wanted) in [("", "21 32 931"), ("&dc=dc2", "21"), ("", "21 32 931")] {
        let path = format!("/v1/health/service/cart?routed&cached{home}");
        assert_eq!([(); 3].map(|()| ports(&caller, &path)), [wanted; 3], "{path}");
    }
    assert_eq!(regions.dns("cart.service.dc2.consul"), "21");

    // A silent target is the last resort. Without any knowledge of it, the answer is an error.
    regions.servers[2].kill();
    until("dc3 takes no calls", "21", || regions.dns("cart.service.consul"));
    assert_eq!(regions.dns("primary.db.service.consul"), "31");
    regions.write_rules("unread", &json!({"Failover": {"Datacenters": ["dc3"]}}));
    until("not knowing is no empty list", "SERVFAIL", || regions.dns("unread.service.consul"));
    assert_eq!(ports(&caller, "/v1/health/service/unread?routed"), "500");
    assert_eq!(regions.dns("mistyped-again.service.consul"), "NXDOMAIN");

    assert_eq!(regions.dns("pay.service.consul"), "11");
    regions.servers[1].kill();
    until("the agent has lost its server", "4", || {
        let members = crate::harness::admin(&regions.agent).ok("GET", "/v1/agent/members", "");
        let mut all = members.as_array().expect("a list").iter();
        all.find(|member| member["Name"] == "s2").expect("the server")["Status"].to_string()
    });
    assert_eq!(regions.dns("pay.service.consul"), "11");
}

fn lookups_by_tag_get_one_datacenter(regions: &Regions) {
    let tagged = |tag| json!({"Tags": [tag]});
    regions.register("db", 21, "passing", &tagged("primary"));
    regions.register("db", 22, "passing", &tagged("replica"));
    regions.register("db", 31, "passing", &tagged("primary"));
    regions.write_rules("db", &json!({"Failover": {"Datacenters": ["dc3"], "MinInstances": 3}}));
    until("the service spills over", "21 22 31", || regions.dns("db.service.consul"));
    assert_eq!(regions.dns("primary.db.service.consul"), "21");

    regions.register("db", 21, "critical", &tagged("primary"));
    until("the tag fails over", "31", || regions.dns("primary.db.service.consul"));
}

fn the_default_needs_a_service_without_usable_instances(regions: &Regions) {
    for service in ["pay", "local-only", "com.acme.tax"] {
        regions.set(service, &[11], "passing");
    }
    regions.set("pay", &[21], "passing");
    regions.write_rules("local-only", &json!({"Failover": {"Datacenters": []}}));
    regions.write_rules("com.acme.tax", &json!({"Failover": {"Datacenters": ["dc1"]}}));
    regions.write_rules("*", &json!({"Failover": {"NearestN": 2}}));
    until("a name of Nacos has an alias", "11", || regions.dns("com-acme-tax.service.consul"));
    assert_eq!(regions.dns("pay.service.consul"), "21");

    regions.set("pay", &[21], "critical");
    until("the default applies", "11", || regions.dns("pay.service.consul"));
    for name in ["local-only", "mistyped", "nothing.consul"] {
        assert_eq!(regions.dns(&format!("{name}.service.consul")), "NXDOMAIN", "{name}");
    }

    let with_minimum = json!({"Failover": {"NearestN": 1, "MinInstances": 2}});
    let refused = regions.admin(2).send("PUT", "/v1/traffic/rules/*", with_minimum.to_string());
    assert_eq!(refused.status, 400, "{}", refused.text());
}

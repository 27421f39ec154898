//! Requests that name no namespace, with a token that has no mark.

use serde_json::json;
use support::dns::addresses;
use support::eventually;

use super::{Caller, PAY, REGISTER, ROOT, SHOP, TeamCluster, assert_refused, cart};

const KEY: &str = "/v1/kv/k?raw";

/// Gives the key the name of its namespace as its value.
fn write_names(cluster: &TeamCluster) {
    for namespace in ["default", "shop", "pay"] {
        cluster.root.naming(namespace).put(KEY, namespace);
    }
}

#[test]
fn requests_move_to_the_only_namespace_of_their_token() {
    let cluster = TeamCluster::start();
    write_names(&cluster);

    for agent in [&cluster.agent, &cluster.server] {
        let caller = Caller::new(agent, SHOP);
        assert_eq!(caller.get(KEY).text(), "shop");
        assert_eq!(agent.get(&format!("{KEY}&token={PAY}")).text(), "pay");

        caller.put(REGISTER, cart(80));
        caller.wait_for_carts(&[80]);
        cluster.shop.wait_for_carts(&[80]);
        caller.put("/v1/agent/service/deregister/cart", "");
        cluster.shop.wait_for_carts(&[]);

        let session = caller.lock();
        assert_eq!(cluster.shop.get("/v1/kv/job").json()[0]["Session"], session);
        caller.put(&format!("/v1/kv/job?release={session}"), "");
    }
}

#[test]
fn equal_blocking_reads_wait_in_the_namespaces_of_their_tokens() {
    let cluster = TeamCluster::start();
    for caller in [&cluster.root, &cluster.shop, &cluster.pay] {
        caller.put(KEY, "old");
    }
    let index = cluster.pay.get(KEY).index();

    let mut waiters = Vec::new();
    for mode in ["", "&stale"].repeat(2) {
        for (token, namespace) in [(ROOT, "default"), (SHOP, "shop"), (PAY, "pay")] {
            let caller = Caller::new(&cluster.agent, token);
            let path = format!("{KEY}&index={index}&wait=5m{mode}");
            // The index is too high for two of the keys, so an agent that has just started ends their wait.
            let mut answers = std::iter::repeat_with(move || caller.get(&path).text());
            let waiter = support::thread(move || answers.find(|text| text != "old"));
            waiters.push((namespace, waiter));
        }
    }
    // While this read waits in vain, the others arrive.
    let brief = Caller::new(&cluster.agent, SHOP).get(&format!("{KEY}&index={index}&wait=500ms"));
    assert_eq!(brief.text(), "old");

    write_names(&cluster);
    for (namespace, waiter) in waiters {
        assert_eq!(waiter.join().expect("no panic").as_deref(), Some(namespace));
    }
}

#[test]
fn tokens_with_rights_elsewhere_stay_in_default() {
    let cluster = TeamCluster::start();
    write_names(&cluster);
    let keys = r#"key_prefix "" { policy = "write" }"#;

    for (name, further) in [
        ("a-key", r#"key "other" { policy = "read" }"#.to_owned()),
        ("a-session", r#"session "c2" { policy = "write" }"#.to_owned()),
        ("two-namespaces", format!("namespace \"pay\" {{ {keys} }}")),
        ("a-prefix", format!("namespace_prefix \"sh\" {{ {keys} }}")),
    ] {
        let caller =
            cluster.caller_with(name, &format!("namespace \"shop\" {{ {keys} }}\n{further}"));
        assert_eq!(caller.get(KEY).status, 403, "{name}");
        assert_eq!(caller.get(&format!("{KEY}&index=1&wait=1s")).status, 403, "{name}");
        assert_eq!(caller.naming("shop").get(KEY).text(), "shop", "{name}");
    }
}

#[test]
fn a_token_with_rights_in_default_of_another_datacenter_stays_in_default() {
    let cluster = TeamCluster::start();
    write_names(&cluster);
    let rules = r#"key_prefix "" { policy = "write" }"#;
    let policy = json!({"Name": "far", "Rules": rules, "Datacenters": ["dc2"]});
    cluster.root.put("/v1/acl/policy", policy);
    let links = json!({"Roles": [{"Name": "shop-app"}], "Policies": [{"Name": "far"}]});
    let token = cluster.root.put("/v1/acl/token", links).json();

    let caller = Caller::new(&cluster.agent, token["SecretID"].as_str().expect("a secret"));
    assert_eq!(caller.get(KEY).status, 403);
    assert_eq!(caller.naming("shop").get(KEY).text(), "shop");
}

#[test]
fn a_default_policy_that_allows_keeps_requests_in_default() {
    let cluster = TeamCluster::with_acl(r#"default_policy = "allow""#);
    write_names(&cluster);

    assert_eq!(Caller::new(&cluster.agent, SHOP).get(KEY).text(), "default");
}

#[test]
fn explicit_default_dns_anonymous_requests_and_other_routes_never_move() {
    let cluster = TeamCluster::start();
    let caller = Caller::new(&cluster.agent, SHOP);
    write_names(&cluster);
    caller.put(REGISTER, cart(80));

    assert_eq!(caller.get(&format!("{KEY}&ns=default")).status, 403);
    assert_eq!(caller.naming("default").get(KEY).status, 403);
    let in_body = json!({"Name": "cart", "Namespace": "default"});
    assert_refused(caller.send("PUT", REGISTER, in_body), "Permission denied");

    // These routes would refuse any other namespace.
    for path in ["/v1/event/list", "/v1/config/service-defaults"] {
        assert_eq!(caller.get(path).json(), json!([]), "{path}");
    }

    for kind in ["default", "dns"] {
        cluster.root.put(&format!("/v1/agent/token/{kind}"), json!({"Token": SHOP}));
    }
    assert_eq!(cluster.agent.get(&format!("{KEY}&ns=shop")).text(), "shop");
    assert_eq!(cluster.agent.get(KEY).status, 403);

    let ip = cluster.agent.ip.as_str();
    eventually("the service in DNS", || {
        let (code, found) = addresses(ip, "cart.service.shop.ns.consul");
        if found == [ip] { Ok(()) } else { Err(code) }
    });
    assert_eq!(addresses(ip, "cart.service.consul").0, "NXDOMAIN");
}

#[test]
fn without_servers_only_known_tokens_move() {
    let mut cluster = TeamCluster::start();
    let known = Caller::new(&cluster.agent, SHOP);
    known.put(REGISTER, cart(80));
    known.wait_for_carts(&[80]);
    assert_refused(Caller::new(&cluster.agent, "mistyped").get(KEY), "ACL not found");

    cluster.server.kill();
    known.put("/v1/agent/check/pass/service:cart", "");
    known.wait_for_carts(&[80]);

    let new = Caller::new(&cluster.agent, PAY);
    assert_ne!(new.send("PUT", REGISTER, cart(81)).status, 200);
    assert_ne!(new.get("/v1/health/service/cart").status, 200);
}

#[test]
fn known_tokens_move_although_the_down_policy_allows_everything() {
    let settings = r#"default_policy = "deny" down_policy = "allow" token_ttl = "1s""#;
    let mut cluster = TeamCluster::with_acl(settings);
    let caller = Caller::new(&cluster.agent, SHOP);
    caller.put(REGISTER, cart(80));

    cluster.server.kill();
    eventually("the token is no longer checked", || {
        let answer = caller.naming("default").get("/v1/agent/self");
        if answer.status == 200 { Ok(()) } else { Err(answer.text()) }
    });

    caller.put("/v1/agent/check/pass/service:cart", "");
    caller.put(REGISTER, cart(81));
    assert_eq!(cluster.shop.get("/v1/agent/services").json()["cart"]["Port"], 81);
    assert_eq!(cluster.root.get("/v1/agent/services").json(), json!({}));
}

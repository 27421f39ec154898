//! A team reaches neither another team nor the node of an agent.

use serde_json::json;

use super::{AGENT, Caller, PAY, REGISTER, ROOT, SHOP, TeamCluster, assert_refused, cart, ports};

#[test]
fn a_team_neither_sees_nor_changes_what_another_has() {
    let cluster = TeamCluster::start();
    let TeamCluster { shop, pay, .. } = &cluster;
    pay.put(REGISTER, cart(80));
    pay.wait_for_carts(&[80]);
    let session = pay.lock();
    let query = pay.create_query(json!({"Name": "q", "Service": {"Service": "cart"}}));

    for namespace in ["shop", "pay"] {
        for (path, empty) in [
            ("agent/services", json!({})),
            ("agent/checks", json!({})),
            ("health/state/any", json!([])),
            ("session/list", json!([])),
            (&format!("session/info/{session}"), json!([])),
            ("query", json!([])),
        ] {
            let path = format!("/v1/{path}?ns={namespace}");
            assert_eq!(shop.get(&path).json(), empty, "{path}");
        }
        for (method, path) in [
            ("GET", "agent/service/cart"),
            ("PUT", "agent/service/deregister/cart"),
            ("PUT", "agent/check/fail/service:cart"),
            ("PUT", &format!("session/renew/{session}")),
            ("GET", &format!("query/{query}")),
            ("DELETE", &format!("query/{query}")),
        ] {
            let path = format!("/v1/{path}?ns={namespace}");
            assert_ne!(shop.send(method, &path, "").status, 200, "{path}");
        }
        shop.send("PUT", &format!("/v1/session/destroy/{session}?ns={namespace}"), "");
    }
    let in_body = json!({"Name": "cart", "Namespace": "pay"});
    assert_refused(shop.send("PUT", REGISTER, in_body), "Permission denied");
    assert_refused(shop.send("PUT", "/v1/agent/maintenance?enable=true", ""), "Permission denied");
    assert_eq!(shop.get("/v1/query/q/execute?ns=pay").json()["Nodes"], json!([]));

    // A team's check of the node counts only for that team.
    shop.put("/v1/agent/check/register", json!({"Name": "down", "TTL": "1h"}));
    shop.wait_for("/v1/health/state/critical", "/0/CheckID", json!("down"));
    assert_eq!(ports(&pay.get("/v1/query/q/execute").json()["Nodes"]), [80]);
    assert_eq!(pay.get("/v1/kv/job").json()[0]["Session"], session);
}

#[test]
fn an_alias_check_finds_only_the_services_of_its_namespace() {
    let cluster = TeamCluster::start();
    cluster.shop.put(REGISTER, json!({"Name": "own"}));
    for other in [&cluster.root, &cluster.pay] {
        other.put(REGISTER, cart(80));
        other.wait_for_carts(&[80]);
    }

    // The agent reads its own state, and the server the catalog. The token may read everything.
    for agent in [&cluster.agent, &cluster.server] {
        let caller = Caller::new(agent, ROOT).naming("shop");
        let checks =
            ["own", "cart"].map(|id| json!({"CheckID": id, "AliasNode": "c2", "AliasService": id}));
        caller.put(REGISTER, json!({"Name": "front", "Checks": checks}));

        caller.wait_for("/v1/agent/checks", "/own/Status", json!("passing"));
        let missing = json!("Service cart could not be found on node c2");
        caller.wait_for("/v1/agent/checks", "/cart/Output", missing);
    }
}

#[test]
fn the_token_of_a_query_counts_only_in_the_namespace_of_the_query() {
    let cluster = TeamCluster::start();
    let TeamCluster { root, shop, pay, .. } = &cluster;
    for (caller, port) in [(root, 80_u16), (shop, 81), (pay, 82)] {
        caller.put(REGISTER, cart(port));
        caller.wait_for_carts(&[port.into()]);
    }

    let anonymous = Caller::anonymous(&cluster.agent).naming("shop");
    for (name, token, wanted) in [
        ("own", SHOP, vec![81]),
        ("all", ROOT, vec![81]),
        ("other", PAY, vec![]),
        ("only-default", AGENT, vec![]),
    ] {
        shop.create_query(json!({"Name": name, "Token": token, "Service": {"Service": "cart"}}));
        let found = anonymous.get(&format!("/v1/query/{name}/execute")).json();
        assert_eq!(ports(&found["Nodes"]), wanted, "{name}");
    }

    let target = json!({"Datacenter": "dc1", "Namespace": "pay"});
    for service in [
        json!({"Service": "cart", "Namespace": "pay"}),
        json!({"Service": "cart", "Failover": {"Targets": [target]}}),
    ] {
        let query = json!({"Name": "q", "Service": service});
        assert_refused(shop.send("POST", "/v1/query", query), "its own namespace");
    }

    // Equal requests in two namespaces share no cached result.
    pay.create_query(json!({"Name": "own", "Service": {"Service": "cart"}}));
    for (namespace, port) in [("shop", 81), ("pay", 82)].repeat(2) {
        let found = root.get(&format!("/v1/query/own/execute?cached&ns={namespace}")).json();
        assert_eq!(ports(&found["Nodes"]), [port]);
    }
}

#[test]
fn query_rules_apply_to_the_namespace_of_their_block() {
    let cluster = TeamCluster::start();
    let rules = r#"query "outer" { policy = "write" }
        namespace "shop" { query "inner" { policy = "write" } }"#;
    let caller = cluster.caller_with("queries", rules);

    for (name, allowed_in) in [("outer", "default"), ("inner", "shop")] {
        for namespace in ["default", "shop", "pay"] {
            let query = json!({"Name": name, "Service": {"Service": "cart"}});
            let answer = caller.naming(namespace).send("POST", "/v1/query", query);
            let wanted = if namespace == allowed_in { 200 } else { 403 };
            assert_eq!(answer.status, wanted, "{name} in {namespace}");
        }
    }
}

#[test]
fn only_files_give_a_team_checks_that_run_programs() {
    let cluster = TeamCluster::start();
    let command = json!({"Name": "c", "Args": ["true"], "Interval": "1s"});
    let mut docker = command.clone();
    docker["DockerContainerID"] = json!("cart");

    for check in [&command, &docker] {
        let service = json!({"Name": "cart", "Check": check});
        for (path, body) in [("/v1/agent/check/register", check), (REGISTER, &service)] {
            assert_refused(cluster.shop.send("PUT", path, body), "a check that runs a program");
        }
    }
    assert_eq!(cluster.shop.get("/v1/agent/services").json(), json!({}));
    cluster.root.put(REGISTER, json!({"Name": "cart", "Check": command}));

    cluster.reload(&[json!({"name": "cart", "port": 80, "namespace": "shop", "token": SHOP,
        "check": {"args": ["true"], "interval": "1s"}})]);
    cluster.shop.wait_for_carts(&[80]);
}

#[test]
fn http_check_of_a_team_neither_writes_nor_shows_a_page() {
    let cluster = TeamCluster::start();
    let check = |path: &str, method: &str| {
        let url = format!("http://{}{path}", cluster.server.address());
        json!({"Name": "page", "HTTP": url, "Method": method, "Interval": "1s"})
    };
    let output = |caller: &Caller, path: &str| {
        caller.put("/v1/agent/check/register", check(path, "GET"));
        support::eventually("a result", || {
            let checks = caller.get("/v1/agent/checks").json();
            let output = checks["page"]["Output"].as_str().filter(|text| text.contains(path));
            output.map(str::to_owned).ok_or_else(|| checks.to_string())
        })
    };

    let leader = "/v1/status/leader";
    assert!(output(&cluster.root, leader).contains(":8300"));
    assert!(output(&cluster.shop, leader).ends_with("200 OK Output: "));
    assert!(output(&cluster.shop, "/v1/missing").contains("Invalid URL path"));

    let writing = check("/v1/kv/a", "PUT");
    let service = json!({"Name": "cart", "Check": writing});
    for (path, body) in [("/v1/agent/check/register", &writing), (REGISTER, &service)] {
        assert_refused(cluster.shop.send("PUT", path, body), "another method than GET or HEAD");
    }
    cluster.root.put(REGISTER, service);
}

#[test]
fn a_team_cannot_change_the_node_of_an_agent_or_its_health() {
    let cluster = TeamCluster::start();
    let shop = &cluster.shop;
    shop.put(REGISTER, cart(80));
    shop.wait_for_carts(&[80]);

    let node = json!({"Node": "c2", "Address": "127.0.0.9"});
    let health = json!({"Node": "c2", "CheckID": "serfHealth", "Name": "h", "Status": "critical"});
    for (path, body) in [
        ("/v1/catalog/register", node.clone()),
        ("/v1/catalog/register", json!({"Node": "c2", "SkipNodeUpdate": true, "Check": health})),
        ("/v1/catalog/deregister", json!({"Node": "C2"})),
        ("/v1/catalog/deregister", json!({"Node": "c2", "CheckID": "serfHealth"})),
        ("/v1/txn", json!([{"Node": {"Verb": "set", "Node": node}}])),
        ("/v1/txn", json!([{"Node": {"Verb": "delete", "Node": node}}])),
        ("/v1/txn", json!([{"Check": {"Verb": "set", "Check": health}}])),
        ("/v1/txn", json!([{"Check": {"Verb": "delete", "Check": health}}])),
    ] {
        assert_refused(shop.send("PUT", path, body), "has an agent");
    }
    for id in ["serfHealth", "_node:disk"] {
        let check = json!({"Name": id, "TTL": "1h"});
        assert_refused(shop.send("PUT", "/v1/agent/check/register", check), id);
    }

    let found = shop.get("/v1/health/service/cart?passing").json();
    assert_eq!(found[0]["Node"]["Address"], cluster.agent.ip);
}

#[test]
fn an_agent_never_takes_over_a_node_of_the_team() {
    let cluster = TeamCluster::start();
    let TeamCluster { root, shop, .. } = &cluster;
    let own = json!({"Node": "c2", "Address": "127.0.0.9",
        "Service": {"Service": "cart", "Port": 81}});
    shop.put("/v1/catalog/register", own);
    let instances = || shop.get("/v1/health/service/cart").json();
    let before = instances();

    // The operator's files are not refused, so their services must wait.
    let filed = json!({"name": "cart", "namespace": "shop", "token": SHOP, "port": 80});
    for services in [&[][..], &[filed], &[]] {
        cluster.reload(services);
        if !services.is_empty() {
            cluster.agent.wait_for_log("has its own node");
        }

        let reason = "the namespace shop has its own node \"c2\"";
        assert_refused(shop.send("PUT", REGISTER, cart(80)), reason);
        assert_refused(shop.send("PUT", "/v1/session/create", ""), reason);
    }
    shop.put("/v1/session/create", json!({"NodeChecks": []}));

    root.put("/v1/agent/maintenance?enable=true", "");
    root.wait_for("/v1/health/state/critical", "/0/CheckID", json!("_node_maintenance"));
    assert_eq!(instances(), before);

    root.put("/v1/agent/maintenance?enable=false", "");
    shop.put("/v1/catalog/deregister", json!({"Node": "c2"}));
    shop.put(REGISTER, cart(80));
    shop.wait_for_carts(&[80]);
}

//! An agent tells a deleted namespace from one that empty servers lack.

use serde_json::json;
use support::{Muster, Network, eventually};

use super::{Caller, REGISTER, TeamCluster, cart};

#[test]
fn a_new_namespace_does_not_get_the_services_of_a_deleted_one() {
    let mut cluster = TeamCluster::start();
    for team in [&cluster.shop, &cluster.pay] {
        team.put(REGISTER, cart(80));
        team.wait_for_carts(&[80]);
        team.lock();
    }

    assert_eq!(cluster.root.send("DELETE", "/v1/namespace/shop", "").json(), true);
    eventually("the agent sets the services aside", || {
        let text = cluster.shop.get("/v1/agent/checks").text();
        if text.contains("does not exist") { Ok(()) } else { Err(text) }
    });

    cluster.root.put("/v1/namespace/shop", "{}");
    assert_eq!(cluster.shop.get("/v1/session/list").json(), json!([]));
    // Once this registration is on disk, the removals are too.
    cluster.shop.put(REGISTER, json!({"Name": "new"}));
    cluster.restart_agent();
    assert_eq!(cluster.shop.get("/v1/agent/checks").json(), json!({}));
    cluster.shop.wait_for("/v1/catalog/services", "", json!({"new": []}));
    cluster.pay.wait_for_carts(&[80]);
}

#[test]
fn an_agent_keeps_its_services_while_empty_servers_wait_for_a_restore() {
    // With access control, the empty server would refuse the agent's token before it looks for the namespace.
    let dir = tempfile::tempdir().expect("a directory");
    let network = Network::new();
    let mut server = Muster::member(dir.path(), &network, 1, "s1", &["-server", "-bootstrap"]);
    let agent = Muster::client(dir.path(), &network, 2).enter(Some("shop"));
    let catalog = Caller::anonymous(&server).naming("shop");
    agent.put(REGISTER, cart(80).to_string());
    catalog.wait_for_carts(&[80]);
    let archive = server.get("/v1/snapshot").body;

    server.kill();
    let data = dir.path().join("s1");
    let id = std::fs::read(data.join("node-id")).expect("an id");
    std::fs::remove_dir_all(&data).expect("removed");
    std::fs::create_dir(&data).expect("a folder");
    std::fs::write(data.join("node-id"), id).expect("written");
    server.start();
    server.wait_for_leader();
    server.put(&format!("/v1/agent/join/{}", agent.ip), "");
    server.wait_for_node("c2");

    agent.put(REGISTER, cart(81).to_string());
    agent.wait_for_log("does not exist");
    agent.put("/v1/agent/check/pass/service:cart", "");

    server.put("/v1/snapshot", archive);
    catalog.wait_for_carts(&[81]);
}

#[test]
fn a_restore_keeps_the_current_services_of_a_live_agent() {
    let cluster = TeamCluster::start();
    let TeamCluster { root, shop, pay, .. } = &cluster;
    pay.put(REGISTER, cart(80));
    pay.wait_for_carts(&[80]);
    let session = shop.lock();
    let archive = root.get("/v1/snapshot").body;

    pay.put("/v1/agent/service/deregister/cart", "");
    pay.wait_for_carts(&[]);
    shop.put(REGISTER, cart(81));
    shop.wait_for_carts(&[81]);
    assert_eq!(root.0.send("PUT", "/v1/snapshot", archive).status, 200);

    assert_eq!(pay.get("/v1/catalog/service/cart?consistent").json(), json!([]));
    assert_eq!(shop.get("/v1/catalog/service/cart?consistent").json()[0]["ServicePort"], 81);
    assert_eq!(shop.get("/v1/kv/job").json()[0]["Session"], session);

    root.put("/v1/agent/maintenance?enable=true", "");
    shop.wait_for_carts(&[]);
}

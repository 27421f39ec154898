//! One team cannot use up an agent, and its operator sees what all teams run there.

use std::io::Write as _;
use std::net::TcpStream;

use serde_json::json;

use super::{Caller, PAY, REGISTER, SHOP, TeamCluster, assert_contains, assert_refused, cart};

#[test]
fn leaked_blocking_reads_of_one_team_leave_room_for_the_others() {
    let cluster = TeamCluster::start();
    let settings = json!({"limits": {"http_max_conns_per_client": 320}}).to_string();
    std::fs::write(cluster.dir.path().join("services.json"), settings).expect("written");
    cluster.root.put("/v1/agent/reload", "");

    let shop = Caller::new(&cluster.agent, SHOP);
    let pay = Caller::new(&cluster.agent, PAY);
    let waiting_read = |team: &Caller, wait: &str| {
        format!("/v1/kv/k?index={}&wait={wait}", team.get("/v1/kv/k").index())
    };
    let request = format!(
        "GET {} HTTP/1.1\r\nHost: x\r\nX-Consul-Token: {PAY}\r\n\r\n",
        waiting_read(&pay, "5m")
    );
    let leak = |_| {
        let mut socket = TcpStream::connect(cluster.agent.address()).expect("listening");
        socket.write_all(request.as_bytes()).expect("sent");
        socket
    };

    let _leaked: Vec<TcpStream> = (0..305).map(leak).collect();
    cluster.agent.wait_for_log("shared limit reached");
    cluster.agent.wait_for_log("namespace=pay");
    assert_eq!(pay.get(&waiting_read(&pay, "10ms")).status, 429);

    assert_eq!(shop.get(&waiting_read(&shop, "10ms")).status, 404);
    assert_eq!(cluster.command(SHOP, "lock", "jobs/report true").code, 0);
}

#[test]
fn a_team_at_its_limit_leaves_room_for_the_others_and_for_files() {
    const SERVICES_MAX: usize = 2_048;
    const CLIENTS: usize = 16;
    let mut cluster = TeamCluster::start();
    let clients = (0..CLIENTS).map(|first| {
        let pay = cluster.pay.naming("pay");
        support::thread(move || {
            for id in (first..SERVICES_MAX).step_by(CLIENTS) {
                pay.put(REGISTER, json!({"Name": "leak", "ID": id.to_string()}));
            }
        })
    });
    Vec::from_iter(clients).into_iter().for_each(|client| client.join().expect("no panic"));
    assert_refused(cluster.pay.send("PUT", REGISTER, cart(80)), "2048 services in this namespace");

    for other in [&cluster.shop, &cluster.root] {
        other.put(REGISTER, cart(80));
        other.wait_for_carts(&[80]);
    }

    cluster.reload(&[json!({"name": "filed", "namespace": "pay", "token": PAY})]);
    cluster.restart_agent();
    let services = cluster.pay.get("/v1/agent/services").json();
    assert_eq!(services.as_object().expect("a map").len(), SERVICES_MAX + 1);
}

#[test]
fn an_operator_sees_the_namespaces_of_a_machine() {
    let cluster = TeamCluster::start();
    cluster.shop.put(REGISTER, cart(80));
    cluster.shop.wait_for_carts(&[80]);
    cluster.pay.lock();

    let details = "/v1/internal/ui/node/c2";
    assert_eq!(cluster.root.get(details).json()["OtherNamespaces"], json!(["pay", "shop"]));
    assert_eq!(cluster.shop.get(details).json().get("OtherNamespaces"), None);
    for (words, arguments) in
        [("catalog services", "-node=c2"), ("session node", "c2"), ("maint", "")]
    {
        assert_contains(&cluster.manage(words, arguments).stderr, "-namespace shows: pay, shop");
    }

    let info = cluster.manage("info", "").stdout;
    assert_contains(&info, "namespace shop:\n\tchecks = 1\n\tservices = 1\n");
    let reader = cluster.caller_with("agent", r#"agent_prefix "" { policy = "read" }"#);
    assert!(!reader.get("/v1/agent/self").text().contains("namespace shop"));

    let usage = cluster.manage("operator usage instances", "").stdout;
    let last_row: Vec<&str> = usage.lines().last().expect("a line").split_whitespace().collect();
    assert_eq!(last_row, ["shop", "1", "1"], "{usage}");

    cluster
        .pay
        .put(REGISTER, json!({"Name": "late", "Check": {"TTL": "100ms", "Status": "passing"}}));
    cluster.agent.wait_for_log("is now critical: namespace=pay check=service:late");
}

//! Prepared queries and other datacenters while a leader is missing.

use support::process::Cluster;
use support::{Network, now};

use super::*;
use crate::harness::{ACL, token, wait_until_ready};

const QUERY: &str = "/v1/query/q/execute";

#[test]
fn datacenter_without_a_leader_fails_over_and_answers_others() {
    let mut cluster = Cluster::start_with(&[]);
    let (client, dir) = (cluster.client_with(4, &[]), tempfile::tempdir().expect("a directory"));
    let join = format!("-retry-join-wan={}", cluster.servers[0].ip);
    let patient = r#"-hcl=performance { rpc_hold_timeout = "60s" }"#;
    let args = ["-server", "-bootstrap", "-datacenter=dc2", &join, patient];
    let far = Muster::member(dir.path(), &Network::new(), 1, "far", &args);
    wait_until_ready(&far);
    let api = admin(&client);
    register(&api, 1);
    register(&admin(&far), 2);
    let query = json!({"Name": "q", "Service": {"Service": "web", "Failover": {"NearestN": 1}}});
    api.ok("POST", "/v1/query", query.to_string());
    until("127.0.0.1", || found(&admin(&cluster.servers[0]), &format!("{QUERY}?stale")));
    until("127.0.0.2", || found(&api, &format!("{WEB}&dc=dc2")));
    cluster.servers[1..].iter_mut().for_each(Muster::kill);
    until_mode(&client, "peers");

    put(&api, "/v1/agent/check/fail/service:web1", "");
    until("127.0.0.2", || found(&api, QUERY));
    let outcome = api.get(QUERY).json();
    assert_eq!((&outcome["Datacenter"], &outcome["Failovers"]), (&json!("dc2"), &json!(1)));

    let began = now();
    assert_eq!(found(&admin(&far), &format!("{WEB}&dc=dc1")), "127.0.0.1");
    admin(&far).ok("POST", "/v1/query", query.to_string());
    put(&admin(&far), "/v1/agent/check/fail/service:web2", "");
    until("127.0.0.1", || found(&admin(&far), QUERY));
    assert!(began.elapsed().as_secs() < 30, "half of the hold time has passed");
}

#[test]
fn query_without_its_definition_is_not_emptied_by_a_deployment() {
    let mut agents = ServerAndClient::start(ACL);
    let app = AppClient::of(&agents.client).with("X-Consul-Token", &token(&agents.server, WRITER));
    admin(&agents.server).ok(
        "POST",
        "/v1/query",
        r#"{"Name": "q", "Service": {"Service": "web"}}"#,
    );
    register(&app, 1);
    until("127.0.0.1", || found(&app, WEB));
    assert_eq!(found(&app, QUERY), "127.0.0.1");
    agents.server.kill();
    register(&app, 2);
    put(&app, "/v1/agent/service/deregister/web1", "");
    until("127.0.0.2", || found(&app, WEB));
    assert_eq!(found(&app, QUERY), "127.0.0.1");
}

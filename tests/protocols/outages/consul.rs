//! The requests of Spring Cloud Consul, and DNS.

use std::time::Duration;

use super::*;
use crate::harness::{ACL, ServerAndClient, token};
use crate::support::dns::addresses;
use crate::support::now;
use crate::support::process::{Cluster, PATIENT};

#[test]
fn health_pages_and_catalog_watches_work_without_servers() {
    let mut agents = ServerAndClient::start(ACL);
    let rules = r#"service "web" { policy = "write" } node_prefix "" { policy = "read" }"#;
    let app = AppClient::of(&agents.client).with("X-Consul-Token", &token(&agents.server, rules));
    register(&app, 1);
    until("127.0.0.1", || found(&app, WEB));
    let names = app.get("/v1/catalog/services");
    let watch = format!("/v1/catalog/services?wait=100ms&index={}", names.index());
    let ask_all = || {
        assert_eq!(text(&app, "/v1/catalog/services"), names.text());
        assert_eq!(text(&app, &watch), names.text());
        assert_eq!(text(&app, "/v1/status/leader"), r#""""#);
        put(&app, "/v1/agent/check/pass/service:web1", "");
    };
    agents.server.kill();
    ask_all();
    until_mode(&agents.client, "peers");
    ask_all();
}

#[test]
fn reads_that_wait_for_the_leader_are_answered_when_the_outage_begins() {
    let cluster = Cluster::start_with(&[PATIENT]);
    let client = cluster.client_with(4, &[PATIENT]);
    let api = admin(&client);
    register(&api, 1);
    until("127.0.0.1", || found(&api, WEB));
    // The later outages begin while the agent still returns from the one before.
    for path in [WEB, WEB, "/v1/catalog/nodes"] {
        let leader = cluster.leader();
        let followers = [1, 2].map(|step| &cluster.servers[(leader + step) % 3]);
        followers.iter().for_each(|server| server.signal(libc::SIGSTOP));
        until("false", || {
            let began = now();
            let answer = api.get(path);
            assert!(began.elapsed() < Duration::from_secs(30), "half of the hold time has passed");
            assert_eq!(answer.status, 200, "{}", answer.text());
            answer.header("X-Consul-KnownLeader").into()
        });
        until_mode(&client, "peers");
        followers.iter().for_each(|server| server.signal(libc::SIGCONT));
        until_mode(&client, "returning");
    }
}

#[test]
fn prepared_queries_in_dns_do_not_wait_for_silent_servers() {
    let agents = ServerAndClient::start("log_level = \"info\"");
    let api = admin(&agents.client);
    register(&api, 1);
    api.ok("POST", "/v1/query", r#"{"Name": "q", "Service": {"Service": "web"}}"#);
    until("127.0.0.1", || found(&api, WEB));
    let resolved = || addresses(&agents.client.ip, "q.query.consul").1.join(" ");
    until("127.0.0.1", resolved);
    agents.server.signal(libc::SIGSTOP);
    let began = now();
    assert_eq!(resolved(), "127.0.0.1");
    assert!(began.elapsed() < Duration::from_millis(2_500), "{:?}", began.elapsed());
}

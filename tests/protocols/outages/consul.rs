//! The requests of Spring Cloud Consul, and DNS.

use std::time::Duration;

use support::dns::addresses;
use support::http::{Answer, exchange};
use support::process::{Cluster, PATIENT};
use support::{PATIENCE, now, processor_waits};

use super::*;
use crate::harness::{ACL, ROOT, ServerAndClient, token};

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
        // After a short outage, only an agent that has asked its peers goes on merging.
        assert_eq!(found(&api, WEB), "127.0.0.1");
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
    assert_eq!(processor_waits::within(Duration::from_millis(2_500), resolved), "127.0.0.1");
}

#[test]
fn keys_with_configuration_outlast_the_servers_but_locks_do_not() {
    let mut agents = ServerAndClient::start(ACL);
    let root = admin(&agents.server);
    root.put("policy/shop", r#"{"Prefix": "bound/"}"#);
    for key in ["config/app/a", "bound/a", "other/a"] {
        put(&root, &format!("/v1/kv/{key}"), "1");
    }
    until("true", || text(&root, "/v1/health/node/s1").contains("passing").to_string());
    let session = root.put("/v1/session/create", "{}")["ID"].take();
    put(&root, &format!("/v1/kv/config/job/a?acquire={}", session.as_str().expect("an id")), "1");
    let secret = token(&agents.server, r#"key_prefix "" { policy = "read" }"#);
    let app = AppClient::of(&agents.client).with("X-Consul-Token", &secret);
    let read = |key: &str| text(&app, &format!("/v1/kv/{key}"));
    let kept =
        ["config/app/?recurse", "config/app/?keys", "config/app,live/?recurse", "bound/a?raw"];
    let refused = ["other/a", "config/app/a?consistent", "config/job/a", "other/?recurse"];
    assert!(refused.map(read).iter().all(|body| body.contains("Value")));
    let before = kept.map(read);
    assert_eq!(before[2..], ["404", "1"]);
    until_stored(&agents, "c2/last-known.redb", "bound/a");

    agents.server.kill();
    assert_eq!(kept.map(read), before);
    restart(&mut agents.client);
    assert_eq!(kept.map(read), before);
    assert_eq!(app.get("/v1/kv/bound/a").header("X-Muster-Source"), "last-known-good");
    assert_eq!(refused.map(read), ["500"; 4]);

    // These would otherwise look like "no keys" to Spring Cloud Consul. The first has a lock among its keys.
    let address = agents.client.address();
    for (prefix, secret) in [("config/", &*secret), ("config/app/", ""), ("config/app/", ROOT)] {
        let head = format!("GET /v1/kv/{prefix}?recurse&token={secret} HTTP/1.1\r\nHost: a\r\n");
        for more in ["", "Connection: close\r\n"] {
            let response = exchange(&address, format!("{head}{more}\r\n").as_bytes(), PATIENCE);
            assert_eq!(response, Ok(Vec::new()), "{head}{more}");
        }
    }
    assert_eq!(read("config/new/?recurse&stale"), "500");
}

/// Returns the checks of the node `c2` in a list, as `id=status`.
fn checks_of_provider(list: &Answer) -> String {
    let rows = list.json();
    let rows = rows.as_array().into_iter().flatten().filter(|row| row["Node"] == "c2");
    let checks: Vec<_> = rows.map(|row| format!("{}={}", row["CheckID"], row["Status"])).collect();
    checks.join(" ").replace('"', "").replace("service:", "")
}

/// Like Fabio, the gateway asks for a service only after the list of checks has changed.
#[test]
fn lists_of_checks_follow_the_peers_and_wake_their_readers() {
    const ALL: &str = "/v1/health/state/any";
    let mut agents = ServerAndClient::start(ACL);
    let reader = agents.another_client(3, ACL);
    let provider = admin(&agents.client);
    let gateway = AppClient::of(&reader).with("X-Consul-Token", &token(&agents.server, WRITER));
    let critical = || checks_of_provider(&admin(&reader).get("/v1/health/state/critical"));
    register(&provider, 1);
    until("serfHealth=passing web1=passing", || checks_of_provider(&gateway.get(ALL)));
    assert_eq!(critical(), "");
    for service in ["web", "db"] {
        assert_eq!(gateway.get(&format!("/v1/catalog/service/{service}")).status, 200);
    }
    until_stored(&agents, "c2/peer-grants", "default");
    until_stored(&agents, "c3/peer-grants", "default");
    until_stored(&agents, "c3/last-known-permissions", r#"service "web""#);

    let mut index = gateway.get(ALL).index();
    let mut watch = || {
        let list = gateway.get(&format!("{ALL}?index={index}&wait=20s"));
        let is_new = std::mem::replace(&mut index, list.index()) < list.index();
        if is_new { checks_of_provider(&list) } else { "the old index".to_owned() }
    };
    agents.server.kill();
    put(&provider, "/v1/agent/check/fail/service:web1", "");
    until("serfHealth=passing web1=critical", &mut watch);

    // The gateway's token may not read this service.
    put(&provider, "/v1/agent/service/register", r#"{"Name": "db", "Check": {"TTL": "1h"}}"#);
    until("db=critical web1=critical", critical);
    register(&provider, 2);
    put(&provider, "/v1/agent/service/deregister/web1", "");
    until("serfHealth=passing web2=passing", &mut watch);
    assert_eq!(gateway.get(&format!("{ALL}?consistent")).status, 500);

    agents.server.start();
    until("127.0.0.2", || found(&gateway, &format!("{WEB}&consistent")));
    put(&provider, "/v1/agent/check/warn/service:web2", "");
    until("serfHealth=passing web2=warning", &mut watch);
}

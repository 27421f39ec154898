//! The requests of Spring Cloud Consul, and DNS.

use super::*;
use crate::harness::{ACL, ServerAndClient, token};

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

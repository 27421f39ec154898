//! Registrations with the same address and port, and services that differ only in case.

use serde_json::{Value, json};
use support::{Muster, eventually};

use super::client::{HttpClient, JavaClient, PORT, instance, naming, with};
use crate::harness::{ACL, DevAgent, ServerAndClient, token};

const IP: &str = "127.0.0.1";
const PLACE: &str = "ip=127.0.0.1&port=80";
const LASTING: &str =
    "metadata=preserved.heart.beat.timeout=600000,preserved.ip.delete.timeout=600000";

/// Waits until the catalog has this number of rows for a service, and returns them.
#[track_caller]
fn wait_for_rows(agent: &Muster, service: &str, count: usize) -> Value {
    eventually(&format!("{service} has {count} rows"), || {
        let rows = agent.json(&format!("/v1/catalog/instances/{service}"));
        if rows.as_array().map(Vec::len) == Some(count) { Ok(rows) } else { Err(rows.to_string()) }
    })
}

#[test]
fn an_instance_stays_while_any_connection_holds_it() {
    let agents = ServerAndClient::start(PORT);
    let (server, http) = (&agents.server, HttpClient::of(&agents.server));
    let (first, second) = (JavaClient::of(&agents.client), JavaClient::of(server));
    first.register("other", IP);
    first.register("web", IP);
    let stored = wait_for_rows(server, "web", 1);
    http.text(&format!("DELETE /v1/ns/instance?serviceName=web&{PLACE}"));
    assert_eq!(wait_for_rows(server, "web", 1), stored);

    http.text(&format!("PUT /v1/ns/instance?serviceName=web&{PLACE}&weight=5"));
    second.register("web", IP);
    let rows = wait_for_rows(server, "web", 2);
    assert!(rows[0]["Weight"] == 5.0 && rows[1]["Weight"] == 5.0, "{rows}");
    http.wait_for_hosts("serviceName=web", IP);
    http.text(&format!("PUT /v1/ns/instance?serviceName=web&{PLACE}&weight=6"));
    second.connection.client.disconnect();
    let rows = wait_for_rows(server, "web", 1);
    assert_eq!(rows[0]["Registration"]["Lease"], stored[0]["Registration"]["Lease"]);
    assert_eq!(rows[0]["Weight"], 6.0);

    http.text(&format!("POST /v1/ns/instance?serviceName=other&{PLACE}&{LASTING}&clusterName=b"));
    http.wait_for_hosts("serviceName=other", "127.0.0.1 127.0.0.1");
    http.text(&format!("DELETE /v1/ns/instance?serviceName=other&{PLACE}"));
    assert_eq!(http.wait_for_hosts("serviceName=other", IP)["hosts"][0]["clusterName"], "DEFAULT");
    first.connection.client.disconnect();
    wait_for_rows(server, "web", 0);
    wait_for_rows(server, "other", 0);
}

#[test]
fn an_ephemeral_instance_does_not_replace_a_persistent_one() {
    let agent = DevAgent::start(PORT);
    let (client, http) = (JavaClient::of(&agent), HttpClient::of(&agent));
    http.set_checker("serviceName=web", json!({"type": "NONE"}));
    let path = format!("/v1/ns/instance?serviceName=web&{PLACE}");
    http.text(&format!("POST {path}&ephemeral=false"));
    let stored = wait_for_rows(&agent, "web", 1);
    client.register("web", IP);
    wait_for_rows(&agent, "web", 2);
    client.connection.client.disconnect();
    wait_for_rows(&agent, "web", 1);
    for method in ["POST", "DELETE", "DELETE"] {
        http.text(&format!("{method} {path}&ephemeral=true"));
    }
    assert_eq!(wait_for_rows(&agent, "web", 1), stored);
    http.text(&format!("DELETE {path}"));
    wait_for_rows(&agent, "web", 0);
}

#[test]
fn a_batch_can_have_one_address_with_several_clusters_and_metadata() {
    let agent = DevAgent::start(PORT);
    let client = JavaClient::of(&agent);
    let batch =
        [json!({}), json!({"clusterName": "b"}), json!({"metadata": {"a": "1"}}), json!({})]
            .map(|fields| with(instance(IP), fields));
    let request = naming("web", json!({"type": "batchRegisterInstance", "instances": batch}));
    client.ok("BatchInstanceRequest", "BatchInstanceResponse", request);
    HttpClient::of(&agent).wait_for_hosts("serviceName=web", &[IP; 3].join(" "));
}

#[test]
fn names_that_differ_in_case_are_different_services() {
    let agent = DevAgent::start(PORT);
    let (client, http) = (JavaClient::of(&agent), HttpClient::of(&agent));
    let all = [("Pay", IP), ("pay", "127.0.0.2"), ("UAT@@a", IP), ("uat@@a", IP)];
    all.iter().for_each(|(service, ip)| client.register(service, ip));
    for (service, ip) in all {
        http.wait_for_hosts(&format!("serviceName={service}"), ip);
    }
    http.wait_for_text("GET /v1/ns/service/list", r#"{"count":2,"doms":["Pay","pay"]}"#);
    client.deregister("UAT@@a", IP);
    http.wait_for_hosts("serviceName=UAT@@a", "");
    http.wait_for_hosts("serviceName=uat@@a", IP);
    client.connection.client.disconnect();
    wait_for_rows(&agent, "pay", 0);

    let beat = |name: &str| {
        http.json(&format!("PUT /v1/ns/instance/beat?serviceName={name}&{PLACE}"))["code"].take()
    };
    for name in ["web", "Web"] {
        assert_eq!(beat(name), 20_404);
        http.text(&format!("POST /v1/ns/instance?serviceName={name}&{PLACE}&{LASTING}"));
    }
    for name in ["Web", "web"] {
        assert_eq!(beat(name), 10_200);
        http.text(&format!("DELETE /v1/ns/instance?serviceName={name}&{PLACE}"));
        http.wait_for_hosts(&format!("serviceName={name}"), "");
    }
}

#[test]
fn an_override_in_advance_needs_write_access_to_its_service() {
    let agent = DevAgent::start(&format!("{PORT}\n{ACL}"));
    let secret = token(&agent, r#"service "web" { policy = "write" }"#);
    let http = HttpClient::of(&agent).with("accessToken", &secret);
    for (name, status) in [("web", 200), ("db", 403), ("db:80:web", 403)] {
        let answer = http.send(&format!("PUT /v1/ns/instance?serviceName={name}&{PLACE}"));
        assert_eq!(answer.status, status, "{name}: {}", answer.text());
    }
}

//! Instances that have left the catalog before an outage.

use std::time::Duration;

use support::dns::addresses;

use super::*;
use crate::harness::PortClient;

const PORTS: &str = "ports { eureka = 8761 }";

/// Registers an instance without an agent, at the address `127.0.0.N`.
fn register_external(server: &AppClient, service: &str, n: u8) {
    let address = format!("127.0.0.{n}");
    let instance = json!({"Node": "external", "Address": "127.0.0.99",
        "Service": {"ID": format!("i{n}"), "Service": service, "Address": address, "Port": 80}});
    put(server, "/v1/catalog/register", &instance.to_string());
}

fn deregister_external(server: &AppClient, n: u8) {
    let instance = json!({"Node": "external", "ServiceID": format!("i{n}")});
    put(server, "/v1/catalog/deregister", &instance.to_string());
}

/// Returns those of the numbers 71 to 73 whose addresses are in a text.
fn listed(text: &str) -> String {
    let numbers = ["71", "72", "73"].into_iter().filter(|n| text.contains(&format!("127.0.0.{n}")));
    Vec::from_iter(numbers).join(" ")
}

/// Lets Eureka's copy follow `gone` and `kept` after a first outage, deregisters `gone`, and stops the
/// server again. Also returns for how long it has been stopped.
fn second_outage() -> (ServerAndClient, Duration) {
    let mut agents = ServerAndClient::start(PORTS);
    let server = admin(&agents.server);
    let eureka = PortClient::of(&agents.client, 8761);
    let registry = || listed(&eureka.get("/eureka/apps").text());
    register_external(&server, "gone", 71);
    register_external(&server, "kept", 72);
    until("71 72", registry);

    agents.server.kill();
    until_mode(&agents.client, "peers");
    agents.server.start();
    agents.server.wait_for_leader();
    until_mode(&agents.client, "returning");

    deregister_external(&server, 71);
    until("72", registry);
    agents.server.kill();
    let stopped = support::now();
    until_mode(&agents.client, "peers");
    (agents, stopped.elapsed())
}

#[test]
fn a_service_that_has_become_empty_between_two_outages_stays_empty() {
    let (agents, _) = second_outage();
    let resolved = |name: &str| listed(&addresses(&agents.client.ip, name).1.join(" "));

    assert_eq!(listed(&text(&admin(&agents.client), "/v1/health/service/gone")), "");
    assert_eq!(resolved("gone.service.consul"), "");
    assert_eq!(resolved("kept.service.consul"), "72");
}

#[test]
fn the_first_answer_in_an_outage_is_as_old_as_its_rows() {
    let (agents, outage) = second_outage();

    let answer = admin(&agents.client).get("/v1/health/service/kept");
    assert_eq!(listed(&answer.text()), "72");

    // The agent notices the loss a little later.
    let age =
        Duration::from_millis(answer.header("X-Consul-LastContact").parse().expect("a number"));
    assert!(age >= outage / 2, "{age:?} old, {outage:?} into the outage");
}

#[test]
fn stored_answers_lose_the_instances_that_later_answers_lack() {
    let mut agents = ServerAndClient::start(PORTS);
    let server = admin(&agents.server);
    let api = admin(&agents.client);
    for (service, n) in [("gone", 71), ("web", 72), ("web", 73)] {
        register_external(&server, service, n);
    }
    let paths = ["catalog/service/gone", "catalog/service/web", "catalog/node/external"];
    let read_all = || paths.map(|path| listed(&text(&api, &format!("/v1/{path}"))));
    assert_eq!(read_all(), ["71", "72 73", "71 72 73"]);
    let eureka = PortClient::of(&agents.client, 8761);
    until("71 72 73", || listed(&eureka.get("/eureka/apps").text()));

    // This ends Eureka's copy, so its stored page gets old too.
    restart(&mut agents.client);
    agents.client.wait_for_leader();
    deregister_external(&server, 71);
    deregister_external(&server, 72);
    assert!(!text(&api, "/v1/catalog/services").contains("gone"));
    assert_eq!(found(&api, WEB), "127.0.0.73");

    agents.server.kill();
    assert_eq!(read_all(), ["", "73", "73"]);
    restart(&mut agents.client);
    assert_eq!(read_all(), ["", "73", "73"]);
    eventually("Eureka's port", || http(&eureka.address, "GET", "/", b""));
    until("73", || listed(&eureka.get("/eureka/apps").text()));
}

//! Heartbeats that cannot reach a leader.

use support::{Muster, PATIENCE, eventually, http, within};

use super::client::{HttpClient, JavaClient, PORT, hosts};
use crate::harness::{ACL, ROOT, ServerAndClient, admin};
use crate::outages::{is_stored, until_stored};

fn instance(n: u8) -> String {
    format!("serviceName=web&ip=10.0.0.{n}&port=80&accessToken={ROOT}")
}

pub(super) fn register(client: &HttpClient, n: u8, ttl_ms: u32) {
    let times =
        format!("preserved.heart.beat.timeout={ttl_ms},preserved.ip.delete.timeout={ttl_ms}");
    client.text(&format!("POST /v1/ns/instance?{}&metadata={times}", instance(n)));
}

/// Sends a heartbeat. Returns its code, or else the status.
pub(super) fn beat(client: &HttpClient, n: u8) -> String {
    let answer = client.send(&format!("PUT /v1/ns/instance/beat?{}", instance(n)));
    if answer.status == 200 { answer.json()["code"].to_string() } else { answer.status.to_string() }
}

pub(super) fn listed(client: &HttpClient) -> String {
    let answer =
        client.send(&format!("GET /v1/ns/instance/list?serviceName=web&accessToken={ROOT}"));
    if answer.status == 200 { hosts(&answer.json()) } else { answer.status.to_string() }
}

#[track_caller]
pub(super) fn until(wanted: &str, mut look: impl FnMut() -> String) {
    eventually(wanted, || match look() {
        found if found == wanted => Ok(()),
        found => Err(found),
    });
}

pub(super) fn restart(agent: &mut Muster) {
    agent.signal(libc::SIGTERM);
    agent.wait(PATIENCE);
    agent.start();
    eventually("a response", || http(&format!("{}:8848", agent.ip), "GET", "/", b""));
}

#[test]
fn the_agent_that_hears_an_instance_speaks_for_it_and_writes_it_back() {
    let mut agents = ServerAndClient::start(PORT);
    let other = agents.another_client(3, PORT);
    let (owner, reader) = (HttpClient::of(&agents.client), HttpClient::of(&other));
    let connected = JavaClient::of(&agents.client);
    connected.register("web", "10.0.0.5");
    // Instance 1 has registered elsewhere, 2 is switched off, 3 will crash, and 4 will move.
    register(&HttpClient::of(&agents.server), 1, 5_000);
    [2, 3, 4, 6].into_iter().for_each(|n| register(&owner, n, 5_000));
    owner.text(&format!("PUT /v1/ns/instance?{}&enabled=false", instance(2)));
    let beat_until = |last: u8, client: &HttpClient, wanted: &str| {
        until(wanted, || {
            (1..=last).for_each(|n| assert_eq!(beat(&owner, n), "10200", "{n}"));
            listed(client)
        });
    };
    // The agent has read all of this by the time that the leader has expired instance 6.
    beat_until(4, &owner, "10.0.0.1 10.0.0.3 10.0.0.4 10.0.0.5");
    agents.server.kill();
    beat_until(4, &reader, "10.0.0.1 10.0.0.3 10.0.0.4 10.0.0.5");

    assert_eq!(beat(&reader, 4), "20404");
    register(&reader, 4, 600_000);
    beat_until(2, &owner, "10.0.0.1 10.0.0.4 10.0.0.5");
    beat_until(2, &reader, "10.0.0.1 10.0.0.4 10.0.0.5");

    // The leases are gone when the server returns, and the clients do not register again.
    std::fs::remove_dir_all(agents.dir.path().join("s1")).expect("removed");
    agents.server.start();
    until("10.0.0.1 10.0.0.2! 10.0.0.4 10.0.0.5", || {
        _ = [1, 2].map(|n| beat(&owner, n));
        let answer =
            http(&agents.server.address(), "GET", "/v1/health/service/web?consistent", b"");
        let rows = answer.and_then(|answer| answer.try_json()).unwrap_or_default();
        let shown = rows.as_array().into_iter().flatten().map(|row| {
            let mark = if row["Checks"].to_string().contains("critical") { "!" } else { "" };
            format!("{}{mark}", row["Service"]["Address"].as_str().expect("an address"))
        });
        shown.collect::<Vec<_>>().join(" ")
    });
}

#[test]
fn a_restart_keeps_what_the_agent_has_heard_without_storing_tokens() {
    let mut agents = ServerAndClient::start(&format!("{PORT}\n{ACL}"));
    let client = HttpClient::of(&agents.client);
    register(&client, 1, 5_000);
    until("10.0.0.1", || listed(&client));
    agents.server.kill();
    register(&client, 2, 600_000);
    until("10.0.0.2", || listed(&client));
    restart(&mut agents.client);
    let file = std::fs::read(agents.dir.path().join("c2/provisional-instances")).expect("saved");
    assert!(!String::from_utf8_lossy(&file).contains(ROOT));
    until("10.0.0.2", || listed(&client));
    until("10200", || beat(&client, 2));
    agents.server.start();
    let has_node =
        || admin(&agents.client).get("/v1/catalog/nodes?consistent").text().contains("10.0.0.2");
    until("true", || has_node().to_string());
    assert_eq!(listed(&client), "10.0.0.2");
}

#[test]
fn instances_that_die_with_their_agent_and_the_servers_leave_the_answers() {
    let mut agents = ServerAndClient::start(PORT);
    let [mut owner, _witness] = [3, 4].map(|n| agents.another_client(n, PORT));
    let reader = HttpClient::of(&agents.client);
    register(&reader, 1, 600_000);
    register(&HttpClient::of(&owner), 2, 600_000);
    until("10.0.0.1 10.0.0.2", || listed(&reader));
    agents.client.wait_for_members(PATIENCE, 1, &["c2", "c3", "c4", "s1"]);
    owner.kill();
    agents.server.kill();
    within(PATIENCE * 2, "only the living instance", || match listed(&reader) {
        found if found == "10.0.0.1" => Ok(()),
        found => Err(found),
    });
}

#[test]
fn a_persistent_instance_from_an_outage_outlasts_the_agent_that_has_accepted_it() {
    let settings = format!("{PORT}\n{ACL}");
    let mut agents = ServerAndClient::start(&settings);
    let mut owner = agents.another_client(3, &settings);
    let client = HttpClient::of(&owner);
    let add = |n| client.text(&format!("POST /v1/ns/instance?{}&ephemeral=false", instance(n)));
    add(1);
    agents.server.kill();
    add(2);
    let file = "c2/peer-backups";
    until_stored(&agents, file, "10.0.0.2");
    assert!(!is_stored(&agents, file, ROOT));
    owner.kill();
    restart(&mut agents.client);
    agents.server.start();
    let nodes = || admin(&agents.client).get("/v1/catalog/nodes?consistent").text();
    until("true", || nodes().contains("10.0.0.2").to_string());
    until("false", || is_stored(&agents, file, "10.0.0.2").to_string());
}

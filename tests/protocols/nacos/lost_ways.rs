//! Programs lose their way to the servers, as when their load balancer is down.

use std::net::TcpListener;

use model::client_lease::RECONNECT_GRACE;
use serde_json::json;
use support::nacos::NacosConnection;
use support::{Muster, eventually, now};

use super::client::{HttpClient, JavaClient, PORT, instance, naming, with};
use super::heartbeats::{listed, until};
use crate::harness::{DevAgent, ServerAndClient};

/// Opens the ports of six programs. They are below those that the kernel gives to connections.
fn programs(agent: &Muster) -> Vec<(u16, TcpListener)> {
    let listen = |port| TcpListener::bind((agent.ip.as_str(), port)).expect("a free port");
    (7_001..=7_006).map(|port| (port, listen(port))).collect()
}

pub(super) fn connect(agent: &Muster, service: &str, ip: &str, port: u16) -> JavaClient {
    let client = JavaClient::of(agent);
    assert_eq!(client.try_register(service, with(instance(ip), json!({"port": port}))), 0);
    client
}

/// Returns a letter for each healthy instance: `k` if its check says that it is only kept, else `h`.
pub(super) fn states(agent: &Muster, service: &str) -> String {
    let checks = agent.json(&format!("/v1/health/checks/{service}"));
    let passing = checks.as_array().into_iter().flatten().filter(|it| it["Status"] == "passing");
    passing.map(|check| if check["Output"] == "" { 'h' } else { 'k' }).collect()
}

#[test]
fn instances_stay_when_all_connections_close_but_not_when_one_does() {
    let agents = ServerAndClient::start(PORT);
    let agent = &agents.client;
    let mut running = programs(agent);
    let mut clients: Vec<_> =
        running.iter().map(|(port, _)| connect(agent, "web", &agent.ip, *port)).collect();

    clients.pop();
    until("hhhhh", || states(agent, "web"));

    // One program crashes at the same moment.
    running.truncate(4);
    std::thread::scope(|threads| {
        for client in clients {
            threads.spawn(|| drop(client));
        }
    });
    until("kkkk", || states(agent, "web"));
    eventually("a finding of the doctor", || {
        let report = agent.get("/v1/doctor/cluster").text();
        if report.contains("silent-clients") { Ok(()) } else { Err(report) }
    });

    let _returned = connect(agent, "web", &agent.ip, running[0].0);
    until("hkkk", || states(agent, "web"));
}

#[test]
fn instances_stay_when_all_heartbeats_stop_and_can_still_be_deregistered() {
    let agents = ServerAndClient::start(PORT);
    let agent = &agents.client;
    let client = HttpClient::of(&agents.client);
    let running = programs(agent);
    let named = |port: u16| format!("serviceName=web&ip={}&port={port}", agent.ip);
    for (port, _) in &running {
        let times = "preserved.heart.beat.timeout=9000,preserved.ip.delete.timeout=9000";
        client.text(&format!("POST /v1/ns/instance?{}&metadata={times}", named(*port)));
    }
    until("kkkkkk", || states(agent, "web"));

    client.text(&format!("DELETE /v1/ns/instance?{}", named(7_006)));
    assert_eq!(states(agent, "web"), "kkkkk");
    client.text(&format!("PUT /v1/ns/instance/beat?{}", named(7_001)));
    until("hkkkk", || states(agent, "web"));
}

#[test]
fn the_last_instance_of_a_service_stays_for_a_moment_if_its_port_accepts() {
    let agent = DevAgent::start(PORT);
    let running = programs(&agent);
    let _other = connect(&agent, "other", &agent.ip, running[0].0);
    let client = connect(&agent, "web", &agent.ip, running[1].0);

    let start = now();
    drop(client);
    until("", || states(&agent, "web"));
    assert!(start.elapsed() >= RECONNECT_GRACE, "{:?}", start.elapsed());
}

#[test]
fn connections_that_close_together_without_a_leader_have_time_to_return() {
    let mut agents = ServerAndClient::start(PORT);
    let (agent, http) = (&agents.client, HttpClient::of(&agents.client));
    let clients = [1, 2, 3, 4, 5].map(|port| connect(agent, "web", &agent.ip, port));
    let _open = connect(agent, "web", &agent.ip, 6);
    let count = || listed(&http).split(' ').count().to_string();
    until("6", count);

    agents.server.kill();
    let start = now();
    JavaClient::disconnect_all(&clients);
    eventually("an instance leaves", || if count() == "6" { Err(listed(&http)) } else { Ok(()) });
    assert!(start.elapsed() >= RECONNECT_GRACE, "{:?}: {}", start.elapsed(), listed(&http));
    until(&agent.ip, || listed(&http));
}

/// After a load balancer's failover, the old connection stays open at the agent, but nothing arrives on it.
#[test]
fn a_dead_connection_does_not_take_its_instance_back() {
    let agents = ServerAndClient::start(PORT);
    let (server, ip) = (&agents.server, &agents.server.ip);
    let change = |verb| naming("web", json!({"type": verb, "instance": instance(ip)}));
    let new = JavaClient::of(server);
    let _old = new.runtime.block_on(async {
        let old = NacosConnection::connect((&*agents.client.ip, 9848)).await.expect("it listens");
        let unread = old.set_up(&json!({})).await.expect("a stream");
        old.ok("InstanceRequest", &change("registerInstance")).await.expect("registered");
        (old, unread)
    });
    let rows = || server.json("/v1/catalog/service/web").as_array().map_or(0, Vec::len);

    new.register("web", ip);
    eventually("a request for a sign of life", || {
        assert_eq!(rows(), 1);
        let is_asked = agents.client.metric(r#"muster_nacos_pushes{transport="grpc"}"#) > 0.0;
        is_asked.then_some(()).ok_or_else(|| "no push".to_owned())
    });

    assert_eq!(new.try_register("web", with(instance(ip), json!({"enabled": false}))), 0);
    assert_eq!((rows(), server.json("/v1/health/service/web?passing")), (1, json!([])));
    new.ok("InstanceRequest", "InstanceResponse", change("deregisterInstance"));
    eventually("the end of the old connection", || {
        let sessions = agents.client.metric("muster_nacos_sessions");
        assert_eq!(rows(), 0);
        if sessions == 0.0 { Ok(()) } else { Err(format!("{sessions} sessions")) }
    });
}
